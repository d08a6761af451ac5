package faults_test

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestFaultMoveDies kills a node while RL.SLOT.MOVE hands slots over: first their old owner, then
// their new owner, then the Raft leader. The rate limit is never exceeded, every slot is served
// again, and later handovers work.
func TestFaultMoveDies(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil)
		s.policy(t, strictly)
		client := s.ClientOf(t, s.Nodes[0])
		slot := int(state.Slot([]byte(client)))
		first := min(max(slot-500, 0), state.Slots-1000)
		move := func(through, to *harness.Node) (string, error) {
			return through.Try(fmt.Sprintf("RL.SLOT.MOVE %d %d %s", first, first+999, to.Name))
		}
		for _, who := range []string{"the old owner", "the new owner", "the leader"} {
			leader := s.leader(t)
			from, to := s.Nodes[0], s.Others(leader)[1]
			if to == from {
				from = leader
			}
			if reply, err := move(s.Nodes[1], from); err != nil || reply != "+OK" {
				t.Fatalf("to %s: %s %v", from.Name, reply, err)
			}
			victim := map[string]*harness.Node{"the old owner": from, "the new owner": to, "the leader": leader}[who]
			load := call(t, s.Others(victim), 8, "RL.CHECK "+client)
			servertest.Eventually(t, "the burst is used up", func() bool { return load.ownerDecisions() > 60 })
			moved := make(chan struct{})
			go func() {
				defer close(moved)
				_, _ = move(s.Others(victim)[0], to) // the kill may make the handover fail
			}()
			<-time.After(time.Duration(rand.IntN(400)) * time.Millisecond) // kill at a random step of the handover
			slots := s.SlotsOf(t, victim)
			since := s.failNode(t, victim, syscall.SIGKILL)
			took := s.expectServed(t, victim, since, slots)
			t.Logf("%s was killed: its slots were served after %s", who, took.Round(time.Millisecond))
			before := load.ownerDecisions()
			servertest.Eventually(t, "the client is served again", func() bool { return load.ownerDecisions() > before+100 })
			<-moved
			load.stopAndCheck(t, true)
			victim.Start(t).ExpectReady(t)
		}
		harness.WaitBalanced(t, s.Nodes)
		if reply, err := move(s.Nodes[1], s.Nodes[2]); err != nil || reply != "+OK" {
			t.Errorf("at last: %s %v", reply, err)
		}
	})
}
