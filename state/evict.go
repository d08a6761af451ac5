package state

import (
	"bytes"
	"math"
	"math/bits"
	"sync/atomic"

	"github.com/rlserver/rlserver/limit"
)

// If a new bucket does not fit, the store takes a sample of buckets. It deletes the full ones, which
// changes no decision. If none is full, it evicts the eighth with the lowest cost: the used share of
// the capacity times the time until the bucket is full. So, unlike with LRU, a flood of new keys evicts
// its own keys and not those being limited.
//
// Both factors are needed. By time alone, an exhausted sliding log would be evicted before newer
// logs with one unit each, and any per-day bucket would outlast any per-minute bucket. By share
// alone, a bucket that refills in a moment could outlast one that needs a day.
//
// A search evicts at most one bucket that costs clearly more than the new one. Its sample may have
// missed a flood in a few slots, which would take the room of a whole batch.

const (
	sampleKeys      = 256 // candidates that one search compares
	firstSampleKeys = 12  // candidates from other slots that suffice to evict a replica or a single bucket
	sampleSlots     = 4   // a slot provides at most one in this many candidates, so that none decides alone
	evictOneIn      = 8
	maxEvicted      = sampleKeys / evictOneIn

	// One search evicts no further bucket once one in this many bytes of the limit is free. That matters
	// for large buckets and small limits.
	enoughFree = 256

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
	if !e.strict() || e.isKept() {
		return false
	}
	needed := s.strictFilter.Load()
	return needed == nil || e.idle(now) <= strictGrace || (*needed)(bytes.Clone(e.key()))
}

// requester identifies the bucket that needs memory, so that eviction skips it.
type requester struct {
	slot *slot
	hash uint64
	cost int64 // its evictionCost after the charge, or 0 if unknown
}

// costAfter estimates the evictionCost of a bucket after the charge d.
func costAfter(d *limit.Decision) int64 {
	return usedShare(d.Remaining, max(d.Limit, 1), min(max(d.ResetMS, 0), math.MaxInt64/1_000_000)*1e6)
}

// usedShare returns the used share of the capacity times fullIn, and at least 1.
func usedShare(remaining, capacity, fullIn int64) int64 {
	used := min(max(capacity-remaining, 0), capacity) // so Div64 cannot overflow
	high, low := bits.Mul64(uint64(used), uint64(fullIn))
	share, _ := bits.Div64(high, low, uint64(capacity))
	return max(int64(share), 1)
}

// costsMore reports whether cost exceeds other by more than a quarter.
func costsMore(cost, other int64) bool { return cost-cost/5 > other }

// evictionCost rates the loss from evicting e: the used share of its capacity times the nanoseconds
// until it is full. The cost is 0 if deleting e changes no decision. A replica costs at most 1,
// because its owner still has the bucket, and so does a kept count. A penalty costs more than any other bucket.
// A previous window costs as much as if its units were used in the current one.
func (s *Store) evictionCost(sl *slot, e *entry, now int64) int64 {
	b, spec := sl.bucket(e), *s.specs.at(e.bits)
	fullIn := limit.FullIn(spec, &b, now)
	if fullIn == 0 {
		if ended := s.ended(sl, e, now); ended != nil {
			b, spec = ended.Bucket, ended.Spec
			fullIn = limit.FullIn(spec, &b, now)
		}
	}
	switch {
	case fullIn == 0 && s.isRedundant(sl, e, now):
		return 0
	case fullIn == 0 || sl.replica || e.isKept():
		return 1
	case e.isPenalty():
		return 1<<62 | fullIn
	}
	return usedShare(limit.Remaining(spec, &b, now), spec.Capacity(), fullIn)
}

// evictable returns e's evictionCost, and whether e may be evicted at all.
func (s *Store) evictable(sl *slot, e *entry, now int64) (cost int64, ok bool) {
	cost = s.evictionCost(sl, e, now)
	return cost, cost == 0 || sl.replica || !s.protected(e, now) || s.isRedundant(sl, e, now)
}

// reserveOrEvict reserves n bytes, evicting buckets until they fit. If nothing more can be evicted,
// it reserves nothing and returns false. The caller must not hold a slot's lock.
func (s *Store) reserveOrEvict(n, now int64, req requester) bool {
	for !s.memory.reserve(n) {
		if s.evict(now, req) == 0 {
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
	for n > 0 && s.memory.excess() > 0 && s.evict(now, req) > 0 {
	}
}

// evict tries to delete buckets, and returns their number, which is 0 if it finds no candidate. The
// number includes candidates that another goroutine charged or deleted first.
func (s *Store) evict(now int64, req requester) int {
	if left := s.searchAt.Load() - now; left > 0 && left <= searchBackoff {
		return s.evictReplicas(now)
	}
	if s.evictNeighbor(now, req) {
		return 1
	}
	p := sample{store: s, now: now, req: req, from: &s.filledOwn}
	// Always look for eviction candidates in the slot of the bucket that needs memory. Otherwise a
	// flood of keys with one hash tag, all in one of 16,384 slots, would rarely be sampled and would
	// evict all other keys.
	if req.slot != nil {
		p.addSlot(req.slot, maxEvicted+1)
	}
	if p.extend(p.candidates+firstSampleKeys, firstSampleKeys/sampleSlots); p.full > 0 {
		return p.full
	}
	if n := s.evictReplicas(now); n > 0 {
		return n
	}
	if p.candidates > 0 && costsMore(p.best[0].cost, req.cost) {
		return s.evictAll(p.best[:1], now)
	}
	if p.extend(sampleKeys, sampleKeys/sampleSlots); p.full > 0 {
		return p.full
	}
	if p.candidates == 0 && p.examined >= maxExamined {
		s.searchAt.Store(now + searchBackoff)
	}
	chosen := p.cheapest(p.candidates/evictOneIn, req.cost)
	if len(chosen) == maxEvicted {
		s.price.cost.Store(chosen[maxEvicted/2].cost)
		s.price.at.Store(now)
	}
	return s.evictAll(chosen, now)
}

// evictReplicas is evict for the buckets in replica slots.
func (s *Store) evictReplicas(now int64) int {
	if s.replicas.Load() == 0 {
		return 0
	}
	p := sample{store: s, now: now, from: &s.filledReplicas}
	if p.extend(maxEvicted, maxEvicted); p.full > 0 {
		return p.full
	}
	return s.evictAll(p.cheapest(maxEvicted, 1), now)
}

// evictAll evicts the candidates in order until enough memory is free, and returns how many it tried.
func (s *Store) evictAll(candidates []candidate, now int64) int {
	for i, c := range candidates {
		if s.evictCandidate(c, now); -s.memory.excess() >= s.memory.ceiling.Load()/enoughFree {
			return i + 1
		}
	}
	return len(candidates)
}

// evictCandidate evicts c, unless it was deleted or moved, or its eviction cost rose after it was
// sampled.
func (s *Store) evictCandidate(c candidate, now int64) {
	sl := &s.slots[c.slot]
	sl.mu.Lock()
	defer sl.mu.Unlock()
	if _, stored := sl.tree.Get(c.item); !stored {
		return
	}
	if cost, ok := s.evictable(sl, sl.at(c.item.number()), now); ok && cost <= c.cost {
		s.evictItem(sl, c.item)
	}
}

// evictItem deletes a bucket that is not full, and counts that. sl must be locked.
func (s *Store) evictItem(sl *slot, it item) {
	s.deleteAndRecord(sl, uint64(it), sl.at(it.number()), s.collect, mayOmit)
	s.compact(sl)
	if sl.replica {
		s.counters.evictedReplicas.Add(1)
		s.evictedSlots.add(sl.number)
	} else {
		s.counters.evictedNotFull.Add(1)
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
	if e.isKept() {
		s.kept[sl.number].Add(-1)
	}
	sl.redirectTakes(e, nil)
	s.setBases(sl, e, nil)
	if sl.remove(h, e); sl.keys == 0 {
		s.filledLike(sl).remove(sl.number)
	}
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
