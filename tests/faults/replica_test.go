package faults_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

// lossBound is how long before a node's crash a charge may have been acknowledged and still be lost.
// Older charges must have reached the replica. The bound is twice the replication interval.
const lossBound = 100 * time.Millisecond

// TestFaultReplicaTakesOver kills each node in turn while its keys are charged through other nodes.
// Charges older than 100 ms (lossBound) survive, strict buckets (ONLOSS empty) never exceed their
// limit, and every slot soon has a complete replica again. RLSERVER_TEST_KILLS sets the number of
// kills.
func TestFaultReplicaTakesOver(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil)
		s.policy(t, strictly)
		harness.WaitReplicated(t, 10*time.Second, s.Nodes...)
		var lost, again []time.Duration
		var lostUnits, estimated int
		for i := range harness.KillCount(t) {
			victim := s.Nodes[i%3]
			slots := s.SlotsOf(t, victim)
			strict := call(t, s.Nodes, 6, "RL.CHECK "+s.ClientOf(t, victim))
			counters := make([]*harness.Counter, 8)
			var counting sync.WaitGroup
			for n := range counters {
				c := &harness.Counter{Key: keyIn(slots, fmt.Sprintf("%d-%d", i, n))}
				counters[n] = c
				counting.Go(func() { c.Run(t, s.Others(victim)[n%2].Addr) })
			}
			servertest.Eventually(t, "units of all keys were taken", func() bool { return strict.ownerDecisions() > 10*testLimit })
			killed := time.Now()
			since := s.failNode(t, victim, syscall.SIGKILL)
			counting.Wait()
			s.expectServed(t, victim, since, slots)
			for _, c := range counters {
				before, units := lostBefore(t, c, killed, s.Others(victim)[0])
				lost, lostUnits = append(lost, before), lostUnits+units
			}
			for _, n := range s.Others(victim) {
				estimated += reportedLostUnits(n)
			}
			again = append(again, harness.WaitReplicated(t, 10*time.Second, s.Others(victim)...))
			victim.Start(t).ExpectReady(t)
			harness.WaitBalanced(t, s.Nodes)
			harness.WaitReplicated(t, 10*time.Second, s.Nodes...)
			strict.stopAndCheck(t, true)
		}
		slices.Sort(lost)
		t.Logf("%d keys lost the last %s before the kill, half of them at most %s; their slots had new replicas after %s at most",
			len(lost), lost[len(lost)-1].Round(time.Millisecond), lost[len(lost)/2].Round(time.Millisecond), slices.Max(again).Round(time.Millisecond))
		t.Logf("they lost %d units; the logs say that about %d of all keys are lost", lostUnits, estimated)
		if estimated == 0 {
			t.Error("no log reports lost units")
		}
		if worst := lost[len(lost)-1]; worst > lossBound {
			t.Errorf("what was answered %s before the kill is lost", worst)
		}
	})
}

// TestFaultOwnerComesBack kills a node and restarts it at once, usually before other nodes take over
// its slots. The replicas of these slots supply the charges that had not reached its disk.
func TestFaultOwnerComesBack(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil)
		s.policy(t, loosely)
		harness.WaitReplicated(t, 10*time.Second, s.Nodes...)
		for i := range harness.KillCount(t) {
			victim := s.Nodes[i%3]
			slots := s.SlotsOf(t, victim)
			counters := make([]*harness.Counter, 8)
			var counting sync.WaitGroup
			for n := range counters {
				c := &harness.Counter{Key: keyIn(slots, fmt.Sprintf("back%d-%d", i, n))}
				counters[n] = c
				counting.Go(func() { c.Run(t, s.Others(victim)[n%2].Addr) })
			}
			load := call(t, s.Nodes, 6, "RL.CHECK "+s.ClientOf(t, victim))
			servertest.Eventually(t, "units of all keys were taken", func() bool { return load.ownerDecisions() > 500 })
			killed := time.Now()
			s.failNode(t, victim, syscall.SIGKILL)
			victim.Start(t)
			counting.Wait()
			victim.ExpectReady(t)
			harness.WaitBalanced(t, s.Nodes)
			worst := time.Duration(0)
			for _, c := range counters {
				before, _ := lostBefore(t, c, killed, s.Others(victim)[0])
				worst = max(worst, before)
			}
			t.Logf("the last %s are lost; taken from replicas: %t", worst.Round(time.Millisecond), strings.Contains(victim.Log.String(), "restored newer buckets from a replica"))
			if worst > lossBound {
				t.Errorf("what was answered %s before the kill is lost", worst)
			}
			load.stopAndCheck(t, false)
			harness.WaitReplicated(t, 10*time.Second, s.Nodes...)
		}
	})
}

// keyIn returns a key that starts with name and hashes to one of the slots.
func keyIn(slots []uint16, name string) string {
	for i := 0; ; i++ {
		if key := fmt.Sprintf("%s-%d", name, i); slices.Contains(slots, state.Slot([]byte(key))) {
			return key
		}
	}
}

// reportedLostUnits adds up the estimates of lost charges that a node logs when it takes over a dead
// node's slots. It reads only the log lines written since the last call.
func reportedLostUnits(n *harness.Node) (units int) {
	for {
		line, _ := n.Log.Take("took over slots of a dead node; its last changes are lost")
		if line == nil {
			return units
		}
		units += int(line["lost-units"].(float64))
	}
}

// lostBefore compares a counter's acknowledged charges with the used units that n reports after the
// key's owner was killed. It returns how long before the kill the oldest lost charge was
// acknowledged, and the number of lost charges. Both are 0 if none was lost.
func lostBefore(t *testing.T, c *harness.Counter, killed time.Time, n *harness.Node) (before time.Duration, units int) {
	t.Helper()
	var allowed, limit, remaining int
	reply := n.Do(t, "RL.ALLOW "+c.Key+harness.Yearly+" COST 0")
	if _, err := fmt.Sscanf(reply, "[:%d :%d :%d ", &allowed, &limit, &remaining); err != nil {
		t.Fatal(reply)
	}
	used := limit - remaining
	if len(c.Answered) == 0 {
		t.Errorf("no units of %s were taken", c.Key)
	}
	if used >= len(c.Answered) {
		return 0, 0
	}
	return max(killed.Sub(c.Answered[used]), 0), len(c.Answered) - used
}

// TestFaultReplicaHangs pauses a node that has replicas of another node's slots, for less than a
// lease lasts and for longer. The owner of these slots keeps answering, and does not pile up unsent
// changes in memory.
func TestFaultReplicaHangs(t *testing.T) {
	needsMinutes(t)
	s := newTestCluster(t, nil)
	owner, hangs := s.Nodes[0], s.Nodes[2]
	charge := s.newReplicaLoad(t, owner, hangs)
	for _, long := range []time.Duration{500 * time.Millisecond, 4 * time.Second} {
		charge.expectUnharmed(t, long, func() { hangs.Signal(t, syscall.SIGSTOP) }, func() { hangs.Signal(t, syscall.SIGCONT) })
		harness.WaitBalanced(t, s.Nodes)
		harness.WaitReplicated(t, 10*time.Second, s.Nodes...)
	}
}

// TestFaultReplicaReadsSlowly lets a node that has replicas of another node's slots receive only one
// byte a second. The owner of these slots keeps answering, and does not pile up unsent changes in
// memory.
func TestFaultReplicaReadsSlowly(t *testing.T) {
	needsMinutes(t)
	slow := &relay{}
	s := newTestCluster(t, func(i int, n *harness.Node) {
		if i == 2 {
			relayFor(t, n, slow)
		}
	})
	charge := s.newReplicaLoad(t, s.Nodes[0], s.Nodes[2])
	charge.expectUnharmed(t, 8*time.Second, func() { slow.trickles.Store(true) }, func() {
		lags := s.Nodes[0].Status(t)["replica_lag_ms"]
		t.Log("how far replicas are behind, in ms: ", lags)
		_, late, follows := strings.Cut(lags+" ", s.Nodes[2].Name+"=")
		if ms, _, _ := strings.Cut(late, " "); follows && len(ms) < len("1000") {
			t.Error("the replica was hardly slowed down")
		}
		slow.trickles.Store(false)
	})
	harness.WaitBalanced(t, s.Nodes)
	harness.WaitReplicated(t, 10*time.Second, s.Nodes...)
}

// replicaLoad charges many keys that one node owns and one other node replicates, to measure how a
// fault of the second node affects the first.
type replicaLoad struct {
	conn          *harness.Client
	owner         *harness.Node
	keys          []string
	quiet         time.Duration // longest response time before the fault
	held, charged int64         // the owner's memory before the fault; number of charges so far
}

func (s *testCluster) newReplicaLoad(t *testing.T, owner, replica *harness.Node) *replicaLoad {
	t.Helper()
	harness.WaitReplicated(t, 10*time.Second, s.Nodes...)
	var slots []uint16
	servertest.Eventually(t, "slots that "+replica.Name+" follows", func() bool {
		slots = s.SlotsWhere(t, owner, func(name string) bool { return name == replica.Name })
		return len(slots) > 0
	})
	b := &replicaLoad{conn: harness.Dial(t, owner.Addr, nil), owner: owner}
	if err := b.conn.SetDeadline(time.Now().Add(2 * servertest.Timeout)); err != nil {
		t.Fatal(err)
	}
	for i := range 2000 {
		b.keys = append(b.keys, keyIn(slots, fmt.Sprint("burden", i)))
	}
	b.quiet = b.charge(t, time.Second)
	b.held = residentBytes(t, owner)
	return b
}

// charge charges the keys in turn for the given duration, and returns the longest response time.
func (b *replicaLoad) charge(t *testing.T, long time.Duration) (slowest time.Duration) {
	t.Helper()
	for begun := time.Now(); time.Since(begun) < long; b.charged++ {
		asked := time.Now()
		if reply := b.conn.Do(t, "RL.ALLOW "+b.keys[b.charged%int64(len(b.keys))]+harness.Yearly); !strings.HasPrefix(reply, "[:1 ") {
			t.Fatalf("the owner answers %s", reply)
		}
		slowest = max(slowest, time.Since(asked))
	}
	return slowest
}

// expectUnharmed checks that the owner answers within a second, and that its memory grows by at most
// 64 MiB, during a fault of its replica. begin and end start and stop the fault.
func (b *replicaLoad) expectUnharmed(t *testing.T, long time.Duration, begin, end func()) {
	t.Helper()
	begin()
	slowest := b.charge(t, long)
	grown := residentBytes(t, b.owner) - b.held
	end()
	t.Logf("for %s: the slowest answer took %s, %s before; the owner's memory grew by %d KiB", long, slowest, b.quiet, grown>>10)
	if slowest > time.Second || grown > 64<<20 {
		t.Error("the owner suffers")
	}
}

// residentBytes is the resident memory of a node, in bytes.
func residentBytes(t *testing.T, n *harness.Node) int64 {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", n.Cmd.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	var size, resident int64
	if _, err := fmt.Sscan(string(text), &size, &resident); err != nil {
		t.Fatal(err)
	}
	return resident * int64(os.Getpagesize())
}
