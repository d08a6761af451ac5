package faults_test

import (
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestFaultOwnerIsolated cuts a key's owner and some of its clients off from the other nodes. These
// clients are denied once the node's lease has expired, while the other nodes take over its slots.
// The rate limit is never exceeded, and the node discards its old buckets when it is reconnected.
func TestFaultOwnerIsolated(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil)
		s.policy(t, strictly)
		victim := s.Others(s.leader(t))[0]
		client, slots := s.ClientOf(t, victim), s.SlotsOf(t, victim)
		ids := s.callWithIDs(t, client)
		load := call(t, s.Nodes, 12, "RL.CHECK "+client)
		aside := call(t, []*harness.Node{victim}, 3, "RL.CHECK "+client)
		servertest.Eventually(t, "the burst is used up", func() bool { return aside.ownerDecisions() > 100 })
		since := s.now()
		s.isolate(t, victim)
		took := s.expectServed(t, victim, since, slots)
		t.Logf("the slots of a node that was cut off were served after %s", took.Round(time.Millisecond))
		aside.expectNoneCounted(t)
		before := aside.ownerDecisions()
		s.heal(t)
		servertest.Eventually(t, "the node that was cut off is asked again", func() bool { return aside.ownerDecisions() > before+20 })
		harness.WaitBalanced(t, s.Nodes)
		aside.end()
		load.end()
		load.passed = append(load.passed, aside.passed...)
		load.stopAndCheck(t, true)
		ids.stopAndCheck(t)
	})
}
