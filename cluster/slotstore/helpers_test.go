package slotstore

import (
	"errors"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

// testStore combines a Store with its Replication and Handover. It uses no disk.
type testStore struct {
	*Store
	*Replication
	*Handover
}

func newTestStore(tb testing.TB, maxMemory int64, clock *int64) *testStore {
	tb.Helper()
	s := New(newTestBuckets(tb, maxMemory), func() int64 { return *clock })
	s.open(nil, snapshot.Found{})
	s.loadAll()
	return &testStore{s, &Replication{Store: s}, &Handover{Store: s, flush: func() error { return nil }}}
}

func newTestBuckets(tb testing.TB, maxMemory int64) *state.Store {
	tb.Helper()
	seed := maphash.MakeSeed()
	buckets, err := state.New(state.Config{
		MaxMemory: maxMemory, Collect: state.ForDisk | state.ForReplica, Rand: rand.Uint64,
		Hash: func(key []byte) uint64 { return maphash.Bytes(seed, key) },
	})
	if err != nil {
		tb.Fatal(err)
	}
	return buckets
}

// replicaPair is an owner and its replica, each with its own clock.
type replicaPair struct {
	owner, replica *testStore
	slots          []raftfsm.SlotVersion
	keys           []string
	known          map[uint16]bool // slots for which the replica needs only changes, not a full copy
	now, there     int64
	epoch          uint64      // identifies the owner's current run; a restart changes it
	lose           func() bool // reports whether the next chunk or its reply is lost
}

var errLost = errors.New("it was lost")

func newReplicaPair(t *testing.T) *replicaPair {
	t.Helper()
	f := &replicaPair{known: map[uint16]bool{}, now: 1e18, there: 5e17, epoch: 1, lose: func() bool { return false }}
	f.owner, f.replica = newTestStore(t, 1<<30, &f.now), newTestStore(t, 1<<30, &f.there)
	for i := range 40 {
		key := fmt.Sprintf("{tag%d}%d", i%10, i)
		f.keys = append(f.keys, key)
		if slot := state.Slot([]byte(key)); i < 10 {
			f.slots = append(f.slots, raftfsm.SlotVersion{Slot: slot, Version: 7})
			f.owner.Prepare(slot, raftfsm.Slot{Version: 7})
			f.replica.Release(slot, 7, f.epoch, false)
		}
	}
	return f
}

func (f *replicaPair) charge(t *testing.T, key string, cost int64) {
	t.Helper()
	spec := limit.Spec{Limit: 1e6, Window: 366 * 86400e9, Burst: 1e6}
	if _, err := f.owner.buckets.Decide([]byte(key), spec, limit.Request{Cost: cost}, f.now); err != nil {
		t.Fatal(err)
	}
}

// replicate sends the owner's buckets to the replica once, as package cluster does: only the
// changes for slots in f.known, and all buckets for the other slots.
func (f *replicaPair) replicate(t *testing.T) {
	t.Helper()
	var changed, resync []raftfsm.SlotVersion
	for _, sv := range f.slots {
		if f.known[sv.Slot] {
			changed = append(changed, sv)
		} else {
			resync = append(resync, sv)
		}
	}
	for isResync, all := range map[bool][]raftfsm.SlotVersion{false: changed, true: resync} {
		lacks := map[uint16]bool{}
		skipped, err := f.owner.Gather(all, isResync, func(chunk []byte) error {
			if f.lose() {
				return errLost
			}
			missing, _, err := f.replica.Follow(chunk, f.epoch, func(_ uint16, version uint64) bool { return version == 7 })
			for _, slot := range missing {
				lacks[slot] = true
			}
			if err == nil && f.lose() {
				err = errLost
			}
			return err
		})
		if err != nil && !errors.Is(err, errLost) || len(skipped) > 0 {
			t.Fatal(err, skipped)
		}
		for _, sv := range all {
			f.known[sv.Slot] = err == nil && !lacks[sv.Slot]
		}
	}
}

// expectEqual fails unless every key has the same remaining units at the replica and the owner.
func (f *replicaPair) expectEqual(t *testing.T) {
	t.Helper()
	for _, key := range f.keys {
		want, _ := f.owner.buckets.Inspect([]byte(key), f.now)
		got, _ := f.replica.buckets.Inspect([]byte(key), f.there)
		if got.Remaining != want.Remaining {
			t.Errorf("%s: %d remain at the replica, %d at the owner", key, got.Remaining, want.Remaining)
		}
	}
}
