package cluster_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/internal/testing/servertest/chromium"
	"github.com/rlserver/rlserver/tests/harness"
)

func singleNode(t *testing.T, flags ...string) *harness.Node {
	t.Helper()
	n := harness.NewNode(t, "n1")
	n.Start(t, append(flags, "--bootstrap-expect", "1")...).ExpectReady(t)
	return n
}

// Without a majority, a change gets its error however long that takes, and is not made later.
func TestChangesWithoutAMajorityAreAnswered(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := harness.BalancedNodes(t, "--raft-multiplier", "5")
		n, u := all[0], newPageUser(t, all[0], "")
		sellPlans(t, n)
		runOn(t, n, "block", "eve")
		acme, eve, undo := u.open("/?client=acme"), u.open("/?client=eve"), u.plan(3)
		before := runOn(t, n, "history")
		all[1].Kill(t)
		all[2].Kill(t)
		<-time.After(10 * time.Second) // simulated; a leader steps down

		const refused, why = http.StatusServiceUnavailable, "no majority"
		u.submit(acme, "/v1/block", "for", "1h").says(refused, "block failed", why)
		u.submit(eve, "/v1/unblock", "", "").says(refused, "unblock failed", why)
		u.submit(acme, grantForm, "units", "5").says(refused, why)
		u.submit(acme, planForm, "plan", "pro").says(refused, why)
		u.confirm(undo).says(refused, why)
		u.send(http.MethodDelete, "/v1/policies/free", "").says(refused, why)
		u.send(http.MethodDelete, "/v1/clients/acme", "").says(refused, why)
		if r := harness.Run(t, "block", "acme", "--url", n.AdminAddr); r.Exit != 1 || !strings.Contains(r.Stderr, why) {
			t.Errorf("the command's result is %+v", r)
		}

		all[1].Start(t)
		<-time.After(time.Minute)
		if after := runOn(t, n, "history"); after != before {
			t.Errorf("the history is %q, want %q", after, before)
		}
	})
}

func TestStaleFormsAreRefused(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := harness.BalancedNodes(t)
		ann, bob := newPageUser(t, all[0], ""), newPageUser(t, all[1], "")
		sellPlans(t, all[0])
		runOn(t, all[0], "block", "eve", "--for", "1h")
		acme, eve := ann.open("/?client=acme"), ann.open("/?client=eve")
		const stale = http.StatusPreconditionFailed

		ann.submit(acme, grantForm, "units", "300").says(http.StatusOK, "300 of 400 left")
		acme = bob.submit(acme, grantForm, "units", "50").says(stale, "changed to 300 units", "300 of 400 left")
		bob.submit(acme, grantForm, "units", "350").says(http.StatusOK, "350 of 450 left")

		ann.submit(eve, "/v1/block", "for", "7d").says(http.StatusOK, "The block was stored")
		bob.submit(eve, "/v1/block", "for", "2h").says(http.StatusOK, "A longer block stays")
		bob.submit(eve, "/v1/block", "shorten", "on").says(stale, "the block has changed")
		eve = bob.submit(eve, "/v1/unblock", "", "").says(stale, "the block has changed", "Blocked.")
		bob.submit(eve, "/v1/unblock", "", "").says(http.StatusOK, "Blocks removed: 1")
	})
}

func TestResetAsksWithTheLimitOfItsRow(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := singleNode(t)
		u := newPageUser(t, n, "")
		sellPlans(t, n)
		u.submit(u.open("/?client=acme"), grantForm, "units", "50")
		u.open("/?policy=free&bucket=acme&confirm=reset").says(http.StatusOK, "50 of 150 left", "100 of 150 units are used")
		n.Do(t, "RL.CLIENT.SET acme TIER pro")
		n.Do(t, "RL.CHECK acme COST 1100")
		for _, overage := range []string{"500", "unlimited"} {
			n.Do(t, "RL.POLICY.SET pro TIER pro LIMIT 1000 OVERAGE "+overage+planQuota)
			u.open("/?policy=pro&bucket=acme&confirm=reset").
				says(http.StatusOK, "1,200 of 1,050 used", "Reset pro for acme? 1,200 of 1,050 units are used")
		}
	})
}

func TestPageHidesTheBlocksOfOthers(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		users := servertest.WriteFile(t, "users.acl", "user default on nopass ~* +@all\nuser acme on >acme ~acme +@read\n")
		n := singleNode(t, "--acl-file", users)
		list := servertest.WriteFile(t, "drop.txt", "203.0.113.9\n")
		runOn(t, n, "block", "acme")
		runOn(t, n, "exempt", "--from", list)
		runOn(t, n, "block", "--from", list)
		n.Do(t, "RL.POLICY.SET ban LIMIT 0 ATTR user 203.0.113.ada")
		runOn(t, n, "block", "203.0.113.7")
		u := newPageUser(t, n, "acme")
		for _, path := range []string{"/", "/policies", "/history", "/?client=acme", "/v1/history", "/v1/status/policies"} {
			u.open(path).says(http.StatusOK, "block:acme").has(0, "203.0.113").has(0, ":drop")
		}
	})
}

func TestPageShowsCodeWithoutBackticks(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := singleNode(t)
		n.Do(t, "RL.POLICY.SET visitors LIMIT 20 WINDOW 1m PER address")
		n.Do(t, "RL.POLICY.SET "+markupTier+" TIER pro LIMIT 1000 WINDOW 1m")
		u := newPageUser(t, n, "")
		u.open("/policies").says(http.StatusOK, "priority: ").has(0, "`")
		u.open("/").has(0, "`")
	})
}

// Two operators work on one node, each in a tab of a real browser.
func TestTwoOperatorsInBrowser(t *testing.T) {
	servertest.Long(t)
	browser := chromium.Start(t) // it may skip the test, so it precedes the server
	n := singleNode(t)
	sellPlans(t, n)
	page := "http://" + n.AdminAddr + "/"
	ann, bob := browser.NewTab(t, 1280, "light"), browser.NewTab(t, 1280, "light")
	shows := func(tab *chromium.Tab, text string) {
		t.Helper()
		tab.Until(fmt.Sprintf(`document.body?.innerText.includes(%q)`, text))
	}
	search := func(tab *chromium.Tab, typed string) {
		t.Helper()
		tab.Call("Page.bringToFront", map[string]any{}, nil)
		tab.Open(page)
		tab.Type(".search input[name=client]", typed)
		tab.Click(".search button")
		tab.Until(`document.readyState === "complete" && document.querySelector("#explanation")`)
	}

	for typed, address := range map[string]string{
		"203.0.113.7 ": "203.0.113.7", "203.0.113.8:51234": "203.0.113.8", "[2001:db8::1]": "2001:db8::1",
	} {
		search(ann, typed)
		ann.Click("#block")
		shows(ann, "The block was stored")
		if reply := n.Do(t, "RL.CHECK visitor ADDRESS "+address); !strings.HasPrefix(reply, "[:0 ") {
			t.Errorf("after a block of %q, %s gets %s", typed, address, reply)
		}
	}

	search(ann, "203.0.113.0/2")
	shows(ann, "looks cut off")
	ann.Until(`!document.querySelector("#block")`)

	search(bob, "acme")
	search(ann, "acme")
	ann.Type(".grant input[name=units]", "300")
	ann.Click(".grant button")
	shows(ann, "300 of 400 left")
	bob.Call("Page.bringToFront", map[string]any{}, nil)
	bob.Type(".grant input[name=units]", "50")
	bob.Click(".grant button")
	shows(bob, "the grant has changed to 300 units")
	shows(bob, "300 of 400 left")

	bob.Click("a.quota")
	shows(bob, "100 of 400 units are used")
}
