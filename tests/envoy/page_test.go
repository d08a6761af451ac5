package envoy_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/internal/testing/servertest/chromium"
	"github.com/rlserver/rlserver/tests/harness"
)

// Each limit allows a bucket one request, and never another while the test runs.
const (
	pagePolicies = `policies:
  - {name: anyone, limit: 1000000, window: 1s}
  - {name: orders, scope: orders, endpoint: /orders, limit: 1, window: 100d}
  - {name: logins, scope: logins, endpoint: /login, per: address, limit: 1, window: 100d, penalty: 15m}
  - {name: networks, scope: networks, endpoint: /signup, per: address, prefix4: 24, prefix6: 48, limit: 1, window: 100d}
  - {name: teams, scope: teams, per: team, limit: 1, window: 100d}
  - {name: rooms, scope: rooms, per: [hotel, room], limit: 1, window: 100d}
  - {name: trials, scope: trials, tier: trial, per: tier, limit: 1, window: 100d}
  - {name: exports, scope: exports, endpoint: /export, per: [], limit: 1, window: 100d}
`
	pageRules = `
charge: allowed
descriptors:
  - {key: plan, value: free, descriptors: [{key: user, rate_limit: &once {unit: year, requests_per_unit: 1, algo: token-bucket}}]}
  - {key: org, descriptors: [{key: user, rate_limit: *once}]}
  - {key: remote_address, rate_limit: *once}
  - {key: api_key, rate_limit: *once}
`
)

// limitedCaller is a caller that an operator looks for on the status page.
type limitedCaller struct {
	request string // a command, or a domain and the key=value entries of a descriptor
	word    string // what the operator types; empty if only the link finds the bucket
	listed  string // how its row of "most denied" begins
	verdict string
	noBlock string // why the page offers no Block; empty if it does
}

func limitedCallers() []limitedCaller {
	const other = "counts by other values"
	return []limitedCaller{
		{"RL.CHECK ann ENDPOINT /orders", "ann", "ann", "Denied for some requests, by the policy orders.", ""},
		{"RL.CHECK bob URI /login ADDRESS 192.0.2.7", "192.0.2.7", "address=192.0.2.7", "by the policy logins. Passes again in", ""},
		{"RL.CHECK bob URI /login ADDRESS 2001:db8:7::1", "2001:db8:7::1", "address=2001:db8:7::/64", "by the policy logins.", ""},
		{"RL.CHECK bob URI /signup ADDRESS 198.51.100.9", "198.51.100.9", "address=198.51.100.0/24", "by the policy networks.", ""},
		{"RL.CHECK bob ATTR team red", "red", "team=red", "by the policy teams.", other},
		{"RL.CHECK bob ATTR hotel ritz ATTR room \"7\"", `"7"`, "hotel=ritz", "by the policy rooms.", other},
		{"RL.CHECK bob TIER trial", "", "tier=trial", "", other},
		{"RL.CHECK bob ENDPOINT /export", "", "(all)", "", other},
		{"RL.ALLOW job:7 1 100d", "job:7", "job:7", "Denied. Passes again in", "RL.ALLOW ignores policies"},
		{"RL.ALLOW \xff<b>&x=%41 1 100d", "", `\xff<b>&x=%41`, "", "RL.ALLOW ignores policies"},
		{"plain plan=free user=ada", "ada", "plan=free user=ada", "Denied. Passes again in", "policies: true"},
		{"plain org=acme user=eve", "eve", "org=acme user=eve", "Denied.", "policies: true"},
		{"plain remote_address=203.0.113.5", "203.0.113.5", "remote_address=203.0.113.5", "Denied.", "policies: true"},
		{"plain api_key=canary-key", "canary-key", "api_key=sha256:", "Denied.", "policies: true"},
		{"checked remote_address=203.0.113.6", "203.0.113.6", "remote_address=203.0.113.6", "Denied.", ""},
		{"checked plan=free user=joe", "joe", "plan=free user=joe", "Denied.", other},
	}
}

// passes sends the caller's request to a node, and reports whether the bucket's owner has allowed it.
func (c limitedCaller) passes(t *testing.T, n *harness.Node) (allowed bool) {
	t.Helper()
	if strings.HasPrefix(c.request, "RL.") {
		return strings.HasPrefix(n.Do(t, c.request), "[:1 ")
	}
	words := strings.Fields(c.request)
	var entries []string
	for _, word := range words[1:] {
		key, value, _ := strings.Cut(word, "=")
		entries = append(entries, fmt.Sprintf(`{"key": %q, "value": %q}`, key, value))
	}
	call := fmt.Appendf(nil, `{"domain": %q, "descriptors": [{"entries": [%s]}]}`, words[0], strings.Join(entries, ","))
	status, body := overJSON(t, n.Server)(t, call)
	if status != http.StatusOK && status != http.StatusTooManyRequests {
		t.Fatalf("%s: %d %s", c.request, status, body)
	}
	return status == http.StatusOK
}

// statusPage is the status page of a node in a browser.
type statusPage struct {
	*chromium.Tab

	t *testing.T
}

func (p statusPage) says(selector, text string) {
	p.t.Helper()
	p.Until(fmt.Sprintf(`document.querySelector(%q)?.textContent.includes(%q)`, selector, text))
}

func (p statusPage) offers(want string) {
	p.t.Helper()
	p.Until(fmt.Sprintf(`[...document.querySelectorAll(".client button, .client .quota")].map(b => b.id || "reset")
		.sort().join(" ") === %q`, want))
}

func (p statusPage) search(word string) {
	p.t.Helper()
	p.Type("[name=client]", word)
	p.Click(".search button")
}

// link has a node deny the caller until its "most denied" lists it, and returns the link of that row.
func (p statusPage) link(c limitedCaller, n *harness.Node) (link string) {
	p.t.Helper()
	find := fmt.Sprintf(`[...document.querySelectorAll(".denials a")].find(a => a.text.startsWith(%q))`, c.listed)
	denials := 10
	servertest.Eventually(p.t, "most denied lists "+c.listed, func() bool {
		denials *= 2
		for range denials {
			c.expectDenial(p.t, n)
		}
		p.Open("http://" + n.AdminAddr)
		p.Eval(&link, find+`?.href ?? ""`)
		return link != ""
	})
	return link
}

// TestFindAndReleaseInBrowser finds each kind of caller by a word and by its link, presses the buttons,
// and sends the caller's request. The buckets are spread over three nodes. The -artifacts flag keeps a screenshot.
func TestFindAndReleaseInBrowser(t *testing.T) {
	servertest.BeforeRelease(t)
	t.Parallel()
	browser := chromium.Start(t)
	nodes := harness.BalancedNodes(t, append(clusterFlags(t), "--raft-multiplier", "3")...)
	servertest.ExpectPut(t, "http://"+nodes[0].AdminAddr+"/v1/policies", pagePolicies, http.StatusOK, "+ anyone")
	apply(t, nodes[0].Server, servertest.WriteFile(t, "domains.yaml",
		"domain: plain"+pageRules+"---\ndomain: checked\npolicies: true"+pageRules))
	for _, n := range nodes {
		waitForDomain(t, n.Server, "checked")
	}
	p := statusPage{browser.NewTab(t, 1280, "light"), t}
	for _, c := range limitedCallers() {
		t.Logf("%q", c.request)
		c.expectRelease(t, nodes[0])
		c.findAndRelease(p, nodes[0], p.link(c, nodes[0]))
	}
	nodes[1].Kill(t)
	nodes[2].Kill(t)
	p.search("ann")
	p.Until(`/^(Unknown|Cannot explain): /.test(document.querySelector(".verdict").textContent)`)
	p.ExpectCleanConsole()
	nodes[0].Kill(t) // an orderly stop would wait for the others
	for _, n := range nodes {
		if strings.Contains(n.Log.String(), "canary-key") {
			t.Errorf("the log of %s has an API key", n.Name)
		}
	}
}

func (c limitedCaller) expectDenial(t *testing.T, n *harness.Node) {
	t.Helper()
	if c.passes(t, n) {
		t.Fatalf("%s passes, want a denial", c.request)
	}
}

// expectRelease waits, because a node may repeat a denial from its cache, or learn of an unblock late.
func (c limitedCaller) expectRelease(t *testing.T, n *harness.Node) {
	t.Helper()
	servertest.Eventually(t, c.request+" passes", func() bool { return c.passes(t, n) })
}

// findAndRelease releases a denied caller by its link. Then it does so by its word, and blocks it if it can.
func (c limitedCaller) findAndRelease(p statusPage, entrance *harness.Node, link string) {
	t := p.t
	reset := func() {
		p.Click(".quota")
		p.says("#confirmation", "1 of 1 units are used")
		p.Click("#erase")
		p.says("#result", "Buckets reset: ")
		p.Until(`!document.querySelector(".verdict.bad, #confirmation")`)
	}
	p.Open(link)
	p.says(".verdict", "Denied.")
	reset()
	c.expectRelease(t, entrance)
	if c.word == "" {
		p.says(".client", c.noBlock)
		return
	}

	c.expectDenial(t, entrance)
	p.search(c.word)
	p.says(".verdict", c.verdict)
	if c.word == "192.0.2.7" {
		p.ExpectLegible(1280)
		p.Screenshot("found.png", 1280)
	}
	if c.noBlock != "" {
		p.offers("reset")
		p.says(".client", c.noBlock)
		reset()
		c.expectRelease(t, entrance)
		return
	}
	p.offers("block reset")
	reset()
	p.search(c.word) // the reset has led to its bucket
	p.Click("#block")
	p.says(".verdict", "Blocked. Passes again in")
	p.offers("block unblock")
	harness.WaitPolicy(t, []*harness.Node{entrance}, c.lastBlock())
	c.expectDenial(t, entrance)
	p.Click("#unblock")
	p.says(".verdict", "The next request is allowed by")
	p.says(".verdict", " anyone")
	p.offers("block")
	c.expectRelease(t, entrance)
}

// lastBlock returns the name of the last policy that a block of the caller stores.
func (c limitedCaller) lastBlock() string {
	switch {
	case strings.Contains(c.word, ":"):
		return "block-address:" + strings.TrimPrefix(c.listed, "address=")
	case strings.Contains(c.word, "."):
		return "block-address:" + c.word
	}
	return "block:" + c.word
}
