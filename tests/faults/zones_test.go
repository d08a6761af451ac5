package faults_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// inZones gives node i the zone with letter i.
func inZones(letters string) func(int, *harness.Node) {
	return func(i int, n *harness.Node) { n.Env = append(n.Env, "RLSERVER_FAILURE_ZONE="+letters[i:i+1]) }
}

func (s *testCluster) expectSpread(t *testing.T) {
	t.Helper()
	s.expectHealed(t)
	servertest.Within(t, servedWithin, "one voter in each zone, and no slot with both copies in one", func() bool {
		metrics := adminGet(t, s.Nodes[0], "/metrics")
		return len(regexp.MustCompile(`(?m)^rlserver_zone_.* 0$`).FindAllString(metrics, -1)) == 2*3 &&
			strings.Contains(metrics, "\nrlserver_cluster_voters 3\n")
	})
}

// Each zone fails in turn, for so long that its vote moves.
func TestLosingZoneLosesNoCounts(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestClusterOf(t, 6, inZones("aabbcc"))
		q := s.newQuotas(t, 300, loosely)
		for first := 0; first < 6; first += 2 {
			dead, alive := s.Nodes[first:first+2], slices.Concat(s.Nodes[:first], s.Nodes[first+2:])
			s.expectSpread(t)
			q.useAll(alive[0], 7)
			settle(t, s.Nodes...)
			killAll(t, dead...)
			expectAllServed(t, alive...)
			q.expectExact(alive[0])
			servertest.Within(t, servedWithin, "two votes in one zone", func() bool {
				voters, _ := split(t, alive)
				return len(voters) == 3
			})
			startTogether(t, dead...)
		}
		s.expectSpread(t)
		q.expectExact(s.Nodes[0])
	})
}

func TestCrowdedZoneIsReported(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, inZones("aab"))
		expectFinding(t, s.Nodes[0], "Without zone a, the voters have no majority.")
		s.Nodes[2].Kill(t)
		expectAllServed(t, s.Nodes[:2]...)
		expectFinding(t, s.Nodes[0], "Zone a holds both copies of 16384 slots.")
		harness.ExpectMetrics(t, adminGet(t, s.Nodes[0], "/metrics"), `rlserver_zone_slots_with_both_copies{zone="a"} 16384`,
			`rlserver_zone_holds_majority{zone="a"} 1`, `rlserver_zone_holds_majority{zone="b"} 0`)
	})
}
