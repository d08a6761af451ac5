package state

import (
	"sync/atomic"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// rank orders entries for eviction before their cost does. An entry is evicted only for one of at least its rank, and
// only if none of a lower rank is stored. A customer is a client with a record.
type rank uint8

const (
	strangerRank rank = iota // everything but the quotas of customers
	// detailRank is for a customer's quota with further PER values. Requests choose these, so such buckets can be many.
	detailRank
	customerRank
)

// level is twice a rank for replicas, and one more for the node's own slots. Lower levels are evicted first.
type level uint8

const (
	replicatedStrangers level = iota
	ownStrangers
	levels = 2 * (level(customerRank) + 1)
)

// level returns the level of the slot's entries of rank r. sl must be locked.
func (sl *slot) level(r rank) level {
	if sl.replica {
		return 2 * level(r)
	}
	return 2*level(r) + 1
}

// slotPool lists the slots that may have entries of one level, so that a search need not visit the others. Records
// come and go, so an entry's rank is not stored: a new entry puts its slot into the lowest pool, and searches move it up.
type slotPool struct {
	slotSet
	sampled atomic.Uint32 // the last slot that a sample has taken
}

// relist makes searches forget what they know of a slot, which must be locked.
func (s *Store) relist(sl *slot) {
	for at := range s.pools {
		s.pools[at].remove(sl.number)
	}
	if sl.keys > 0 {
		s.pools[sl.level(strangerRank)].add(sl.number)
	}
}

func (s *Store) hasStrangersReplicas() bool {
	return s.replicas.Load() > 0 && !s.pools[replicatedStrangers].isEmpty()
}

// lacksRecords reports whether the node is still starting, so that any client may turn out to have a record.
func (s *Store) lacksRecords() bool { return s.currentView.Load() != nil && s.seen.Load() == nil }

func (s *Store) ofCustomer(bucket []byte) bool {
	return s.lacksRecords() || s.view().OfCustomer(bucket)
}

// rankOf returns the rank of an entry. All kinds have that of the quota to which they belong.
func (s *Store) rankOf(k kind, key []byte, spec *limit.Spec) rank {
	if !k.isQuota(spec) {
		return strangerRank
	}
	switch bucket := k.bucketKey(key); {
	case bucket == nil || !s.ofCustomer(bucket):
		return strangerRank
	case policy.OnlyPerClient(bucket):
		return customerRank
	}
	return detailRank
}

// hasRoomFor reports whether r may take n more bytes, which are not worth an eviction unless they are a customer's.
func (s *Store) hasRoomFor(r *Record, n int64) bool {
	return s.memory.excess()+n <= 0 || s.rankOf(r.kind(), r.Key, &r.Spec) != strangerRank
}

// reserveFor reserves the memory for a record that arrives while memory is full, or else counts it as evicted. Until the
// node knows its customers, quotas may exceed the limit; the sweep then evicts those of strangers.
func (s *Store) reserveFor(at *address, r *Record, now int64) bool {
	req := s.requesterOf(at, &r.Spec)
	if req.rank != strangerRank && s.lacksRecords() {
		s.memory.adjust(r.mostBytes())
		return true
	}
	req.cost = costOfUse(&r.Spec, limit.Remaining(r.Spec, &r.Bucket, now), limit.FullIn(r.Spec, &r.Bucket, now))
	if s.reserveOrEvict(r.mostBytes(), 0, now, req) {
		return true
	}
	at.slot.mu.Lock()
	defer at.slot.mu.Unlock()
	s.countEviction(at.slot, req.rank)
	return false
}

// evictCustomers is evict for the higher ranks. It stops at a level with entries that must stay, because visitors
// could otherwise fill the memory with strict buckets, and so have customers evict each other.
func (s *Store) evictCustomers(now int64, req requester) int {
	highest := 2*level(req.rank) + 1
	if req.slot != nil {
		req.slot.mu.Lock()
		highest = req.slot.level(req.rank)
		req.slot.mu.Unlock()
	}
	for at := ownStrangers + 1; at <= highest && s.pools[at-1].isEmpty(); at++ {
		p := s.newSample(at, now, req)
		if p.begin(sampleKeys, sampleKeys/sampleSlots); p.full+p.candidates > 0 {
			return p.full + s.evictAll(p.cheapest(p.candidates/evictOneIn, p.best[0].cost), now)
		}
	}
	return 0
}
