package cluster_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// applyEntries makes the entries the only policies of all nodes. It returns the result of a strict check of their file.
func applyEntries(t *testing.T, all []*harness.Node, entries ...string) (exit int, output string) {
	t.Helper()
	file := servertest.WriteFile(t, "limits.yaml", "policies:\n- {"+strings.Join(entries, "}\n- {")+"}\n")
	expectOutput(t, all[0], "policies apply --yes "+file, 0, "added")
	<-time.After(time.Second) // in simulated time
	r := harness.Run(t, "policies", "check", "--strict", file)
	return r.Exit, strings.Join(strings.Fields(r.Stdout+r.Stderr), " ")
}

// passing sends a check n times at once, and returns how many were allowed. Each # in it stands for the number of the check.
func passing(t *testing.T, node *harness.Node, n int, check string) (allowed int) {
	t.Helper()
	for reply, count := range harness.Dial(t, node.Addr, nil).Repeat(t, n, "RL.CHECK "+check) {
		if strings.HasPrefix(reply, "[:1 ") {
			allowed += count
		} else if !strings.HasPrefix(reply, "[:0 ") {
			t.Fatalf("%s: %s", check, reply)
		}
	}
	return allowed
}

func TestEveryLimitApplies(t *testing.T) {
	const month = "window: 1mo, algo: fixed-window"
	servertest.Simulate(t, func(t *testing.T) {
		all := harness.BalancedNodes(t)
		for i, c := range []struct {
			first, second string
			says          string
			passes        map[string]int // of 30 checks
		}{
			{"limit: 10, window: 1m", "per: address, limit: 20, window: 1m", "together", map[string]int{"ada ADDRESS 192.0.2.1": 10, "u# ADDRESS 192.0.2.2": 20}},
			{"limit: 20, window: 1m", "limit: 10, window: 1d", "together", map[string]int{"ada": 10}},
			{"limit: 20, window: 1m", "limit: 10, window: 1h", "together", map[string]int{"ada": 10}},
			{"limit: 0, attr: {address: 203.0.113.0/24}", "tier: pro, limit: 20, window: 1m", "to no limit", map[string]int{"ada TIER pro ADDRESS 203.0.113.9": 0}},
			{"tier: free, limit: 10, " + month, "endpoint: /search, limit: 1000, window: 1m", "together", map[string]int{"ada TIER free URI /search": 10}},
			{"tier: free, limit: 7, " + month, "endpoint: /export, limit: 10, window: 1d", "together", map[string]int{"ada TIER free URI /export": 7}},
			{"limit: 10, window: 1m", "tier: pro, limit: 100000, " + month, "together", map[string]int{"ada TIER pro": 10}},
			{"per: [], limit: 20, window: 1m", "tier: pro, limit: 15, window: 1m", "together", map[string]int{"u# TIER pro": 20}},
			{"endpoint: /login, limit: 5, window: 1m", "client: acme, limit: 20, window: 1m", "together", map[string]int{"acme URI /login": 5}},
			{"limit: 6, window: 1m", "tier: pro, limit: 20, window: 1h", "replaces", map[string]int{"ada TIER pro": 20, "bob": 6}},
			{"limit: 6, window: 1d", "tier: pro, limit: 20, " + month, "replaces", map[string]int{"ada TIER pro": 20, "bob": 6}},
			{"tier: free, limit: 10, window: 1m", "endpoint: /products, limit: 25, window: 1m", "replaces", map[string]int{"ada TIER free URI /products": 25}},
			{"endpoint: /export, limit: 0", "tier: pro, endpoint: /export, limit: 10, window: 1m", "gives way to", map[string]int{"ada TIER pro URI /export": 10, "bob URI /export": 0}},
		} {
			for _, names := range [][2]string{{"a", "b"}, {"d", "c"}} { // no name may decide
				entry := func(j int, fields string) string { return fmt.Sprintf("name: %s%d, %s", names[j], i, fields) }
				if exit, output := applyEntries(t, all, entry(0, c.first), entry(1, c.second)); exit != 0 || !strings.Contains(output, c.says) {
					t.Errorf("{%s} and {%s}: the check exits with %d: %s", c.first, c.second, exit, output)
				}
				for check, want := range c.passes {
					if client, rest, _ := strings.Cut(check, " "); client != "acme" { // a quota's count outlasts its name
						check = fmt.Sprintf("%s-%s%d %s", client, names[0], i, rest)
					}
					if got := passing(t, all[i%3], 30, check); got != want {
						t.Errorf("{%s} and {%s} named %s: %d of %q pass, want %d", c.first, c.second, names, got, check, want)
					}
				}
			}
		}

		var equal []string
		for i := range 600 {
			equal = append(equal, fmt.Sprintf("name: p%d, per: [], limit: %d, window: 1h", i, 602-i))
		}
		applyEntries(t, all, equal...)
		if got := passing(t, all[0], 5, "ada"); got != 3 {
			t.Errorf("with 600 policies on all nodes, %d pass, want 3", got)
		}
	})
}

func TestTighterGeneralLimitIsShownEverywhere(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		const advice = "add `scope: per-ip` to per-ip"
		all := harness.BalancedNodes(t)
		exit, output := applyEntries(t, all, "name: per-ip, per: address, limit: 20, window: 1m",
			"name: anonymous, limit: 6, window: 1m", "name: pro, tier: pro, limit: 1000, window: 1m")
		if exit != 1 || !strings.Contains(output, advice) || !strings.Contains(output, "`priority: -1`") {
			t.Errorf("--strict exits with %d: %s", exit, output)
		}
		if !strings.Contains(output, "pro replaces anonymous, and applies together with per-ip.") {
			t.Errorf("a failed check does not say what applies together: %s", output)
		}
		if got := passing(t, all[1], 30, "ada TIER pro ADDRESS 192.0.2.1"); got != 20 {
			t.Errorf("%d pass, want 20", got)
		}
		expectOutput(t, all[1], "status", 0, "Healthy.", advice)
		expectOutput(t, all[1], "policies list", 0, advice)
		expectOutput(t, all[1], "explain ada --tier pro --address 192.0.2.1", 0,
			"These policies apply together: pro, per-ip.", "The policy pro replaces anonymous.")
		status, page := servertest.HTTPGet(t, "http://"+all[1].AdminAddr+"/", "", "")
		if status != http.StatusOK || !strings.Contains(page, "add <code>scope: per-ip</code> to per-ip") {
			t.Errorf("the page lacks the advice: %s", page)
		}
	})
}
