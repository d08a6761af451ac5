package faults_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestFaultOwnerKilled kills a follower and then the leader under load. Their slots are
// taken over, no unit is allowed twice, and both rejoin.
func TestFaultOwnerKilled(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	s := newTestCluster(t, nil)
	s.policy(t, strictly)
	for _, leads := range []bool{false, true} {
		victim := s.leader(t)
		if !leads {
			victim = s.Others(victim)[0]
		}
		slots := s.SlotsOf(t, victim)
		ids := s.callWithIDs(t, s.ClientOf(t, victim))
		load := call(t, s.Nodes, 12, "RL.CHECK "+s.ClientOf(t, victim))
		servertest.Eventually(t, "the burst is used up", func() bool { return load.ownerDecisions() > 200 })
		since := s.failNode(t, victim, syscall.SIGKILL)
		took := s.expectServed(t, victim, since, slots)
		t.Logf("the slots of a node that was killed (leader: %t) were served after %s", leads, took.Round(time.Millisecond))
		before := load.ownerDecisions()
		servertest.Eventually(t, "its keys are served again", func() bool { return load.ownerDecisions() > before+100 })
		victim.Start(t).ExpectReady(t)
		harness.WaitBalanced(t, s.Nodes)
		load.stopAndCheck(t, true)
		ids.stopAndCheck(t)
	}
}

// TestFaultSharesPass kills the owner of a key under ONERROR local, with which each node allows a
// share of the limit on its own while the owner does not answer. None of 50 connections gets an
// error reply, and at most twice the limit is allowed.
func TestFaultSharesPass(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil)
		s.policy(t, "ONERROR local")
		victim := s.Others(s.leader(t))[0]
		slots := s.SlotsOf(t, victim)
		begun := time.Now()
		load := call(t, s.Nodes, 50, "RL.CHECK "+s.ClientOf(t, victim))
		servertest.Eventually(t, "the burst is used up", func() bool { return load.ownerDecisions() > 100 })
		since := s.failNode(t, victim, syscall.SIGKILL)
		s.expectServed(t, victim, since, slots)
		<-time.After(time.Second)
		load.stopAndCheck(t, false)
		limit := testLimit + testLimit*time.Since(begun).Seconds()
		t.Logf("%d passed, %.0f are the limit", len(load.passed), limit)
		if float64(len(load.passed)) > 2*limit {
			t.Error("that is more than twice as many")
		}
	})
}
