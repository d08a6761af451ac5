package state

import (
	"bytes"
	"math/bits"
	"sync/atomic"

	"github.com/rlserver/rlserver/limit"
)

// If a new bucket does not fit, the store samples a few buckets. It deletes the full ones, which
// changes no decision. If none is full, it evicts the one with the lowest cost: the used share of
// its capacity times the time until it is full. So, unlike with LRU, a flood of new keys evicts its
// own keys and not those being limited.
//
// Both factors are needed. By time alone, an exhausted sliding log would be evicted before newer
// logs with one unit each, and any per-day bucket would outlast any per-minute bucket. By share
// alone, a bucket that refills in a moment could outlast one that needs a day.

const (
	sampleKeys     = 16 // candidates compared per eviction
	samplePerSlot  = 4  // maximum eviction candidates from one slot
	examinePerSlot = 64 // maximum entries examined per slot, including protected strict buckets

	// A search for eviction candidates stops after maxExamined entries. If it found none, searches
	// pause for searchBackoff nanoseconds. Otherwise, with memory full of strict buckets, every new
	// key would scan the whole store.
	maxExamined   = 4096
	searchBackoff = 100_000_000

	// strictGrace is how many nanoseconds after a charge a strict bucket is safe from eviction,
	// even if its policy is unknown. Requests for a new policy can reach a node before the policy
	// does.
	strictGrace = 60_000_000_000
)

// KeepStrict sets a function that reports whether a policy still needs the strict bucket with the
// given key. If not, the bucket can be evicted one minute after its last charge. The function runs
// with a slot locked. By default, all strict buckets are kept until they are full.
func (s *Store) KeepStrict(needed func(bucket []byte) bool) { s.strictFilter.Store(&needed) }

// protected reports whether e is a strict bucket that must not be evicted while it has used units.
func (s *Store) protected(e *entry, now int64) bool {
	if !e.strict() {
		return false
	}
	needed := s.strictFilter.Load()
	return needed == nil || e.idle(now) <= strictGrace || (*needed)(bytes.Clone(e.key()))
}

// requester identifies the bucket that needs memory, so that eviction skips it.
type requester struct {
	slot *slot
	hash uint64
}

// candidate is an entry that may be evicted.
type candidate struct {
	slot  *slot
	hash  uint64
	entry *entry
	cost  int64 // the entry's evictionCost when it was sampled
}

// evictionCost rates the loss from evicting e: the used share of its capacity times the nanoseconds
// until it is full. The cost is 0 if deleting e changes no decision. A replica costs at most 1,
// because its owner still has the bucket. A penalty costs more than any other bucket.
func (s *Store) evictionCost(sl *slot, e *entry, now int64) int64 {
	b, spec := sl.bucket(e), *s.specs.at(e.bits)
	fullIn := limit.FullIn(spec, &b, now)
	switch {
	case fullIn == 0 && s.isRedundant(sl, e, now):
		return 0
	case fullIn == 0 || sl.replica:
		return 1
	case e.isPenalty():
		return 1<<62 | fullIn
	}
	used := spec.Capacity() - limit.Remaining(spec, &b, now) // at most the capacity, so Div64 cannot overflow
	high, low := bits.Mul64(uint64(used), uint64(fullIn))
	share, _ := bits.Div64(high, low, uint64(spec.Capacity()))
	return max(int64(share), 1)
}

// reserveOrEvict reserves n bytes, evicting buckets until they fit. If nothing more can be evicted,
// it reserves nothing and returns false. The caller must not hold a slot's lock.
func (s *Store) reserveOrEvict(n, now int64, req requester) bool {
	for !s.memory.reserve(n) {
		if !s.evict(now, req) {
			return false
		}
	}
	return true
}

// grow adds n bytes to the memory account, then evicts buckets while the limit is exceeded. This
// order is needed because a bucket's growth is known only after the charge. The caller must not
// hold a slot's lock.
func (s *Store) grow(n, now int64, req requester) {
	s.memory.adjust(n)
	for n > 0 && s.memory.excess() > 0 && s.evict(now, req) {
	}
}

// evict tries to delete at least one bucket, and returns false if it finds no candidate. It also
// returns true if another goroutine charged or deleted the candidate first.
func (s *Store) evict(now int64, req requester) bool {
	if left := s.searchAt.Load() - now; left > 0 && left <= searchBackoff {
		return s.evictReplica(now)
	}
	var best candidate
	sampled, examined := 0, 0
	sample := func(sl *slot) (freed bool) {
		n, count, full := s.sample(sl, now, req, &best)
		sampled += n
		examined += count
		return full > 0
	}
	// Always look for eviction candidates in the slot of the bucket that needs memory. Otherwise a
	// flood of keys with one hash tag, all in one of 16,384 slots, would rarely be sampled and would
	// evict all other keys.
	if req.slot != nil && sample(req.slot) {
		return true
	}
	start := s.rand()
	for i := uint64(0); i < Slots && sampled < sampleKeys && examined < maxExamined; i++ {
		if sample(&s.slots[(start+i)%Slots]) {
			return true
		}
	}
	if (sampled == 0 || best.cost > 1) && s.evictReplica(now) {
		return true
	}
	if sampled == 0 {
		if examined >= maxExamined {
			s.searchAt.Store(now + searchBackoff)
		}
		return false
	}
	s.evictCandidate(best, now)
	return true
}

// evictReplica evicts a replica bucket, and returns false if there is none. It visits slots round
// robin, because nodes own contiguous ranges and a sample of adjacent slots can miss all replicas.
func (s *Store) evictReplica(now int64) bool {
	for range Slots {
		if s.replicas.Load() == 0 {
			break
		}
		slot := uint16(s.replicaCursor.Add(1) % Slots)
		if !s.isReplica(slot) {
			continue
		}
		var best candidate
		if _, _, full := s.sample(&s.slots[slot], now, requester{}, &best); full > 0 {
			return true
		}
		if best.entry != nil {
			s.evictCandidate(best, now)
			return true
		}
	}
	return false
}

// sample examines a few entries of a slot from a random position. It deletes the full ones, and
// replaces best if another has a lower eviction cost.
func (s *Store) sample(sl *slot, now int64, req requester, best *candidate) (sampled, examined, full int) {
	var found [samplePerSlot]candidate
	sl.mu.Lock()
	defer sl.mu.Unlock()
	if sl.keys == 0 {
		return 0, 0, 0
	}
	gather := func(h uint64, e *entry) bool {
		examined++
		if sl != req.slot || h>>posShift != req.hash>>posShift {
			if cost := s.evictionCost(sl, e, now); cost == 0 || sl.replica || !s.protected(e, now) {
				found[sampled] = candidate{sl, h, e, cost}
				sampled++
			}
		}
		return sampled < len(found) && examined < examinePerSlot
	}
	pivot := s.rand() >> posShift
	sl.ascend(pivot, gather)
	if sampled < len(found) && examined < min(int(sl.keys), examinePerSlot) {
		sl.ascend(0, func(h uint64, e *entry) bool { return h>>posShift < pivot && gather(h, e) })
	}
	for _, c := range found[:sampled] {
		switch {
		case c.cost == 0:
			s.deleteEntry(sl, c.hash, c.entry)
			full++
		case best.entry == nil || c.cost < best.cost:
			*best = c
		}
	}
	if full > 0 {
		s.compact(sl)
	}
	s.counters.evictedFull.Add(int64(full))
	return sampled, examined, full
}

// evictCandidate evicts c, unless it was deleted or moved, or its eviction cost rose after it was
// sampled.
func (s *Store) evictCandidate(c candidate, now int64) {
	c.slot.mu.Lock()
	defer c.slot.mu.Unlock()
	if !c.entry.deleted() && s.evictionCost(c.slot, c.entry, now) <= c.cost {
		s.deleteAndRecord(c.slot, c.hash, c.entry, s.collect, mayOmit)
		s.compact(c.slot)
		if c.slot.replica {
			s.counters.evictedReplicas.Add(1)
			s.evictedSlots.add(c.slot.number)
		} else {
			s.counters.evictedNotFull.Add(1)
		}
	}
}

// deleteEntry deletes e and releases its memory. It records the deletion only for collectors that
// have not read e's last change. sl must be locked.
func (s *Store) deleteEntry(sl *slot, h uint64, e *entry) {
	if w := sl.dirtyFor(e); w != 0 {
		// The unread change may be a refund that filled the bucket. Without a deletion record, the
		// journal or replica would keep the used units.
		s.recordDeletion(sl, e, w, mustRecord)
	}
	freed := sl.bytes(e)
	if s.specs.release(e.bits) {
		freed += specBytes
	}
	counter := s.keyCounter(sl, e.policy())
	sl.remove(h, e)
	s.memory.adjust(-freed)
	counter.Add(-1)
}

// keyCounter returns the counter that includes a bucket of this slot: replicas, policy buckets or
// RL.ALLOW keys.
func (s *Store) keyCounter(sl *slot, policy bool) *atomic.Int64 {
	switch {
	case sl.replica:
		return &s.replicas
	case policy:
		return &s.policies
	}
	return &s.keys
}
