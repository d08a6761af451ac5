package cli_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// One short command tells whether a cluster is healthy, and what to do after two of its nodes have died.
func TestStatusOfThreeNodes(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := harness.BalancedNodes(t)
		run := func(n *harness.Node, args ...string) servertest.Result {
			return harness.Run(t, append(args, "--url", "http://"+n.AdminAddr)...)
		}
		// await runs status until it has the exit code and the texts.
		await := func(exit int, texts ...string) (stdout string) {
			t.Helper()
			defer func() { t.Log(stdout) }()
			servertest.Eventually(t, "the status", func() bool {
				r := run(all[0], "status")
				stdout = r.Stdout
				for _, text := range texts {
					if !strings.Contains(strings.Join(strings.Fields(stdout), " "), text) {
						return false
					}
				}
				return r.Exit == exit && r.Stderr == ""
			})
			for line := range strings.SplitSeq(stdout, "\n") {
				if len(line) > 80 {
					t.Errorf("a line has %d columns: %s", len(line), line)
				}
			}
			return stdout
		}
		if healthy := await(0, "Healthy.", "n1 ", "n2 ", "n3 ", " leader up "); strings.Count(healthy, "\n") > 8 {
			t.Errorf("a healthy cluster needs more than 8 lines")
		}

		// A block through one node holds on another.
		if r := run(all[1], "block", "mallory"); r.Exit != 0 {
			t.Fatalf("%+v", r)
		}
		servertest.Eventually(t, "the block on n3", func() bool {
			return strings.Contains(run(all[2], "explain", "mallory", "--json").Stdout, `"outcome": "blocked"`)
		})

		all[1].Kill(t)
		all[2].Kill(t)
		await(1, "NEEDS ATTENTION", "n2, n3 are down or unreachable, and limits are not exact", "There is no leader", "Do: ",
			"n2 voter DOWN", "n3 voter DOWN")
		var status struct {
			NeedsAttention bool `json:"needs_attention"`
		}
		r := run(all[0], "status", "--json")
		if err := json.Unmarshal([]byte(r.Stdout), &status); err != nil || r.Exit != 1 || !status.NeedsAttention {
			t.Errorf("with --json: %+v, %v", r, err)
		}
		if r := run(all[1], "status"); r.Exit != 1 || !strings.Contains(r.Stderr, "ask another one with --url") {
			t.Errorf("a node that is down: %+v", r)
		}
	})
}
