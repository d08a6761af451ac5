package cluster_test

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestTemporaryBlocks follows blocks through a restart and the loss of the only member. The member
// owns all buckets, and the gateway owns none.
func TestTemporaryBlocks(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		flags := append(withGateways(t), "--bootstrap-expect", "1")
		n := harness.NewNode(t, "n1").Start(t, flags...)
		n.ExpectReady(t)
		n.Do(t, "RL.POLICY.SET everybody LIMIT 9 WINDOW 1h ONERROR open")
		n.Do(t, "RL.POLICY.SET long LIMIT 0 CLIENT mallory SCOPE blocks EXPIRES 1h")
		stored := n.Do(t, "RL.POLICY.GET long")

		t.Log("the leader deletes an expired policy, but not a renewed one")
		n.Do(t, "RL.POLICY.SET renewed LIMIT 0 CLIENT bob EXPIRES 300ms")
		n.Do(t, "RL.POLICY.SET renewed LIMIT 0 CLIENT bob EXPIRES 1h")
		n.Do(t, "RL.POLICY.SET short LIMIT 0 CLIENT carol EXPIRES 300ms")
		servertest.Eventually(t, "three policies are left", func() bool { return n.Status(t)["policies"] == "3" })

		t.Log("a restart does not extend a block")
		n.Kill(t)
		n.Start(t, flags...).ExpectReady(t)
		if got := n.Do(t, "RL.POLICY.GET long"); got != stored || !strings.Contains(got, "expires") {
			t.Errorf("the policy is %s, and was %s", got, stored)
		}

		t.Log("without an owner or a leader, blocks still deny and expire")
		g := startGateway(t, "g1", n)
		n.Do(t, "RL.POLICY.SET last LIMIT 0 CLIENT dave EXPIRES 2s")
		harness.WaitPolicy(t, []*harness.Node{g}, "last")
		n.Kill(t)
		for client, name := range map[string]string{"mallory": "long", "bob": "renewed"} {
			if got := g.Do(t, "RL.CHECK "+client); !strings.HasPrefix(got, "[:0 :0 :0 ") || !strings.Contains(got, name) || !strings.HasSuffix(got, " :0]") {
				t.Errorf("%s: %s", client, got)
			}
		}
		servertest.Eventually(t, "the next policy applies", func() bool {
			return strings.Contains(g.Do(t, "RL.CHECK dave"), "everybody")
		})
	})
}
