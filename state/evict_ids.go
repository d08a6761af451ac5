package state

import (
	"sync"
	"sync/atomic"

	"github.com/rlserver/rlserver/limit"
)

const (
	// Request IDs give way to buckets only while they take more than one in this many bytes of the limit. Otherwise
	// a flood of keys would leave no memory for them, and every settlement would be charged beside its estimate.
	idsOneIn = 16
	// rankedIDsLast is how many times longer the IDs of a ranked quota stay than those of strangers.
	rankedIDsLast = 60
	maxShedRounds = 24 // enough to reach the age 0
)

// shedder makes the oldest request IDs give way while memory is full. It goes round the slots, and each round leaves
// only the IDs of a quarter of the time that the last one has left.
type shedder struct {
	bytes atomic.Int64 // the sum of idBytes

	mu     sync.Mutex
	next   int   // the next slot of the round
	cutoff int64 // the round deletes the ended IDs of strangers up to this time
}

func (d *shedder) count(bytes int64) {
	if bytes != 0 {
		d.bytes.Add(bytes)
	}
}

// idBytes returns the memory of those request IDs of b that may give way.
func idBytes(spec *limit.Spec, b *limit.Bucket) int64 {
	if b.Reservations == nil || spec.Algorithm == limit.Concurrency {
		return 0
	}
	return extraBytes + rareBytes + b.Reservations.Bytes()
}

func (s *Store) idBytesOf(sl *slot, e *entry) int64 {
	return idBytes(s.specs.at(e.bits), &limit.Bucket{Reservations: sl.extra(e).reservations()})
}

// shedIDs deletes the oldest request IDs if they take too much memory, and reports whether that has freed any.
func (s *Store) shedIDs(now int64) bool {
	d := &s.shedder
	if d.bytes.Load() <= s.memory.ceiling.Load()/idsOneIn {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	age := func() int64 { return min(max(now-d.cutoff, 0), limit.QuotaTTL/rankedIDsLast) }
	for range maxShedRounds * Slots {
		if d.next == 0 {
			d.cutoff = now - age()/4
		}
		sl := &s.slots[d.next]
		d.next = (d.next + 1) % Slots
		if s.usedSlots.has(sl.number) && s.shedSlot(sl, now, age()) > 0 {
			return true
		}
	}
	return false
}

// shedSlot is limit.Reservations.Shed for all buckets of a slot.
func (s *Store) shedSlot(sl *slot, now, age int64) (freed int64) {
	sl.walkAll(func() {}, func(_ uint64, e *entry) {
		ids := sl.extra(e).reservations()
		if ids == nil {
			return
		}
		freed += s.changeIDs(sl, e, func(spec *limit.Spec) (keep bool) {
			if s.rankOf(e.kind(), e.key(), spec) != strangerRank {
				return ids.Shed(now, age*rankedIDsLast)
			}
			return spec.Algorithm == limit.Concurrency || ids.Shed(now, age)
		})
	})
	return freed
}
