package slotstore

import (
	"testing"

	"github.com/rlserver/rlserver/cluster"
	"github.com/rlserver/rlserver/raftfsm"
)

// After a crash, the owner uses the newer data for each slot: its disk's or its replica's.
func TestStartTakesTheNewer(t *testing.T) {
	f := newReplicaPair(t)
	for _, key := range f.keys {
		f.charge(t, key, 10)
	}
	f.replicate(t)
	// started plays the restarted owner. Give it the buckets that its disk had at the crash.
	started := newTestStore(t, 1<<30, &f.now)
	old := *f
	old.replica, old.known = started, map[uint16]bool{}
	old.replicate(t)
	for i, sv := range f.slots {
		started.sequences[sv.Slot].Store(f.replica.sequences[sv.Slot].Load())
		f.known[sv.Slot] = false
		if i >= 5 { // for these slots, make the disk's data look newer than the replica's
			started.sequences[sv.Slot].Add(1000)
		}
	}
	for _, key := range f.keys {
		f.charge(t, key, 5)
	}
	f.replicate(t)
	known := started.Known(append(f.slots, raftfsm.SlotVersion{Slot: 1, Version: 99}))
	chunk, rest, err := f.replica.Newer(known)
	if err != nil || len(rest) > 0 {
		t.Fatal(err, rest)
	}
	if n, err := started.Take(chunk); n != 5 || err != nil {
		t.Errorf("%d slots were newer, want 5: %v", n, err)
	}
	for i, key := range f.keys {
		want := int64(1e6 - 15)
		if i%10 >= 5 {
			want = 1e6 - 10
		}
		if info, _ := started.buckets.Inspect([]byte(key), f.now); info.Remaining != want {
			t.Errorf("%s: %d remain, want %d", key, info.Remaining, want)
		}
	}
	if _, _, err := f.replica.Newer([]byte{0x80}); err == nil {
		t.Error("a truncated slot list was accepted")
	}
}

// An owner that crashed before it wrote the current slot version uses its replica's data.
func TestStartWithoutTheVersion(t *testing.T) {
	f := newReplicaPair(t)
	f.charge(t, f.keys[0], 10)
	f.replicate(t)
	slot, started := f.slots[0].Slot, newTestStore(t, 1<<30, &f.now)
	started.versions[slot].Store(5)
	started.sequences[slot].Store(1 << 40)
	chunk, _, err := f.replica.Newer(started.Known(f.slots[:1]))
	if err != nil {
		t.Fatal(err)
	}
	if n, err := started.Take(chunk); n != 1 || err != nil {
		t.Errorf("%d slots were newer: %v", n, err)
	}
	if lost := started.Prepare(slot, raftfsm.Slot{Version: 7, Counts: raftfsm.Lost}); lost != cluster.LostNothing {
		t.Errorf("lost: %d", lost)
	}
	if info, _ := started.buckets.Inspect([]byte(f.keys[0]), f.now); info.Remaining != 1e6-10 {
		t.Errorf("%d remain", info.Remaining)
	}
}
