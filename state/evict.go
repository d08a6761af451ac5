package state

import (
	"bytes"
	"math"
	"math/bits"
	"sync/atomic"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// If a new bucket does not fit, the store takes a sample of buckets. It deletes the full ones, which
// changes no decision. If none is full, it evicts the eighth with the lowest cost: the used fraction of
// the capacity times the time until the bucket is full. So, unlike with LRU, a flood of new keys evicts
// its own keys and not those being limited. That holds within each rank; see rank.go.
//
// Both factors are needed. By time alone, an exhausted sliding log would be evicted before newer
// logs with one unit each, and any per-day bucket would outlast any per-minute bucket. By fraction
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

// protected reports whether e, which is strict, must not be evicted while it has used units.
func (s *Store) protected(e *entry, now int64) bool {
	needed := s.strictFilter.Load()
	return !e.kind().isKept() && (needed == nil || e.idle(now) <= strictGrace || (*needed)(bytes.Clone(e.key())))
}

// requester identifies the bucket that needs memory, so that eviction skips it.
type requester struct {
	slot *slot
	hash uint64
	rank rank
	cost int64 // its evictionCost after the charge, or 0 if unknown
}

func (s *Store) requesterOf(at *address, spec *limit.Spec) requester {
	return requester{slot: at.slot, hash: at.hash, rank: s.rankOf(at.kind, at.key, spec)}
}

// costAfter estimates the evictionCost of a bucket after the charge d.
func costAfter(spec *limit.Spec, d *limit.Decision) int64 {
	return costOfUse(spec, d.Remaining, min(max(d.ResetMS, 0), math.MaxInt64/1_000_000)*1e6)
}

// costOfUse returns the used fraction of the capacity times fullIn, and at least 1. The units of a quota's fixed window
// may be billed, so they cost as much on its last day as on its first.
func costOfUse(spec *limit.Spec, remaining, fullIn int64) int64 {
	capacity := max(spec.Capacity(), 1)
	if policy.KeepsPrevious(*spec) {
		fullIn = spec.Window
		capacity, remaining = spec.Limit, remaining-spec.Overage() // or else any fraction of a large overage would be 0
	}
	used := min(max(capacity-remaining, 0), capacity) // so Div64 cannot overflow
	high, low := bits.Mul64(uint64(used), uint64(fullIn))
	fraction, _ := bits.Div64(high, low, uint64(capacity))
	return max(int64(fraction), 1)
}

// costsMore reports whether cost exceeds other by more than a quarter.
func costsMore(cost, other int64) bool { return cost-cost/5 > other }

// evictionCost rates the loss from evicting e; see costOfUse. It is 0 if deleting e changes no decision. The replica
// of a short window costs 1, because its owner still has the bucket. A bucket that holds only its previous window
// costs as much as if those units were used in the current one.
func (s *Store) evictionCost(sl *slot, e *entry, now int64) int64 {
	b, spec := sl.bucket(e), s.specs.at(e.bits)
	fullIn := limit.FullIn(*spec, &b, now)
	if fullIn == 0 {
		if ended := s.ended(sl, e, now); ended != nil {
			b, spec = ended.Bucket, &ended.Spec
			fullIn = limit.FullIn(*spec, &b, now)
		} else if s.isRedundant(sl, e, now) {
			return 0
		}
	}
	switch when := kinds[e.kind()].evict; {
	case fullIn == 0, when == first, sl.replica && !e.kind().isQuota(s.specs.at(e.bits)):
		return 1
	case when == last, b.Paused(now):
		return 1<<62 | fullIn
	}
	return costOfUse(spec, limit.Remaining(*spec, &b, now), fullIn)
}

// evictable returns e's evictionCost and its rank, and whether e may be evicted at all. What changes no decision has
// the lowest rank.
func (s *Store) evictable(sl *slot, e *entry, now int64) (cost int64, r rank, ok bool) {
	if cost = s.evictionCost(sl, e, now); cost > 0 && e.policy() {
		r = s.rankOf(e.kind(), e.key(), s.specs.at(e.bits))
	}
	return cost, r, cost == 0 || sl.replica || !e.strict() || !s.protected(e, now) || s.isRedundant(sl, e, now)
}

// reserveOrEvict raises a reservation to need bytes, evicting buckets until they fit. If nothing more can be evicted,
// it releases the reservation and returns false. The caller must not hold a slot's lock.
func (s *Store) reserveOrEvict(need, reserved, now int64, req requester) bool {
	for possible := need <= s.memory.ceiling.Load() && !s.specs.nearlyFull(); possible; possible = s.evict(now, req) > 0 {
		if s.memory.reserve(need - reserved) {
			return true
		}
	}
	s.memory.adjust(-reserved)
	return false
}

// evictExcess evicts buckets while the limit is exceeded. That is needed after a change whose size was not known
// before. The caller must not hold a slot's lock.
func (s *Store) evictExcess(now int64, req requester) {
	for s.memory.excess() > 0 && s.evict(now, req) > 0 {
	}
}

// evict tries to delete buckets, and returns their number, which is 0 if it finds no candidate. The
// number includes candidates that another goroutine charged or deleted first. Old request IDs go before
// any bucket, and count as one.
func (s *Store) evict(now int64, req requester) int {
	if s.shedIDs(now) {
		return 1
	}
	if n := s.evictStrangers(now, req); n > 0 || s.lacksRecords() {
		return n
	}
	return s.evictCustomers(now, req)
}

// evictStrangers is evict for the lowest rank. Replicas go first, but that of a quota only before another quota that
// costs about as much or more.
func (s *Store) evictStrangers(now int64, req requester) int {
	left := s.searchAt.Load() - now
	paused := left > 0 && left <= searchBackoff
	if !paused && s.evictNeighbor(now, req) {
		return 1
	}
	own, replicas := s.newSample(ownStrangers, now, req), s.newSample(replicatedStrangers, now, req)
	if !paused {
		own.begin(firstSampleKeys, firstSampleKeys/sampleSlots)
	}
	if own.full == 0 && s.replicas.Load() > 0 {
		replicas.begin(maxEvicted, maxEvicted)
	}
	switch {
	case own.full+replicas.full > 0:
		return own.full + replicas.full
	case paused || replicas.candidates > 0 && replicas.best[0].cost == 1:
		return s.evictAll(replicas.cheapest(maxEvicted, 1), now)
	case replicas.candidates == 0 && own.candidates > 0 && costsMore(own.best[0].cost, req.cost):
		return s.evictAll(own.best[:1], now)
	}
	if own.extend(sampleKeys, sampleKeys/sampleSlots); own.full > 0 {
		return own.full
	}
	if own.candidates == 0 && own.examined >= maxExamined {
		s.searchAt.Store(now + searchBackoff)
	}
	if cheapest := &own.best[0]; replicas.candidates > 0 &&
		(own.candidates == 0 || cheapest.quota && !costsMore(replicas.best[0].cost, cheapest.cost)) {
		return s.evictAll(replicas.cheapest(maxEvicted, replicas.best[0].cost), now)
	}
	chosen := own.cheapest(own.candidates/evictOneIn, req.cost)
	if len(chosen) == maxEvicted {
		s.price.cost.Store(chosen[maxEvicted/2].cost)
		s.price.at.Store(now)
	}
	return s.evictAll(chosen, now)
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
	if cost, r, ok := s.evictable(sl, sl.at(c.item.number()), now); ok && cost <= c.cost && r <= c.rank {
		s.evictItem(sl, c.item, r)
	}
}

// evictItem deletes a bucket that is not full, and counts that. sl must be locked.
func (s *Store) evictItem(sl *slot, it item, r rank) {
	s.deleteAndRecord(sl, uint64(it), sl.at(it.number()), s.collect, mayOmit)
	s.compact(sl)
	s.countEviction(sl, r)
}

func (s *Store) countEviction(sl *slot, r rank) {
	if sl.replica {
		s.counters.evictedReplicas.Add(1)
		s.evictedSlots.add(sl.number)
		return
	}
	s.counters.evictedNotFull.Add(1)
	if r >= detailRank {
		s.counters.evictedCustomers.Add(1)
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
	s.shedder.count(-s.idBytesOf(sl, e))
	freed := sl.bytes(e) + s.specs.release(e.bits)
	endsKey := e.kind().ofKey()
	if e.bits&siblingFlag != 0 {
		endsKey = !sl.flagSiblings(h, e, 1)
	}
	s.countEntry(sl, endsKey, -1)
	if e.kind().isKept() {
		s.kept[sl.number].Add(-1)
	}
	sl.redirectTakes(e, nil)
	s.setBases(sl, e, nil)
	if sl.remove(h, e); sl.keys == 0 {
		s.pools[sl.level(strangerRank)].remove(sl.number)
	}
	s.memory.adjust(-freed)
}

// countEntry counts n new entries. Of the buckets of an RL.ALLOW key, one counts as the key, and the others as a policy's.
func (s *Store) countEntry(sl *slot, asKey bool, n int32) {
	if !asKey {
		sl.policies += n
	}
	s.keyCounter(sl, !asKey).Add(int64(n))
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
