package cluster_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestPoliciesSpread checks policy changes, which reach the nodes at different times. Once the node
// that owns a client's bucket has used a new policy version, no node may answer for that client by
// an older one. The node that stored a new policy must accept RL.REFUND and RL.RESET for it at once,
// whichever node owns the bucket.
func TestPoliciesSpread(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := harness.BalancedNodes(t)
		s := &harness.Cluster{Nodes: all}
		var clients []string // clients[i] is a client name whose bucket node i owns
		var nodes []*harness.Client
		for _, n := range all {
			clients = append(clients, s.ClientOf(t, n))
			c, err := harness.TryDial(t, n.Addr, nil)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			nodes = append(nodes, c)
		}
		ask := func(node int, format string, args ...any) string {
			t.Helper()
			command := fmt.Sprintf(format, args...)
			reply, err := nodes[node].Try(command)
			if err != nil || strings.HasPrefix(reply, "-") {
				t.Fatalf("%s: %s: %s %v", all[node].Name, command, reply, err)
			}
			return reply
		}
		ask(0, "RL.POLICY.SET everybody LIMIT 999 WINDOW 1h")
		harness.WaitPolicy(t, all, "everybody")
		for i := range 60 {
			by := i % len(all)
			ask(by, "RL.POLICY.SET everybody LIMIT %d WINDOW 1h", 1000+i)
			seen := harness.NumberAfter(ask(by, "RL.CHECK %s", clients[by]), "everybody :")
			for other := range all {
				reply := ask(other, "RL.CHECK %s", clients[by])
				if version := harness.NumberAfter(reply, "everybody :"); version < seen || !strings.Contains(reply, fmt.Sprintf(" :%d :3600000 :0]", 1000+i)) {
					t.Errorf("the owner decided by version %d, and %s by: %s", seen, all[other].Name, reply)
				}
			}
			ask(by, "RL.POLICY.SET new%d LIMIT 9 WINDOW 1h CLIENT nobody", i)
			for _, client := range clients {
				for _, command := range []string{"RL.REFUND %s 1 POLICY new%d", "RL.RESET %s POLICY new%d"} {
					reply, err := nodes[by].Try(fmt.Sprintf(command, client, i))
					if err != nil || strings.Contains(reply, "no policy is named") {
						t.Errorf("%s: %s %v", all[by].Name, reply, err)
					}
				}
			}
		}
	})
}
