package state

import (
	"fmt"
	"testing"
)

// Replica buckets are stored, but are not listed, counted as keys or flushed.
func TestReplicasAreHidden(t *testing.T) {
	s := newStore(t)
	mustDecide(t, s, "{own}a", perMinute, take(1), start)
	mustDecide(t, s, "{copy}a", perMinute, take(1), start)
	mustDecide(t, s, "{copy}b", perMinute, take(1), start)
	slot := Slot([]byte("{copy}"))
	decideAll(t, s, take(1), start, Ask{Slot: slot, Key: []byte("p"), Spec: perMinute})
	s.SetCopy(slot, true)
	s.SetCopy(slot, true)
	checkStore(t, s)
	shown := func() (n int) {
		s.Scan(0, 100, start, func([]byte) { n++ })
		s.KeysInSlot(slot, 100, start, func([]byte) { n += 100 })
		return n + 100*s.CountInSlot(slot)
	}
	if s.Len() != 1 || shown() != 1 || s.Stats().Copies != 3 {
		t.Errorf("%d keys, %d shown, %+v", s.Len(), shown(), s.Stats())
	}
	if n := s.Flush(); n != 1 {
		t.Errorf("%d were flushed, want 1", n)
	}
	s.SetCopy(slot, false)
	checkStore(t, s)
	if s.Len() != 2 || shown() != 402 || s.Stats().PolicyKeys != 1 {
		t.Errorf("%d keys, %d shown, %+v", s.Len(), shown(), s.Stats())
	}
}

// If memory is full, replica buckets are evicted in favor of the node's own buckets.
func TestReplicasAreEvictedFirst(t *testing.T) {
	s := newStore(t, maxMemory(memoryFor(40, 1)))
	for i := range 20 {
		mustDecide(t, s, fmt.Sprintf("{copy}%d", i), perMinute, take(100), start)
	}
	s.SetCopy(Slot([]byte("{copy}")), true)
	for i := range 39 {
		mustDecide(t, s, fmt.Sprintf("{own}%d", i), perMinute, take(1), start)
	}
	if got := s.Stats(); got.Keys < 35 || got.EvictedCopies != 20-got.Copies || got.EvictedNotFull != 39-got.Keys {
		t.Errorf("%d of 39 keys are left, %d copies: %+v", got.Keys, got.Copies, got)
	}
	checkStore(t, s)
}

// None of the node's own buckets is evicted while replicas remain, even if its slots are contiguous
// and a sample contains no replica.
func TestAllReplicasAreEvictedFirst(t *testing.T) {
	s := newStore(t, maxMemory(memoryFor(2000, 1)))
	for slot := range uint16(Slots / 2) {
		s.SetCopy(slot, true)
	}
	for i := range 2000 { // about half of these keys fall into replica slots
		mustDecide(t, s, fmt.Sprint("first", i), perMinute, take(1), start)
	}
	for i := 0; s.Stats().Copies > 0; i++ {
		if key := fmt.Sprint("own", i); Slot([]byte(key)) >= Slots/2 {
			mustDecide(t, s, key, perMinute, take(1), start)
		}
		if got := s.Stats(); got.Copies > 0 && got.EvictedNotFull > 0 {
			t.Fatalf("%d owned keys were evicted while %d replicas remain", got.EvictedNotFull, got.Copies)
		}
	}
	if got := s.Stats(); got.EvictedCopies < 900 {
		t.Errorf("%d replicas were evicted, want at least 900", got.EvictedCopies)
	}
	checkStore(t, s)
}

// Strict buckets in replica slots can be evicted. That is safe, because a takeover empties all
// strict buckets, including missing ones.
func TestStrictReplicasAreEvicted(t *testing.T) {
	s := newStore(t, maxMemory(memoryFor(20, 1)))
	for i := range 20 {
		decideAll(t, s, take(100), start, strict(ask(fmt.Sprintf("{copy}%d", i), perMinute)))
	}
	own := strict(ask("{own}", perMinute))
	if allowed, _ := decideAll(t, s, take(1), start, own); allowed {
		t.Error("an owned strict bucket was evicted")
	}
	s.SetCopy(Slot([]byte("{copy}")), true)
	if allowed, _ := decideAll(t, s, take(1), start, own); !allowed {
		t.Error("no strict replica was evicted for an owned bucket")
	}
	checkStore(t, s)
}

// After Anew, individual changes are not tracked, and the next read returns the whole slot.
func TestAnew(t *testing.T) {
	s, mirror := newStore(t, collect(ForReplica)), newStore(t)
	slot := Slot([]byte("{t}"))
	s.Changes.Anew(ForReplica, slot)
	for i := range 1000 {
		key := fmt.Sprintf("{t}%d", i)
		mustDecide(t, s, key, perMinute, take(1), start)
		if i%2 == 0 {
			s.Reset([]byte(key), start)
		}
	}
	tracked := s.Changes.bytes.Load() != 0
	s.slots[slot].ascend(func(_ uint64, e *entry) bool {
		tracked = tracked || s.slots[slot].dirtyFor(e)&ForReplica != 0
		return true
	})
	if tracked {
		t.Error("changes were tracked although a resync is pending")
	}
	if n := replicate(s, mirror, ForReplica, start); n != 501 { // one record clears the slot, then 500 keys
		t.Errorf("%d records, want 501", n)
	}
	sameContent(t, "mirror", mirror, s, []uint16{slot}, start)
}

// After Rest, ChangedSlots omits the slot until Anew requests a resync.
func TestRest(t *testing.T) {
	s, mirror := newStore(t, collect(ForReplica)), newStore(t)
	slot := Slot([]byte("{t}"))
	mustDecide(t, s, "{t}before", perMinute, take(1), start)
	s.Changes.Rest(ForReplica, slot)
	mustDecide(t, s, "{t}after", perMinute, take(1), start)
	s.Reset([]byte("{t}before"), start)
	s.Changes.ChangedSlots(ForReplica, func(slot uint16) { t.Errorf("slot %d is visited", slot) })
	if s.Changes.bytes.Load() != 0 {
		t.Error("a deletion was tracked after Rest")
	}
	s.Changes.Anew(ForReplica, slot)
	if n := replicate(s, mirror, ForReplica, start); n != 2 { // one record clears the slot, then one key
		t.Errorf("%d records, want 2", n)
	}
	sameContent(t, "mirror", mirror, s, []uint16{slot}, start)
}

// BenchmarkChanged measures reading the changes when 1% of a million keys are dirty.
func BenchmarkChanged(b *testing.B) {
	for name, w := range map[string]Collector{"disk": ForDisk, "replica": ForReplica} {
		b.Run(name, func(b *testing.B) {
			s := newStore(b, collect(w))
			charge := func(i int) {
				key := testKey(i)
				mustDecide(b, s, string(key[:]), perYear, take(1), start)
			}
			for i := range 1_000_000 {
				charge(i)
			}
			gather := func() {
				s.Changes.ChangedSlots(w, func(slot uint16) { s.Changes.Changed(w, slot, start, func(int64, []Record) {}) })
			}
			gather()
			for n := 0; b.Loop(); n++ {
				b.StopTimer()
				for i := range 10_000 {
					charge(i*100 + n%100)
				}
				b.StartTimer()
				gather()
			}
		})
	}
}
