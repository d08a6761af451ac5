package faults_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/faultinject"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestFaultWallClocksSet repeatedly shifts each wall clock by up to ten days. Leases and
// buckets are unaffected, even during a takeover.
func TestFaultWallClocksSet(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	steps := []string{"0s,1h,-1h", "240h,0s,-240h,1h", "-240h,240h"}
	s := newTestCluster(t, func(i int, n *harness.Node) { n.Env = []string{faultinject.WallSteps + "=" + steps[i]} })
	s.expectOneLost(t)
}

// TestFaultClocksDrift runs one node's clock 1% fast and another's 1% slow, the most that leases
// tolerate (rho). The rate limit must hold even when a paused node's slots are taken over.
func TestFaultClocksDrift(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	s := newTestCluster(t, func(i int, n *harness.Node) {
		n.Env = []string{fmt.Sprintf("%s=%d", faultinject.ClockRate, (i-1)*int(rho*1_000_000))}
	})
	s.expectOneLost(t)
}

// expectOneLost pauses each node but the first in turn, under load, until other nodes have taken
// over its slots. The rate limit must hold throughout. Before each pause, at most 10% of the
// requests may get a fallback, a decision made because the key's owner did not answer.
func (s *testCluster) expectOneLost(t *testing.T) {
	t.Helper()
	s.policy(t, strictly)
	for _, victim := range s.Nodes[1:] {
		slots := s.SlotsOf(t, victim)
		load := call(t, s.Nodes, 12, "RL.CHECK "+s.ClientOf(t, victim))
		servertest.Eventually(t, "the burst is used up", func() bool { return load.ownerDecisions() > 500 })
		if fell, asked := load.fallbackCounts(); fell > asked/10 {
			t.Errorf("of %d requests %d were answered without their owner", asked, fell)
		}
		since := s.failNode(t, victim, syscall.SIGSTOP)
		s.expectServed(t, victim, since, slots)
		before := load.ownerDecisions()
		servertest.Eventually(t, "its keys are served again", func() bool { return load.ownerDecisions() > before+100 })
		victim.Signal(t, syscall.SIGCONT)
		harness.WaitBalanced(t, s.Nodes)
		load.stopAndCheck(t, true)
	}
}

// TestFaultClockTooFast checks that every node reports a clock that drifts too much, soon after the start.
func TestFaultClockTooFast(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, func(i int, n *harness.Node) {
			if i == 0 {
				n.Env = []string{faultinject.ClockRate + "=30000"}
			}
		})
		for _, n := range s.Nodes {
			servertest.Within(t, 5*time.Second, n.Name+" reports clock drift", func() bool {
				<-time.After(time.Second) // the nodes compare their clocks once a second, and each scrape is costly
				_, metrics := servertest.HTTPGet(t, "http://"+n.AdminAddr+"/metrics", "", "")
				_, metrics, _ = strings.Cut(metrics, "\nrlserver_clock_drift_ratio ")
				var ratio float64
				_, err := fmt.Sscan(metrics, &ratio)
				return err == nil && ratio > rho/2
			})
		}
	})
}
