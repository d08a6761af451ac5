package cluster_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestReservationsChangeOwner starts requests with an ID, and ends them after their slot has changed
// its owner: once by RL.SLOT.MOVE, and once because the owner was killed. The commands go through
// different nodes and a gateway. Request IDs, concurrency leases, debt (units used beyond the limit)
// and calendar quotas must survive both changes, as must a key with 100,000 IDs.
func TestReservationsChangeOwner(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		all := harness.BalancedNodes(t, withGateways(t)...)
		cluster := harness.Cluster{Nodes: all}
		gateway := startGateway(t, "g1", all[0], "--on-error", "closed")
		everyone := append(slices.Clone(all), gateway)
		harness.SetReservePolicies(t, everyone...)
		leader, followers := harness.WaitLeader(t, all...)
		from, victim := followers[0], followers[1]

		// The teams' buckets stay on the Raft leader, and the clients' buckets start on followers. So an
		// RL.CHECK that charges a client and its team involves two nodes.
		client := cluster.ClientOf(t, from)
		many := "RL.ALLOW {" + client + "}many 1000000 366d ALGO sliding-window"
		harness.Dial(t, from.Addr, nil).Repeat(t, 100_000, many+" COST 3 ID r#")
		r := harness.Reserve(t, client, teamOf(t, leader, "red"), everyone...)
		leader.Do(t, fmt.Sprintf("RL.SLOT.MOVE %d %[1]d %s", state.Slot([]byte(client)), victim.Name))
		r.Settle(t, false, everyone...)
		if owner := inspectedOwner(leader.Do(t, "RL.INSPECT {"+client+"}many")); owner != victim.Name {
			t.Fatalf("the owner after the handover is %s, want %s", owner, victim.Name)
		}
		harness.Dial(t, gateway.Addr, nil).Expect(t, many+" COST 3 ID r1", "[:1 :1000000 :700000 ") // a retry

		harness.WaitReplicated(t, servertest.Timeout, all...)
		r = harness.Reserve(t, cluster.ClientOf(t, victim), teamOf(t, leader, "blue"), everyone...)
		harness.WaitReplicated(t, servertest.Timeout, all...)
		victim.Kill(t)
		survivors := append(cluster.Others(victim), gateway)
		for _, n := range survivors {
			for _, name := range []string{client, r.Client} {
				servertest.Eventually(t, "the new owner answers through "+n.Name, func() bool {
					return strings.HasSuffix(n.Do(t, "RL.CHECK "+name+" TIER month COST 0"), " :0]")
				})
			}
		}
		r.Settle(t, true, survivors...)

		owner := inspectedOwner(leader.Do(t, "RL.INSPECT {"+client+"}many"))
		c := harness.Dial(t, all[slices.IndexFunc(all, func(n *harness.Node) bool { return n.Name == owner })].Addr, nil)
		c.Expect(t, many+" COST 0", "[:1 :1000000 :700000 ")
		c.Repeat(t, 100_000, many+" COST 1 ID r# END")
		c.Expect(t, many+" COST 0", "[:1 :1000000 :900000 ")
	})
}

// teamOf returns a team name for harness.Reserve. The name starts with prefix, and is chosen so that
// the given node owns the team's bucket of the policy "streams".
func teamOf(t *testing.T, owner *harness.Node, prefix string) string {
	t.Helper()
	for i := range 500 {
		team := fmt.Sprint(prefix, i)
		probe := "RL.CHECK nobody TIER llm ATTR team " + team + " ID " + team
		owner.Do(t, probe) // creates the bucket, so that RL.INSPECT can report its owner
		found := inspectedOwner(owner.Do(t, "RL.INSPECT nobody POLICY streams ATTR team "+team))
		if owner.Do(t, probe+" END"); found == owner.Name {
			return team
		}
	}
	t.Fatalf("no team has its bucket on %s", owner.Name)
	return ""
}
