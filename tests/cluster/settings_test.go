package cluster_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func TestStatusComparesSettings(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := harness.BalancedNodes(t, withGateways(t)...)
		startGateway(t, "g1", all[0], "--on-error", "closed")
		restart := func(n *harness.Node, flags ...string) (status string) {
			n.Stop(t)
			n.Start(t, flags...).ExpectReady(t)
			<-time.After(15 * time.Second) // in simulated time, for the slots to return
			_, status = runStatus(t, all[0])
			return status
		}

		status := restart(all[2], "--on-error", "open", "--voters", "5", "--raft-multiplier", "2", "--max-key", "100", "--sync", "1000ms")
		expectProblems(t, all[0])
		for _, want := range []string{
			"--on-error: closed on n1, n2, g1; open on n3.", "--voters: 3 on n1, n2; 5 on n3.",
			"--raft-multiplier: 1 on n1, n2, g1; 2 on n3.", "--max-key: 100 on n3; 512 on n1, n2, g1.",
		} {
			if !strings.Contains(status, want) || strings.Count(status, "differ") != 4 {
				t.Errorf("want four notes, with %q, got %s", want, status)
			}
		}

		restart(all[1], "--admin-password", "for the admin")
		restart(all[2], "--admin-password", "for the admin", "--password", "for callers")
		expectProblems(t, all[0], "n1 lets callers change the whole cluster without a password, unlike n2",
			"n2 lets callers in without a password, unlike n3")

		restart(all[1])
		if status := restart(all[2]); strings.Contains(status, "differ") {
			t.Errorf("a note remains: %s", status)
		}
		expectProblems(t, all[0])
	})
}
