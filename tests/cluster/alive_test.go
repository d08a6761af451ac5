package cluster_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// The gateway forwards nothing, so only its pings can tell it of the silence.
func TestGatewayAndMemberAgreeOnWhoIsAlive(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := harness.ThreeNodes(t, withGateways(t)...)
		harness.WaitBalanced(t, all)
		gateway := startGateway(t, "gateway", all[0])
		expectUnreachable := func(want int) {
			t.Helper()
			<-time.After(5 * time.Second)
			for _, n := range []*harness.Node{all[0], gateway} {
				if list := n.Do(t, "RL.NODE.LIST"); strings.Count(list, "unreachable") != want {
					t.Errorf("%s lists %s, want %d unreachable", n.Name, list, want)
				}
			}
		}
		expectUnreachable(0)
		all[2].Isolate(t, all[0], all[1], gateway)
		expectUnreachable(1)
		servertest.Network(t).Heal()
		expectUnreachable(0)
	})
}

// The node hears all others, and only their reports tell it that they cannot call it. It is not drained here.
func TestNodeWithAClosedPortNamesAnotherMaster(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := sentinelNodes(t, "--auto-drain=false")
		servertest.Network(t).ClosePort(all[0].BusAddr)
		<-time.After(7 * time.Second)
		named := all[0].Do(t, askMaster)
		if !slices.ContainsFunc(all[1:], func(n *harness.Node) bool { return named == "["+spaced(n.Addr)+"]" }) {
			t.Errorf("%s at %s names %s", all[0].Name, all[0].Addr, named)
		}
	})
}
