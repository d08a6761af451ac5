package slotstore

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/state"
)

// The new owner has all buckets, adjusted to its own clock, or Receive fails.
func TestSlotsAreCopied(t *testing.T) {
	here, there := int64(1e18), int64(5e17)
	from := newTestStore(t, 1<<30, &here)
	all := map[uint16]bool{}
	var keys []string
	for i := range 500 {
		key := fmt.Sprintf("key-%d", i)
		spec := limit.Spec{Limit: 1000, Window: 3600e9, Burst: 1000, Algorithm: limit.Algorithm(i % int(limit.Concurrency))}
		for range i%7 + 1 {
			if _, err := from.buckets.Decide([]byte(key), spec, limit.Request{Cost: int64(i%50) + 1}, here); err != nil {
				t.Fatal(err)
			}
			here += 1e9
		}
		keys, all[state.Slot([]byte(key))] = append(keys, key), true
	}
	var slots []raftfsm.SlotVersion
	for slot := range all {
		from.versions[slot].Store(7)
		slots = append(slots, raftfsm.SlotVersion{Slot: slot, Version: 7})
	}
	from.buckets.Lose(slots[0].Slot, here-5e9)
	counts, err := from.Copy(slots)
	if err != nil {
		t.Fatal(err)
	}
	early := []raftfsm.SlotVersion{{Slot: slots[0].Slot, Version: 8}}
	if _, err := from.Copy(early); err == nil || !strings.Contains(err.Error(), "not ready") {
		t.Errorf("buckets of an older version were copied: %v", err)
	}
	to := newTestStore(t, 1<<30, &there)
	if err := to.Receive(counts, 1, slots); err != nil {
		t.Fatal(err)
	}
	for _, key := range keys {
		want, had := from.buckets.Inspect([]byte(key), here)
		got, has := to.buckets.Inspect([]byte(key), there)
		if got.Bytes > want.Bytes {
			t.Errorf("%s takes %d bytes, but %d on the sender: sliding logs may not fit", key, got.Bytes, want.Bytes)
		}
		want.IdleMS, want.Bytes, got.IdleMS = 0, got.Bytes, 0
		if got != want || had != has {
			t.Errorf("%s: %+v, want %+v", key, got, want)
		}
	}
	if at := to.buckets.LossAt(slots[0].Slot); at != there-5e9 {
		t.Errorf("the loss was at %d", at)
	}
	// Check the size of a late key's slot, because the buckets of the first keys have refilled.
	if weight := to.Weigh(state.Slot([]byte(keys[499]))); weight <= 0 {
		t.Errorf("the slot size is %d", weight)
	}

	small := newTestStore(t, 20_000, &there)
	if err := small.Receive(counts, 1, slots); err == nil || !strings.Contains(err.Error(), "--max-memory") {
		t.Errorf("receiver without enough memory: %v", err)
	}
	if had := small.versions[slots[0].Slot].Load(); had != 0 {
		t.Errorf("the receiver without enough memory has version %d", had)
	}
	older := []raftfsm.SlotVersion{{Slot: slots[0].Slot, Version: 6}}
	if err := to.Receive(counts, 1, older); err == nil || !strings.Contains(err.Error(), "newer") {
		t.Errorf("an older copy: %v", err)
	}
	to.flush = func() error { return errors.New("the disk is full") }
	if err := to.Receive(counts, 1, slots); err == nil || !strings.Contains(err.Error(), "the disk is full") {
		t.Errorf("receiver with a full disk: %v", err)
	}
}
