package faults_test

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestFaultMajorityKilled kills two of three nodes. Without a majority, the third loses its lease
// and denies all requests (ONERROR closed), even for its own keys. When one of the killed nodes
// restarts, all slots are served again.
func TestFaultMajorityKilled(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil)
		s.policy(t, strictly)
		last := s.leader(t)
		dead := s.Others(last)
		load := call(t, s.Nodes, 12, "RL.CHECK "+s.ClientOf(t, last))
		servertest.Eventually(t, "the burst is used up", func() bool { return load.ownerDecisions() > 200 })
		slots := append(s.SlotsOf(t, dead[0]), s.SlotsOf(t, dead[1])...)
		for _, n := range dead {
			n.Kill(t)
		}
		servertest.Eventually(t, "the end of the lease", func() bool { return strings.HasPrefix(last.Status(t)["lease"], "none") })
		load.expectNoneCounted(t)
		began := s.now()
		dead[0].Start(t)
		took := s.expectServed(t, dead[1], began, slots)
		t.Logf("all slots were served %s after one of the two was started", took.Round(time.Millisecond))
		dead[0].ExpectReady(t)
		dead[1].Start(t).ExpectReady(t)
		harness.WaitBalanced(t, s.Nodes)
		load.stopAndCheck(t, true)
	})
}

// TestFaultAllKilled kills and restarts all three nodes at once. The policies survive, and no strict
// bucket (ONLOSS empty) exceeds its limit.
func TestFaultAllKilled(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil)
		s.policy(t, strictly)
		load := call(t, s.Nodes, 12, "RL.CHECK everybody")
		for range 2 {
			before := load.ownerDecisions()
			servertest.Eventually(t, "the burst is used up", func() bool { return load.ownerDecisions() > before+200 })
			for _, n := range s.Nodes {
				n.Signal(t, syscall.SIGKILL)
			}
			for _, n := range s.Nodes {
				_ = n.Wait(t) // an exit error is expected, because the process was killed
				n.Start(t)
			}
			for _, n := range s.Nodes {
				n.ExpectReady(t)
				n.ExpectPolicies(t, map[string]int{"each": testLimit})
			}
		}
		harness.WaitBalanced(t, s.Nodes)
		before := load.ownerDecisions()
		servertest.Eventually(t, "the key is served again", func() bool { return load.ownerDecisions() > before+200 })
		load.stopAndCheck(t, true)
	})
}
