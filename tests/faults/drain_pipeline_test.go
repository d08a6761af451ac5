package faults_test

import (
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// A pipeline holds a node's own decisions until the other owners have answered. Here that takes longer than
// a handover waits for running requests.
func TestPipelinesGetNoFallbackDuringADrain(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil)
		drained := s.Nodes[2]
		q := s.newQuotas(t, 100, loosely)
		delayBetween(t, drained, s.Others(drained), 15*time.Millisecond)
		drained.Do(t, "RL.NODE.DRAIN "+drained.Name)
		for drained.SlotsOwned(t) > 0 {
			q.useAll(drained, 1)
		}
		q.expectExact(drained)
	})
}
