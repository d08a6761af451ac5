package cli_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func TestApplyNamesTheCountsThatEnd(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3)
		q := monthlyQuotas(t, nodes[0])
		harness.WaitPolicy(t, nodes, "monthly")
		q.charge(t, nodes[0])
		text := "policies: [{name: monthly, limit: 100, window: 1m, algo: fixed-window, tier: pro}]"
		apply := "policies apply " + servertest.WriteFile(t, "limits.yaml", text)
		for _, flag := range []string{"", " --dry-run", " --yes"} {
			expectRun(t, nodes[1], apply+flag, 1, "WINDOW cannot change", "bucket: monthly-2", "begins at zero")
		}
		apply = "policies apply " + servertest.WriteFile(t, "limits.yaml", strings.Replace(text, "}", ", bucket: monthly-2}", 1))
		const effect = "warning: .*policy monthly: ends the month of 600 clients"
		expectRun(t, nodes[1], apply+" --dry-run", 0, effect, "1 to change")
		expectRun(t, nodes[1], apply, 1, effect, "needs a terminal or --yes")
		q.check(t, nodes[1])
		expectRun(t, nodes[2], apply+" --yes", 0, effect, "1 changed")
	})
}

func TestChangesNameTheClientsThatLoseTheirQuota(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := standalone(t)
		const set = "RL.POLICY.SET pro-month TIER pro LIMIT 1000 WINDOW 1mo ALGO fixed-window BUCKET monthly"
		const effect = "policy pro-month: leaves 30 clients without this quota"
		n.Do(t, set)
		for i := range 30 {
			n.Do(t, fmt.Sprintf("RL.CLIENT.SET c%d TIER pro", i))
		}
		text := "policies: [{name: free-month, limit: 100, window: 1mo, algo: fixed-window, tier: free, bucket: monthly}]"
		expectRun(t, n, "policies apply --dry-run "+servertest.WriteFile(t, "plans.yaml", text), 0, "warning: .*"+effect)
		expectRun(t, n, "undo 1 --dry-run", 0, "Note: "+effect)
		for i, command := range []string{set + " MODE off", "RL.POLICY.DEL pro-month"} {
			n.Do(t, command)
			n.Do(t, set)
			servertest.Eventually(t, "one warning for "+command, func() bool { return strings.Count(n.Log.String(), effect) == i+1 })
		}
	})
}

func TestMovedDatesWarnOfAShortWindow(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := standalone(t)
		const set = "RL.POLICY.SET month LIMIT 1000 WINDOW 1mo ALGO fixed-window"
		const warning = "; a short window can then give all included units again"
		n.Do(t, set)
		for _, step := range []struct {
			command  string
			warnings int
		}{
			{"clients set acme --anchor 2026-01-05", 0},
			{"clients set acme --anchor 2026-02-05", 0},
			{"clients set acme --tier pro", 0},
			{"clients set acme --anchor 2026-02-20", 1},
			{"clients import " + servertest.WriteFile(t, "dates.csv", "client,anchor\nacme,2026-02-25\n"), 1},
			{"clients set acme --anchor=", 1},
		} {
			r := harness.Run(t, append(strings.Fields(step.command), "--url", "http://"+n.AdminAddr)...)
			if r.Exit != 0 || strings.Count(r.Stderr, warning) != step.warnings {
				t.Errorf("%s: %+v, want %d warnings", step.command, r, step.warnings)
			}
		}
	})
}
