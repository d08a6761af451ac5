package cluster

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/raftfsm"
)

// testLog is the Raft log of a standalone node called "a". Other members exist only as log entries.
type testLog struct{ *member }

func newLog(t *testing.T) *testLog {
	t.Helper()
	l := &testLog{newMember(t, "log")}
	l.open(nil)
	l.ready()
	return l
}

func (l *testLog) id(name string) string {
	if name == "a" {
		return l.ID()
	}
	return strings.Repeat("0", 40-len(name)) + name
}

func (l *testLog) apply(c raftfsm.Command) {
	l.t.Helper()
	if _, err := l.raft.Propose(l.t.Context(), c); err != nil {
		l.t.Fatalf("%+v: %v", c, err)
	}
}

func (l *testLog) epoch(name string) uint64 {
	m, _ := l.raft.View().Member(l.id(name))
	return m.Epoch
}

// commitPlan writes an owner's replica plan to the Raft log, and returns the number of slots whose
// replica changed.
func (l *testLog) commitPlan(owner string) (copies int) {
	l.t.Helper()
	p := planReplicas(l.raft.View(), l.id(owner))
	all := make([][]raftfsm.SlotVersion, len(p.peers)+1)
	for slot, peer := range p.replicaOf {
		if peer != 0 && p.view.Slot(uint16(slot)).Replica != p.peers[peer-1] {
			all[peer] = append(all[peer], raftfsm.SlotVersion{Slot: uint16(slot), Version: p.version(uint16(slot))})
		}
	}
	for i, batch := range all {
		if len(batch) > 0 {
			m, _ := l.raft.View().Member(p.peers[i-1])
			l.apply(raftfsm.SetReplica{Owner: l.id(owner), OwnerEpoch: l.epoch(owner), Replica: m.ID, ReplicaEpoch: m.Epoch, Slots: batch})
			copies += len(batch)
		}
	}
	return copies
}

// slotsByReplica counts an owner's slots by the name of their replica.
func (l *testLog) slotsByReplica(owner string) map[string]int {
	found := map[string]int{}
	for slot := range uint16(slots) {
		if s := l.raft.View().Slot(slot); s.Owner == l.id(owner) {
			m, _ := l.raft.View().Member(s.Replica)
			found[m.Name]++
		}
	}
	return found
}

// ranges counts the runs of consecutive slots with the same replica.
func (l *testLog) ranges() (n int) {
	last := ""
	for slot := range uint16(slots) {
		if s := l.raft.View().Slot(slot); slot == 0 || s.Replica != last {
			n, last = n+1, s.Replica
		}
	}
	return n
}

// Each member that accepts slots replicates one range. The plan changes only when the membership
// does.
func TestPlanReplicas(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		l := newLog(t)
		l.apply(raftfsm.Assign{Owner: l.id("a"), Slots: []raftfsm.Range{{First: 0, Last: slots - 1}}})
		if n := l.commitPlan("a"); n != 0 {
			t.Errorf("%d slots of a standalone node have a replica", n)
		}
		expect := func(what string, copies, most int, want map[string]int) {
			t.Helper()
			if n := l.commitPlan("a"); n < copies || n > most {
				t.Errorf("%s: %d slots are copied, want %d to %d", what, n, copies, most)
			}
			got := l.slotsByReplica("a")
			for name, least := range want {
				if got[name] < least {
					t.Errorf("%s: %v, want at least %v", what, got, want)
				}
			}
			if n := l.commitPlan("a"); n != 0 {
				t.Errorf("%s: %d slots are copied again", what, n)
			}
			if n := l.ranges(); n > len(want) {
				t.Errorf("%s: the replicas form %d ranges, want %d", what, n, len(want))
			}
		}
		l.apply(raftfsm.Register{Member: raftfsm.Member{ID: l.id("b"), Name: "b", Level: raftfsm.MinLevel}})
		expect("one other", slots, slots, map[string]int{"b": slots})
		l.apply(raftfsm.Register{Member: raftfsm.Member{ID: l.id("c"), Name: "c", Level: raftfsm.MinLevel}})
		expect("two others", slots/3, slots/2, map[string]int{"b": slots / 3, "c": slots / 3})
		l.apply(raftfsm.NodeDrain{ID: l.id("b"), Leaves: true})
		expect("one leaves", slots/3, 2*slots/3, map[string]int{"c": slots})
		l.apply(raftfsm.NodeDrain{ID: l.id("c"), Drains: true})
		expect("none takes slots", 0, slots, map[string]int{"b": slots / 3, "c": slots / 3})
		l.apply(raftfsm.TakeOver{Node: l.id("b"), Epoch: l.epoch("b"), Forced: true})
		expect("one is down", 0, slots, map[string]int{"c": slots})
	})
}

// Followers may be called on a starting node, before its replica streams exist.
func TestFollowersBeforeStreams(t *testing.T) {
	n, r, p := &Node{}, &replicator{}, &replicaPlan{peers: []string{"another"}}
	p.replicaOf[7] = 1
	r.plan.Store(p)
	n.replicas.Store(r)
	if got := n.Followers(); len(got) != 0 {
		t.Errorf("got replicas %v before any stream started", got)
	}
}
