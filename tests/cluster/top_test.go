package cluster_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestTop checks that every node lists the denials of the whole cluster, including those from
// denial caches, blocks, penalties and shadow policies, and that it names a member that is cut off or is dead.
func TestTop(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		members := harness.BalancedNodes(t, withGateways(t)...)
		gateway := startGateway(t, "g1", members[0])
		all := append(slices.Clone(members), gateway)
		for _, policy := range []string{
			"trial LIMIT 1 WINDOW 1h MODE shadow SCOPE trial TIER new", "block LIMIT 0 CLIENT eve",
			"strict LIMIT 1 WINDOW 1h PENALTY 1h TIER free", "user LIMIT 2 WINDOW 1h TIER gold",
		} {
			if got := members[0].Do(t, "RL.POLICY.SET "+policy); !strings.HasPrefix(got, ":") {
				t.Fatalf("%s: %s", policy, got)
			}
		}
		harness.WaitPolicy(t, all, "user")
		for _, n := range all {
			c := harness.Dial(t, n.Addr, nil)
			c.Repeat(t, 10, "RL.CHECK mallory TIER gold")
			c.Repeat(t, 5, "RL.CHECK eve")
			c.Repeat(t, 3, "RL.CHECK trudy TIER free")
			c.Repeat(t, 2, "RL.CHECK alice TIER new")
		}
		expect := func(n *harness.Node, command, want string) {
			t.Helper()
			servertest.Eventually(t, want, func() bool { got := n.Do(t, command); t.Log(got); return strings.HasSuffix(got, want) })
		}
		for _, n := range all {
			expect(n, "RL.TOP POLICY * WITHNODES", "[[[user mallory :38] [block eve :20] [strict trudy :11] [trial alice :7]] [g1 n1 n2 n3] []]")
		}
		expect(gateway, "RL.TOP ASKED POLICY user", "[[user mallory :40]]")

		members[2].Isolate(t, all...)
		for _, n := range []*harness.Node{members[0], gateway} {
			expect(n, "RL.TOP POLICY block WITHNODES", "[[[block eve :15]] [g1 n1 n2] [n3]]")
		}
		members[2].Kill(t)
		expect(members[1], "RL.TOP POLICY block WITHNODES", "[[[block eve :15]] [g1 n1 n2] [n3]]")
	})
}
