package cluster_test

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/internal/testing/servertest/chromium"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestIncidentInBrowser follows docs/operating/incident.md on the status page of a cluster under load: it
// finds the abusive client, blocks it, sees the denial on another node, and releases it. The
// -artifacts flag keeps the screenshots.
func TestIncidentInBrowser(t *testing.T) {
	servertest.Long(t)
	browser := chromium.Start(t)
	all := harness.BalancedNodes(t)
	all[0].Do(t, "RL.POLICY.SET api LIMIT 100 WINDOW 1m PENALTY 15m ENDPOINT /api/**")
	all[0].Do(t, "RL.POLICY.SET stricter LIMIT 20 WINDOW 1m SCOPE trial MODE shadow")
	harness.WaitPolicy(t, all, "stricter")
	// The page is opened on the first node, which gets none of mallory's requests.
	stopAbuse := sendChecks(t, all[1:], func(int) string { return "mallory" })
	sendChecks(t, all, func(i int) string { return "customer-" + strconv.Itoa(i%500) })

	const abuser = ".denials tbody a"
	page := "http://" + all[0].AdminAddr + "/"
	p := browser.NewTab(t, 1280, "light")
	says := func(selector, text string) {
		t.Helper()
		p.Until(fmt.Sprintf(`document.querySelector(%q)?.textContent.includes(%q)`, selector, text))
	}
	inspect := func(name, url, mustBeVisible string) {
		t.Helper()
		for scheme, width := range map[string]int{"light": 1280, "dark": 390} {
			tab := browser.NewTab(t, width, scheme)
			tab.Open(url)
			tab.Until(fmt.Sprintf(`document.querySelector(%q).getBoundingClientRect().bottom < 660`, mustBeVisible))
			tab.ExpectLegible(width)
			tab.Screenshot(fmt.Sprintf("%s-%s-%d.png", name, scheme, width), width)
			tab.ExpectCleanConsole()
			tab.Call("Page.close", nil, nil)
		}
		p.Call("Page.bringToFront", nil, nil)
	}
	p.Open(page + "policies")
	says("[aria-labelledby=h-shadow]", "mallory")
	says("[aria-labelledby=h-policies]", "api")
	p.Click("nav a")
	says(abuser, "mallory")
	says("#h-traffic", "whole cluster")
	inspect("found", page, abuser)

	p.Click(abuser)
	says(".verdict", "Denied. Passes again in 1")
	says("#explanation", "penalty")
	p.Type("[name=for]", "2h")
	p.Click("#block")
	says(".verdict", "Blocked. Passes again in")
	line := all[0].ExpectLog(t, "a change was made through the admin server")
	if line["user"] != "default" || line["client"] != "mallory" {
		t.Errorf("the block was logged as %v", line)
	}
	harness.WaitPolicy(t, all, "block:mallory")
	if reply := all[2].Do(t, "RL.CHECK mallory ENDPOINT /unlimited"); !strings.HasPrefix(reply, "[:0 ") || !strings.Contains(reply, "block:mallory") {
		t.Errorf("another node answers %s, want a denial by the block", reply)
	}
	inspect("blocked", page+"?client=mallory&endpoint=/api/orders", ".verdict")

	stopAbuse()
	p.Click("#unblock")
	says("#result", "Blocks removed: 1")
	says(".verdict", "Denied.")
	p.Click("#reset")
	says(".verdict", "The next request is allowed")
	servertest.Eventually(t, "another node allows mallory", func() bool {
		return strings.HasPrefix(all[2].Do(t, "RL.CHECK mallory ENDPOINT /api/orders"), "[:1 ")
	})

	p.Type("[name=client]", "customer-1")
	p.Click(".search button")
	says("#h-client", "customer-1")
	p.Click("nav a")
	all[2].Kill(t)
	says("#missing", "n3")
	p.ExpectCleanConsole()
	for _, n := range all[:2] {
		n.Kill(t) // an orderly stop would wait for the dead node
	}
}

// sendChecks sends up to 200 requests per second to each node, until stop is called, the test ends or
// the node dies. client names the sender of a node's i-th request.
func sendChecks(t *testing.T, nodes []*harness.Node, client func(i int) string) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var senders sync.WaitGroup
	for _, n := range nodes {
		c := harness.Dial(t, n.Addr, nil)
		senders.Go(func() {
			tick := time.NewTicker(5 * time.Millisecond)
			defer tick.Stop()
			for i := 0; ctx.Err() == nil; i++ {
				if _, err := c.Try("RL.CHECK " + client(i) + " ENDPOINT /api/orders"); err != nil {
					return
				}
				<-tick.C
			}
		})
	}
	stop = func() { cancel(); senders.Wait() }
	t.Cleanup(stop)
	return stop
}
