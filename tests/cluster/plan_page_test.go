package cluster_test

import (
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const (
	grantForm = "/client/grant"
	planForm  = "/client/plan"
	planQuota = " SCOPE quota BUCKET monthly ALGO fixed-window WINDOW 1mo"
)

// submit posts the first form of a page that goes to route, with its hidden fields and one more.
func (u pageUser) submit(page shownPage, route, name, value string) shownPage {
	u.t.Helper()
	form := regexp.MustCompile(`(?s)action="(` + route + `[^"]*)"(.*?)</form>`).FindStringSubmatch(page.source)
	if form == nil {
		u.t.Fatalf("the page has no form for %s: %s", route, page.text())
	}
	fields := url.Values{}
	for _, field := range regexp.MustCompile(`name="(\w+)" value="([^"]*)"`).FindAllStringSubmatch(form[2], -1) {
		fields.Set(field[1], html.UnescapeString(field[2]))
	}
	fields.Set(name, value)
	return u.send(http.MethodPost, html.UnescapeString(form[1]), fields.Encode())
}

// sellPlans makes three changes, and leaves acme out of quota.
func sellPlans(t *testing.T, n *harness.Node) {
	t.Helper()
	n.Do(t, "RL.POLICY.SET free TIER free LIMIT 100"+planQuota)
	n.Do(t, "RL.POLICY.SET pro TIER pro LIMIT 1000 OVERAGE 500"+planQuota)
	n.Do(t, "RL.CLIENT.SET acme TIER free APIKEY sk-canary ANCHOR 1999-12-15 ATTR org big")
	n.Do(t, "RL.CHECK acme COST 100")
}

func TestPageGrantsAndChangesPlans(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		_, followers := harness.WaitLeader(t, harness.BalancedNodes(t)...)
		n := followers[0]
		u := newPageUser(t, n, "")
		sellPlans(t, n)
		record := runOn(t, n, "clients", "get", "acme")

		page := u.open("/?client=sk-canary").says(http.StatusOK, "Denied.").has(0, "sk-canary")
		for _, bad := range []string{"", "-1", "1.5", "9999999999999", markupTier} {
			u.submit(page, grantForm, "units", bad).says(http.StatusBadRequest, "units must be", "0 of 100 left")
		}
		u.submit(page, grantForm, "units", "50").says(http.StatusOK, "The grant was stored.", "50 of 150 left", "current grant of 50")
		u.confirm(u.plan(4)).says(http.StatusOK, "The undo is change 5")
		u.open("/?client=acme").says(http.StatusOK, "Denied.")
		page = u.submit(page, grantForm, "units", "50")
		u.submit(page, grantForm, "units", "50").says(http.StatusOK, "It replaces a grant of 50.", "50 of 150 left")
		u.submit(page, grantForm, "units", "0").says(http.StatusOK, "Requests are denied by the policy free.")

		page = u.open("/?policy=free&bucket=acme")
		u.submit(page, planForm, "other", "pro").says(http.StatusBadRequest, "the form lacks the plan")
		u.submit(page, planForm, "plan", "pro").says(http.StatusOK, "The plan was stored.", "100 of 1,000 used", "TIER free -> pro")
		page = u.submit(page, planForm, "plan", "").says(http.StatusPreconditionFailed, "the record has changed")
		if got, want := runOn(t, n, "clients", "get", "acme"), strings.Replace(record, "free", "pro", 1); got != want {
			t.Errorf("the record is %q, want %q", got, want)
		}
		n.Do(t, "RL.CHECK acme COST 1100")
		page = u.submit(page, planForm, "plan", "free").says(http.StatusOK, "Requests are denied by the policy free.")
		u.open("/clients").says(http.StatusOK, "1,200 of 100 used, 200 over").has(0, "allowed overage")

		u.submit(page, planForm, "plan", markupTier).says(http.StatusOK, "no policy has the tier").has(0, grantForm)
		u.submit(page, grantForm, "units", "5").says(http.StatusOK, "the grant has no effect")
		n.Do(t, "RL.POLICY.SET team SCOPE team CLIENT acme PER org LIMIT 9 ALGO fixed-window WINDOW 1mo")
		u.open("/?client=acme").says(http.StatusOK, "No grant is possible in the policy team", "policies that name this client: team")
		u.open("/?client=misspelled&tier=free").has(0, grantForm).has(0, planForm)
		n.Do(t, "RL.CHECK guest TIER free COST 100")
		page = u.open("/?client=guest&tier=free").has(0, planForm)
		u.submit(page, grantForm, "units", "5").says(http.StatusOK, "5 of 105 left")
	})
}

func TestPagePlanFormsRespectRights(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		users := servertest.WriteFile(t, "users.acl", `
user default on nopass ~* +@all
user careful on >careful ~* +@all -rl.grant -rl.client.set
user reader on >reader ~* +@read
user support on >support ~a* +@read +@clients
user outsider on >outsider ~x* +@all -rl.policy.list
`)
		n := harness.BalancedNodes(t, append(withGateways(t), "--acl-file", users)...)[0]
		as := func(name string) pageUser { return newPageUser(t, n, name) }
		sellPlans(t, n)
		page := as("support").open("/?client=acme")
		gateway := newPageUser(t, startGateway(t, "g1", n), "")
		for _, form := range []struct{ route, field, value string }{{grantForm, "units", "5"}, {planForm, "plan", "pro"}} {
			for _, u := range []pageUser{as("careful"), as("reader"), as("outsider"), gateway} {
				u.open("/?client=acme").has(0, form.route)
			}
			for _, u := range []pageUser{
				as("careful"), as("reader"), as("outsider"), {t, n, "support", "cross-site"}, {t, n, "support", ""},
			} {
				if got := u.submit(page, form.route, form.field, form.value); got.status != http.StatusForbidden {
					t.Errorf("%s from the site %q got %d for %s", u.name, u.site, got.status, form.route)
				}
			}
			as("support").submit(page, form.route, form.field, form.value).says(http.StatusOK, "was stored", "by user support")
		}
		as("reader").open("/").has(5, `class="mark"`)
		as("outsider").open("/").has(0, `class="mark"`)
	})
}

func TestPageSumsUpClientsPoliciesAndChanges(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := harness.NewNode(t, "n1")
		n.Start(t, "--bootstrap-expect", "1").ExpectReady(t)
		u := newPageUser(t, n, "")
		sellPlans(t, n)
		<-time.After(5 * time.Minute) // simulated
		if marks := regexp.MustCompile(`"target" d="M(59|60|61)\d `).FindAllString(u.open("/live").source, -1); len(marks) != 3 {
			t.Errorf("the marks at two thirds of the chart are %q, want 3", marks)
		}
		<-time.After(11 * time.Minute)
		u.open("/live").has(0, `class="mark"`)

		for _, command := range []string{
			"RL.POLICY.SET export ENDPOINT /export LIMIT 1 WINDOW 1d",
			"RL.POLICY.SET bulk ENDPOINT /bulk PRICE 50",
			"RL.POLICY.SET health ENDPOINT /health EXEMPT",
			"RL.CLIENT.SET APIKEYHASH TIER free",
			"RL.CLIENT.SET big TIER pro",
			"RL.CHECK big COST 1200",
		} {
			n.Do(t, command)
		}
		u.open("/clients").says(http.StatusOK, " 0 of 100 used").has(0, "of 1 used").
			has(1, `"bad">100 of 100 used`).has(1, `"over">1,200 of 1,000 used`)
		n.Do(t, "RL.CHECK big ENDPOINT /export")
		u.open("/clients").has(1, `"bad">1 of 1 used`).has(0, "of 1,000 used")
		runOn(t, n, "block", "big", "--for", "1h")
		u.open("/clients").has(1, `"bad">blocked`).has(0, "1 of 1 used")
		u.open("/policies").says(http.StatusOK, "Scope default export", "Scope quota", "Prices bulk", "Exemptions health")
		u.open("/history").says(http.StatusOK, "API key with SHA-256", "record APIKEYHASH", "through the Redis port").has(1, "APIKEYHASH")
		u.open("/v1/history").says(http.StatusOK, `"resp"`).has(2, "APIKEYHASH ")
	})
}
