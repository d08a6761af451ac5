package slotstore

import (
	"testing"
)

// Release deletes the buckets of a slot that this node neither owns nor replicates, but not while
// the owner may still be copying the slot to this node.
func TestRelease(t *testing.T) {
	f := newReplicaPair(t)
	f.charge(t, f.keys[0], 10)
	f.replicate(t)
	slot := f.slots[0].Slot
	for _, step := range []struct {
		after   int64
		follows bool
		want    int64
	}{{0, false, 1}, {2 * keepUnassigned, true, 1}, {0, false, 0}} {
		f.there += step.after
		f.replica.Release(slot, 7, f.epoch, step.follows)
		if got := f.replica.buckets.Stats().Copies; got != step.want {
			t.Errorf("after %d, follows %t: %d copies, want %d", step.after, step.follows, got, step.want)
		}
	}
}

// A slot in handover to this node is not marked as a replica, which would be evicted first.
func TestReleaseIncoming(t *testing.T) {
	f := newReplicaPair(t)
	f.charge(t, f.keys[0], 10)
	counts, err := f.owner.Copy(f.slots)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.replica.Receive(counts, f.epoch, f.slots); err != nil {
		t.Fatal(err)
	}
	f.there += 2 * keepUnassigned // simulate a long wait for Raft to confirm the handover
	slot := f.slots[0].Slot
	f.replica.Release(slot, 7, f.epoch, false)
	if _, known := f.replica.buckets.Inspect([]byte(f.keys[0]), f.there); !known || f.replica.buckets.Stats().Copies != 0 {
		t.Error("an incoming slot was released")
	}
	for _, never := range []struct{ version, epoch uint64 }{{8, f.epoch}, {7, f.epoch + 1}} {
		if err := f.replica.Receive(counts, f.epoch, f.slots); err != nil {
			t.Fatal(err)
		}
		f.there += 2 * keepUnassigned
		f.replica.Release(slot, never.version, never.epoch, true)
		if got := f.replica.buckets.Stats().Copies; got != 1 {
			t.Errorf("%+v: %d copies, want 1", never, got)
		}
	}
}
