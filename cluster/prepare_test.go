package cluster

import (
	"context"
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/raftfsm"
)

// toldSlot is what a store was last told about a slot.
type toldSlot struct {
	version, preparedAt, releasedAt, epoch uint64
	gaps                                   raftfsm.Gaps
	awaited, follows                       bool
}

// toldStore records the calls of leaseLoop.prepare.
type toldStore struct {
	Counts
	copies

	slots  [slots]toldSlot
	visits atomic.Int64
}

func (s *toldStore) SetGaps(slot uint16, version uint64, gaps raftfsm.Gaps, awaited bool) {
	s.visits.Add(1)
	s.slots[slot] = toldSlot{version: version, gaps: gaps, awaited: awaited, preparedAt: s.slots[slot].preparedAt}
}

func (s *toldStore) Prepare(slot uint16, info raftfsm.Slot) Loss {
	s.slots[slot].preparedAt = info.Version
	return LostNothing
}

func (s *toldStore) Release(slot uint16, version, epoch uint64, follows bool) {
	told := &s.slots[slot]
	told.preparedAt, told.releasedAt, told.epoch, told.follows = 0, version, epoch, follows
}

// startPreparing runs leaseLoop.prepare on the log, and returns after its first pass.
func startPreparing(l *testLog) (loop *leaseLoop, store *toldStore, stop func()) {
	store = &toldStore{}
	n := &Node{raft: l.raft, cfg: l.cfg}
	n.cfg.Counts, n.cfg.Copies = store, store
	n.ctx, n.stop = context.WithCancel(l.t.Context())
	loop = newLeaseLoop(n)
	go loop.prepare()
	synctest.Wait()
	return loop, store, n.stop
}

// The first pass may run before the lease loop does. A slot that it took for another node's would lose its buckets.
func TestFirstPassKeepsOwnSlotsAndReplicas(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		l := newLog(t)
		a, b := l.id("a"), l.id("b")
		l.apply(raftfsm.Register{Member: raftfsm.Member{ID: b, Name: "b", Level: raftfsm.BuildLevel}})
		l.apply(raftfsm.Assign{Owner: a, Slots: []raftfsm.Range{{First: 0, Last: 0}}})
		l.apply(raftfsm.Assign{Owner: b, Slots: []raftfsm.Range{{First: 1, Last: 1}}})
		followed := []raftfsm.SlotVersion{{Slot: 1, Version: l.raft.View().Slot(1).Version}}
		l.apply(raftfsm.SetReplica{Owner: b, OwnerEpoch: l.epoch("b"), Replica: a, ReplicaEpoch: l.epoch("a"), Slots: followed})

		_, store, stop := startPreparing(l)
		defer stop()
		if own := store.slots[0]; own.preparedAt == 0 || own.releasedAt != 0 {
			t.Errorf("the store knows %+v of its own slot", own)
		}
		if replica := store.slots[1]; !replica.follows {
			t.Errorf("the store knows %+v of its replica", replica)
		}
	})
}

// After any change, a pass over the changed slots leaves the store with what a pass over all slots would tell it.
func TestPrepareSkipsOnlyUnchangedSlots(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		l := newLog(t)
		a, b, c := l.id("a"), l.id("b"), l.id("c")
		register := func(name string) {
			l.apply(raftfsm.Register{Member: raftfsm.Member{ID: l.id(name), Name: name, Level: raftfsm.BuildLevel, Nonce: l.raft.View().Index}})
		}
		assign := func(owner string, first, last uint16) {
			l.apply(raftfsm.Assign{Owner: owner, Slots: []raftfsm.Range{{First: first, Last: last}}})
		}
		current := func(slot uint16) []raftfsm.SlotVersion {
			return []raftfsm.SlotVersion{{Slot: slot, Version: l.raft.View().Slot(slot).Version}}
		}
		loop, store, stop := startPreparing(l)
		defer stop()
		expect := func(what string, visits int64) {
			t.Helper()
			store.visits.Store(0)
			assign(a, 0, 0) // only a new slot table begins a pass
			loop.observe()
			synctest.Wait()
			if got := store.visits.Load(); got != visits {
				t.Errorf("%s: the pass visits %d slots, want %d", what, got, visits)
			}
			plainLoop, plain, stopPlain := startPreparing(l)
			defer stopPlain()
			for slot, want := range plain.slots {
				if got := store.slots[slot]; !reflect.DeepEqual(got, want) {
					t.Fatalf("%s: the store knows %+v of slot %d, want %+v", what, got, slot, want)
				}
				if got, want := loop.marks[slot].ready.Load(), plainLoop.marks[slot].ready.Load(); got != want {
					t.Fatalf("%s: slot %d is ready at version %d, want %d", what, slot, got, want)
				}
			}
		}

		register("b")
		register("c")
		l.apply(raftfsm.UseLevel{Level: raftfsm.MinLevel})
		assign(a, 0, 9)
		assign(b, 10, 19)
		assign(c, 20, 29)
		expect("first owners", 30)
		expect("no change", 0)
		l.apply(raftfsm.SetReplica{Owner: b, OwnerEpoch: l.epoch("b"), Replica: a, ReplicaEpoch: l.epoch("a"), Slots: current(10)})
		expect("a new replica", 1)
		l.apply(raftfsm.AbortMove{From: a, FromEpoch: l.epoch("a"), Slots: current(1)})
		expect("an aborted handover", 1)
		l.apply(raftfsm.Move{From: a, FromEpoch: l.epoch("a"), To: c, ToEpoch: l.epoch("c"), Slots: current(2)})
		expect("a handover", 1)
		register("b")
		expect("a restart of an owner", 10)
		l.apply(raftfsm.TakeOver{Node: b, Epoch: l.epoch("b"), Targets: []string{c}, Forced: true})
		expect("a takeover", 10)
		l.apply(raftfsm.CopiesReturned{Node: a, Slots: current(10), Copies: []raftfsm.Stamp{{}}})
		expect("one of two copies has returned", 1)
		l.apply(raftfsm.CopiesReturned{Node: b, Slots: current(11), Copies: []raftfsm.Stamp{{}}})
		expect("a gap has closed", 1)

		store.visits.Store(0)
		<-time.After(releaseEvery)
		synctest.Wait()
		if got := store.visits.Load(); got != slots {
			t.Errorf("the periodic pass visits %d slots, want all", got)
		}
	})
}
