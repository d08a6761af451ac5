package faults_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// loseTwo kills two of five nodes after their counts are on disk, and waits for the takeover.
func (s *testCluster) loseTwo(t *testing.T) (alive, dead []*harness.Node) {
	t.Helper()
	settle(t, s.Nodes...)
	alive, dead = split(t, s.Nodes)
	killAll(t, dead...)
	expectAllServed(t, alive...)
	return alive, dead
}

func TestCountsReturnAfterTwoNodesFail(t *testing.T) {
	servertest.Long(t)
	simulatedAndReal(t, func(t *testing.T, clients int) {
		s := newTestClusterOf(t, 5, nil)
		q := s.newQuotas(t, clients, loosely)
		q.useAll(s.Nodes[0], 7)
		alive, dead := s.loseTwo(t)
		if fewer, _ := q.compare(alive[0]); fewer == 0 {
			t.Fatal("no slot had both copies on the dead nodes")
		}
		q.useAll(alive[0], 3)
		startTogether(t, dead...)
		s.expectHealed(t)
		q.expectExact(alive[0])
	})
}

func TestCountsReturnAfterPowerCut(t *testing.T) {
	servertest.Long(t)
	simulatedAndReal(t, func(t *testing.T, clients int) {
		s := newTestClusterOf(t, 5, nil)
		q := s.newQuotas(t, clients, loosely)
		q.useAll(s.Nodes[0], 7)
		settle(t, s.Nodes...)
		nodes := slices.Concat(split(t, s.Nodes))
		killAll(t, nodes...)
		startTogether(t, nodes[:3]...)
		expectAllServed(t, nodes[:3]...)
		startTogether(t, nodes[3:]...)
		s.expectHealed(t)
		q.expectExact(nodes[0])
	})
}

// A node that is cut off still looks alive when the slots of one that died just before are taken over.
func TestSilentNodeGetsNoSlots(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestClusterOf(t, 5, nil)
		s.newQuotas(t, 300, loosely).useAll(s.Nodes[0], 7)
		settle(t, s.Nodes...)
		alive, dead := split(t, s.Nodes)
		dead[0].Kill(t)
		<-time.After(200 * time.Millisecond) // one renewal of the lease, which fixes the order of the takeovers
		s.isolate(t, dead[1])
		expectAllServed(t, alive...)
		startTogether(t, dead[0])
		servertest.Within(t, servedWithin, "a copy of every slot", func() bool {
			return strings.Contains(adminGet(t, alive[0], "/metrics"),
				fmt.Sprintf(`rlserver_slots_awaiting_counts{counts="all",node=%q} 0`, dead[1].Name))
		})
	})
}

// The second node dies before the slots that it has taken over have a replica again.
func TestCountsReturnAfterTwoTakeovers(t *testing.T) {
	simulatedAndReal(t, func(t *testing.T, clients int) {
		s := newTestCluster(t, nil)
		first, second, third := s.Nodes[0], s.Nodes[1], s.Nodes[2]
		q := s.newQuotas(t, clients, loosely)
		q.useAll(third, 7)
		settle(t, s.Nodes...)
		first.Kill(t)
		second.ExpectLog(t, "took over slots of a dead node; its last changes are lost")
		second.Kill(t)
		startTogether(t, first)
		expectAllServed(t, first, third)
		q.useAll(third, 3)
		startTogether(t, second)
		s.expectHealed(t)
		q.expectExact(third)
	})
}

// The owner goes on while it cannot reach a replica, which then takes over with its old copy.
func TestOlderCopyHidesNoNewerOne(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestClusterOf(t, 5, nil)
		nodes := slices.Concat(split(t, s.Nodes))
		asked, replica, owner := nodes[0], nodes[3], nodes[4]
		q := s.newQuotas(t, 300, loosely)
		q.useAll(asked, 7)
		settle(t, nodes...)
		owner.Isolate(t, replica)
		q.useAll(asked, 20)
		owner.Do(t, "RL.SAVE")
		owner.Kill(t)
		s.heal(t)
		expectAllServed(t, nodes[:4]...)
		if fewer, _ := q.compare(asked); fewer == 0 {
			t.Fatal("the replica had all counts")
		}
		q.useAll(asked, 3)
		startTogether(t, owner)
		s.expectHealed(t)
		q.expectExact(asked)
	})
}

// The replica has a refund that the owner's disk lacks.
func TestOlderCopyUndoesNoRefund(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil, "--sync", "1m")
		q := s.newQuotas(t, 100, loosely)
		q.useAll(s.Nodes[0], 7)
		q.send(s.Nodes[0], "RL.CHECK %s COST 20")
		settle(t, s.Nodes...)
		q.send(s.Nodes[0], "RL.REFUND %s 20 POLICY quota")
		harness.WaitReplicated(t, servedWithin, s.Nodes...)
		s.Nodes[2].Kill(t)
		expectAllServed(t, s.Nodes[:2]...)
		startTogether(t, s.Nodes[2])
		s.expectHealed(t)
		q.expectExact(s.Nodes[0])
	})
}

// Resets of rates win, and penalties return, although the slots change their owner again meanwhile.
func TestChangesDuringGap(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestClusterOf(t, 5, nil)
		s.Nodes[0].Do(t, "RL.POLICY.SET login TIER login PRIORITY 1 LIMIT 1 WINDOW 1s PENALTY 1h")
		q := s.newQuotas(t, 300, loosely)
		q.useAll(s.Nodes[0], 7)
		for range 2 {
			q.send(s.Nodes[0], "RL.CHECK %s TIER login")
			q.send(s.Nodes[0], "RL.ALLOW %s 2 12h")
		}
		alive, dead := s.loseTwo(t)
		for i := range 150 {
			alive[0].Do(t, "RL.RESET "+quotaClient(i)+" POLICY login")
		}
		q.send(alive[0], "RL.ALLOW %s 2 12h")
		q.send(alive[0], "DEL %s")
		q.useAll(alive[0], 3)
		settle(t, alive...)
		alive[2].Kill(t)
		expectAllServed(t, alive[:2]...)
		q.useAll(alive[0], 1)
		startTogether(t, dead[0], dead[1], alive[2])
		s.expectHealed(t)
		q.expectExact(alive[0])
		keys := q.send(alive[0], "RL.ALLOW %s 2 12h")
		for i, login := range q.send(alive[0], "RL.CHECK %s TIER login") {
			if strings.HasPrefix(login, "[:1 ") != (i < 150) || !strings.HasPrefix(keys[i], "[:1 :2 :1 ") {
				t.Fatalf("client %d: the login got %s, and the deleted key %s", i, login, keys[i])
			}
		}
	})
}

// --auto-remove spares the only copies. The wait ends with a removal, or with a return without buckets.
func TestAwaitedCountsAreReported(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestClusterOf(t, 5, nil, "--auto-remove", "1s")
		q := s.newQuotas(t, 300, loosely)
		q.useAll(s.Nodes[0], 7)
		settle(t, s.Nodes...)
		nodes := slices.Concat(split(t, s.Nodes))
		both := 0
		for _, n := range nodes[3:] {
			both += len(s.SlotsWhere(t, n, func(name string) bool { return name == nodes[3].Name || name == nodes[4].Name }))
		}
		alive, dead := s.loseTwo(t)
		asked := alive[0]
		servertest.Always(t, 8*time.Second, "five members", func() bool { return asked.Status(t)["members"] == "5" })
		for _, n := range dead {
			expectFinding(t, asked, fmt.Sprintf("%s has the counts of %d slots", n.Name, both))
			harness.ExpectMetrics(t, adminGet(t, asked, "/metrics"), fmt.Sprintf(`rlserver_slots_awaiting_counts{counts="all",node=%q} %d`, n.Name, both))
		}

		if err := os.RemoveAll(filepath.Join(dead[0].Dir, "buckets")); err != nil {
			t.Fatal(err)
		}
		startTogether(t, dead[0])
		servertest.Eventually(t, "the return", func() bool {
			return !strings.Contains(adminGet(t, asked, "/metrics"), `counts="all",node="`+dead[0].Name)
		})
		asked.Do(t, "RL.NODE.REMOVE "+dead[1].Name)
		expectWhole(t, asked.Status(t)["cluster"], nodes[:4])
		expectFinding(t, asked, fmt.Sprintf("The counts of %d slots were given up, because %s was removed", both, dead[1].Name))
		harness.ExpectMetrics(t, adminGet(t, asked, "/metrics"), fmt.Sprint("rlserver_slots_given_up_total ", both))
	})
}
