package faults_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const (
	refusesWithin = 1500 * time.Millisecond
	refusal       = "-LOADING this node refuses its callers, because the leader cannot call it and it has missed a change of "
)

// expectReplies asks 20 times, and expects the same beginning of each reply.
func (s *slowCluster) expectReplies(via *harness.Node, client, want string) {
	s.t.Helper()
	for range 20 {
		replies, err := exchange(s.t, via, "RL.CHECK "+client)
		if err != nil || !strings.HasPrefix(replies[0], want) {
			s.t.Fatalf("%s replies %q, %v; want %q", via.Name, replies, err, want)
		}
	}
}

func cutFromLeader(t *testing.T, n *harness.Node, others []*harness.Node) func() {
	t.Helper()
	leader, _ := harness.WaitLeader(t, others...)
	n.Isolate(t, leader)
	return servertest.Network(t).Heal
}

func (s *slowCluster) allowMallory() {
	s.t.Helper()
	s.first.Do(s.t, "RL.POLICY.SET plenty CLIENT mallory PRIORITY 1 LIMIT 1000 WINDOW 1s ONERROR open")
	harness.WaitPolicy(s.t, s.Nodes, "plenty")
	<-time.After(time.Second)
}

func (s *slowCluster) blockMallory() {
	s.t.Helper()
	s.first.Do(s.t, "RL.POLICY.SET stop SCOPE stop CLIENT mallory LIMIT 0 WINDOW 1s")
}

func TestUncalledNodeRefusesWithOldPolicies(t *testing.T) {
	for name, sick := range map[string]ailment{
		"closed port": firewalled, "no link to the leader": cutFromLeader,
	} {
		t.Run(name, func(t *testing.T) {
			withSlowCluster(t, func(t *testing.T, s *slowCluster) {
				s.allowMallory()
				cure := s.sicken(sick)
				<-time.After(3 * time.Second)
				s.expectReplies(s.sick, "mallory", "[:1 ")

				s.blockMallory()
				<-time.After(refusesWithin)
				s.expectReplies(s.sick, "mallory", refusal+"the policies or clients")
				if code, why := s.get(s.sick, "/readyz"); code == http.StatusOK {
					t.Errorf("the node is ready: %s", why)
				}
				s.expectShown(s.sick, "/v1/status", s.sick.Name+" refuses its callers")

				cure()
				<-time.After(15 * time.Second)
				s.expectReplies(s.sick, "mallory", "[:0 ")
			})
		})
	}
}

func TestUncalledNodeRefusesWithOldOwners(t *testing.T) {
	for name, change := range map[string]func(*slowCluster){
		"its own drain":   func(*slowCluster) { <-time.After(drainedWithin) },
		"another's drain": func(s *slowCluster) { s.first.Do(s.t, "RL.NODE.DRAIN "+s.other.Name) },
		"another's stop":  func(s *slowCluster) { s.other.Stop(s.t) },
	} {
		t.Run(name, func(t *testing.T) {
			withSlowCluster(t, func(t *testing.T, s *slowCluster) {
				s.sicken(firewalled)
				<-time.After(3 * time.Second)
				change(s)
				<-time.After(2 * refusesWithin)
				s.expectReplies(s.sick, "mallory", refusal+"the slots' owners")
			})
		})
	}
}

func TestUncalledNodeRefusesAfterATakeover(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := &slowCluster{testCluster: newTestClusterOf(t, 5, nil, "--voters", "5", "--auto-drain=false"), t: t}
		followers := s.Others(s.leader(t))
		s.other, s.sick = followers[0], followers[1]
		cure := s.sicken(firewalled)
		<-time.After(3 * time.Second)
		s.other.Kill(t)
		<-time.After(2*time.Second + refusesWithin)
		s.expectReplies(s.sick, "mallory", refusal+"the slots' owners")
		cure()
		<-time.After(15 * time.Second)
		s.expectReplies(s.sick, "mallory", "[:1 ")
	})
}

// The node is cut off just after a change has reached it. No decision needs the Raft log entries that it misses.
func TestUncalledNodeDecidesWithCurrentPolicies(t *testing.T) {
	withSlowCluster(t, func(t *testing.T, s *slowCluster) {
		s.first.Do(t, "RL.POLICY.SET brief SCOPE brief CLIENT eve LIMIT 0 WINDOW 1s EXPIRES 2s")
		s.blockMallory()
		harness.WaitPolicy(t, s.Nodes, "stop")
		s.sicken(firewalled)
		s.first.Do(t, "RL.SLOT.REBALANCE off")
		s.first.Do(t, "RL.POLICY.DEL none")
		s.blockMallory()
		<-time.After(5 * time.Second)
		s.other.Kill(t)
		s.other.Start(t)
		<-time.After(3*time.Second + refusesWithin)
		s.expectReplies(s.sick, "mallory", "[:0 ")
	})
}

func TestGatewayLeavesNodeWithOldPolicies(t *testing.T) {
	secret := []string{"--gateway-secret-file", servertest.WriteFile(t, "secret", strings.Repeat("g", 32))}
	withSlowCluster(t, func(t *testing.T, s *slowCluster) {
		s.allowMallory()
		gateway := &harness.Node{Name: "edge", Dir: t.TempDir(), Host: s.Nodes[0].Host + "00", Flags: secret}
		gateway.Start(t, "--role", "gateway", "--join", s.sick.BusAddr).ExpectReady(t)
		s.sicken(cutFromLeader)
		<-time.After(3 * time.Second)
		s.expectReplies(gateway, "mallory", "[:1 ")
		s.blockMallory()
		<-time.After(refusesWithin + 2*time.Second)
		s.expectReplies(gateway, "mallory", "[:0 ")
	}, secret...)
}

func TestUncalledNodeNeedsNoStart(t *testing.T) {
	withSlowCluster(t, func(t *testing.T, s *slowCluster) {
		s.sicken(firewalled)
		for _, wait := range []time.Duration{namedWithin, drainedWithin} {
			<-time.After(wait)
			status := s.expectShown(s.other, "/v1/status", "Open the bus port of "+s.sick.Name, `"needs_attention":true`)
			if strings.Contains(status, "Start ") {
				t.Errorf("the status advises a start:\n%s", status)
			}
		}
	})
}
