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

// The two policies give one bucket different bursts, so the gateway's fallback has two limits for one key.
func TestSharedBucketIsHealthyAfterItsOwnerDied(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		all := harness.ThreeNodes(t, withGateways(t)...)
		harness.WaitBalanced(t, all)
		gateway := startGateway(t, "gateway", all[0])
		file := servertest.WriteFile(t, "paying-first.yaml", `policies:
  - {name: backend, per: [], fair: client, limit: 1000, window: 1s, burst: 500}
  - {name: backend-paid, per: [], fair: client, limit: 1000, window: 1s, bucket: backend, tier: [pro, team]}
`)
		if r := harness.Run(t, "policies", "apply", file, "--url", "http://"+all[0].AdminAddr); r.Exit != 0 {
			t.Fatalf("%+v", r)
		}
		harness.WaitPolicy(t, append(all, gateway), "backend-paid")
		ask := func(seconds int) {
			client := harness.Dial(t, gateway.Addr, nil)
			for range 10 * seconds {
				<-time.After(100 * time.Millisecond)
				client.Do(t, "RL.CHECK stranger")
				client.Do(t, "RL.CHECK acme TIER pro")
			}
		}
		owner := all[2]
		owner.Do(t, "RL.SLOT.MOVE 0 16383 "+owner.Name)
		ask(1)
		owner.Kill(t)
		ask(3)
		owner.Start(t).ExpectReady(t)
		ask(15)
		expectProblems(t, all[0])
	})
}
