package faults_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// replaceInTurn wipes each node as soon as the one before is ready.
func (s *testCluster) replaceInTurn(t *testing.T) {
	t.Helper()
	for _, n := range s.Nodes {
		wipe(t, n)
		n.ExpectReady(t)
	}
}

func TestReplacingInTurnLosesNothing(t *testing.T) {
	servertest.Long(t)
	simulatedAndReal(t, func(t *testing.T, clients int) {
		s := newTestCluster(t, nil, "--auto-replace")
		q := s.newQuotas(t, clients, loosely)
		q.useAll(s.Nodes[0], 7)
		settle(t, s.Nodes...)
		if servertest.Network(t) != nil { // without a delay, copying takes no time
			s.delayAll(t, func() time.Duration { return 2 * time.Millisecond })
		}
		s.replaceInTurn(t)
		s.expectHealed(t)
		q.expectExact(s.Nodes[0])
	})
}

// A loss is a finding for an hour, and never again, whichever processes have seen it.
func TestGivenUpCountsOutliveProcesses(t *testing.T) {
	servertest.BeforeRelease(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil, "--auto-replace", "--raft-multiplier", "5") // an idle hour then costs less
		expectReported := func(when string, want bool) {
			t.Helper()
			for _, n := range s.Nodes {
				if got := strings.Contains(adminGet(t, n, "/v1/status"), "were given up"); got != want {
					t.Fatalf("%s, %s reports a loss: %t", when, n.Name, got)
				}
			}
		}
		s.newQuotas(t, 30, loosely).useAll(s.Nodes[0], 7)
		settle(t, s.Nodes...)
		killAll(t, s.Nodes[1:]...)
		for _, dir := range []string{filepath.Join(s.Nodes[1].Dir, "buckets"), s.Nodes[2].Dir} {
			if err := os.RemoveAll(dir); err != nil {
				t.Fatal(err)
			}
		}
		startTogether(t, s.Nodes[1:]...)
		s.expectHealed(t)
		expectReported("after the loss", true)
		s.replaceInTurn(t)
		expectReported("after replacing all nodes", true)

		<-time.After(59 * time.Minute) // in simulated time
		expectReported("within the hour", true)
		<-time.After(2 * time.Minute)
		expectReported("after the hour", false)
		s.replaceInTurn(t)
		s.expectHealed(t)
		killAll(t, s.Nodes...)
		startTogether(t, s.Nodes...)
		expectReported("after replacing and restarting all nodes", false)
	})
}

// Two nodes that do not reach each other never complete their replicas.
func TestReplacementDoesNotWaitForever(t *testing.T) {
	servertest.BeforeRelease(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestClusterOf(t, 5, nil, "--auto-replace")
		settle(t, s.Nodes...)
		voters, others := split(t, s.Others(s.leader(t)))
		others[0].Isolate(t, others[1])
		wipe(t, voters[0])
		expectWaiting(t, voters[0], "still making a second copy")
		<-time.After(time.Minute) // in simulated time
		voters[0].ExpectReady(t)
	})
}
