package cluster_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/internal/testing/servertest/chromium"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestCustomersInBrowser filters the list of clients, and follows it to a customer's denials. The -artifacts flag
// keeps the screenshots.
func TestCustomersInBrowser(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	browser := chromium.Start(t)
	n := harness.BalancedNodes(t)[0]
	const name = "cus_NffrFeUfNV2Hib-acme"
	n.Do(t, "RL.POLICY.SET enterprise-month LIMIT 10000000 WINDOW 30d")
	n.Do(t, "RL.POLICY.SET enterprise-day SCOPE day LIMIT 2000000 WINDOW 1d")
	for _, client := range []string{name, "acme-labs", "globex"} {
		n.Do(t, "RL.CLIENT.SET "+client+" TIER enterprise")
		harness.Dial(t, n.Addr, nil).Repeat(t, 3, "RL.CHECK "+client+" COST 1500000")
	}
	for _, width := range []int{1280, 360} {
		tab := browser.NewTab(t, width, "light")
		tab.Open("http://" + n.AdminAddr + "/clients")
		tab.Type("[name=filter]", "ACME")
		tab.Click(".filter button")
		tab.Until(`document.querySelector("#total")?.textContent === "2 of 3 clients"`)
		tab.ExpectLegible(width)
		var broken []string
		tab.Eval(&broken, `[...document.querySelectorAll(".clients bdi, .usage span")]
			.filter(e => e.getBoundingClientRect().height > 30).map(e => e.textContent)`)
		if len(broken) > 0 {
			t.Errorf("at a width of %d, these take several lines: %q", width, broken)
		}
		tab.Screenshot(fmt.Sprintf("clients-%d.png", width), width)

		tab.Open("http://" + n.AdminAddr + "/?client=" + name)
		tab.Until(`document.querySelector("#recent-denials [data-label=requests]")?.textContent === "2"`)
		tab.ExpectLegible(width)
		tab.Screenshot(fmt.Sprintf("denials-%d.png", width), width)
		tab.ExpectCleanConsole()
	}
	helpCustomer(t, browser.NewTab(t, 1280, "dark"), n)
}

// The list of clients names what denies a client, although the client's own quota has units left.
func TestClientsShowWhatDenies(t *testing.T) {
	const daily = " WINDOW 1d ALGO fixed-window"
	for _, test := range []struct {
		name, policy, request string
		want                  []string
	}{
		{"organization", "PER org LIMIT 10" + daily, "", []string{"other shared", "denies, 0 of 10 left"}},
		{"organization on one endpoint", "PER org ENDPOINT /export LIMIT 10" + daily, " ENDPOINT /export", []string{"other some requests shared", "denies, 0 of 10 left"}},
		{"everybody", "PER - LIMIT 10" + daily, "", []string{"other shared", "denies, 0 of 10 left"}},
		{"client and attribute", "PER client,org LIMIT 10" + daily, "", []string{"denies, 0 of 10 left"}},
		{"API key", "PER api_key LIMIT 10" + daily, " APIKEY sk-canary", []string{"other some requests", "denies, 0 of 10 left"}},
		{"penalty", "LIMIT 10 WINDOW 1m PENALTY 1h", "", []string{"penalty, 0 of 10 left", "passes in 5"}},
		{"units left", "PER org LIMIT 30" + daily, "", []string{"20 of 1,000 used"}},
		{"overage", "PER org LIMIT 10 OVERAGE 20" + daily, "", []string{"20 of 1,000 used"}},
		{"shadow", "PER org LIMIT 10 MODE shadow" + daily, "", []string{"20 of 1,000 used"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				n := harness.NewNode(t, "n1")
				n.Start(t, "--bootstrap-expect", "1").ExpectReady(t)
				n.Do(t, "RL.POLICY.SET seat LIMIT 1000"+daily)
				n.Do(t, "RL.POLICY.SET other SCOPE other "+test.policy)
				n.Do(t, "RL.CLIENT.SET acme ATTR org big APIKEY sk-canary")
				harness.Dial(t, n.Addr, nil).Repeat(t, 2, "RL.CHECK acme COST 10"+test.request)
				<-time.After(3 * time.Minute) // simulated; the denial is no longer recent
				newPageUser(t, n, "").open("/clients").says(http.StatusOK, test.want...).has(0, "10 of 1,000 used").has(0, "sk-canary")
			})
		})
	}
}

// helpCustomer gives a customer that is out of quota a grant, and then a plan with an overage.
func helpCustomer(t *testing.T, tab *chromium.Tab, n *harness.Node) {
	t.Helper()
	sellPlans(t, n)
	tab.Open("http://" + n.AdminAddr + "/?client=acme")
	tab.Type("[name=units]", "50")
	tab.Click(".grant button")
	tab.Until(`location.pathname === "/" && document.querySelector("#explanation").textContent.includes("50 of 150")`)
	tab.ExpectLegible(1280)
	tab.Screenshot("grant.png", 1280)
	tab.Eval(new(string), `document.querySelector("[name=plan]").value = "pro"`)
	tab.Click("#change-plan button")
	tab.Until(`document.querySelector("#explanation").textContent.includes("100 of 1,050 used")`)

	n.Do(t, "RL.CHECK acme COST 1100")
	tab.Open("http://" + n.AdminAddr + "/clients")
	tab.Until(`[...document.querySelectorAll(".clients tr")].every(row => row.offsetHeight < 40)`)
	tab.Until(`new Set([...document.querySelectorAll("progress")].map(bar => getComputedStyle(bar).color)).size === 2`)
	tab.ExpectLegible(1280)
	tab.Screenshot("overage.png", 1280)
	tab.ExpectCleanConsole()
}
