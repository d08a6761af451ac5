package state

import (
	"sync/atomic"

	"github.com/rlserver/rlserver/limit"
)

// The keys of a flood mostly cost about the same, so that comparing hundreds of them gains nothing. For
// a moment after a search, a new key may therefore replace a neighbor in its slot's lookup cache that is
// nearly as cheap as the buckets that the search evicted. That neighbor can be preloaded, and its hole is
// filled at once.
const (
	maxNeighbors  = 4
	maxDistance   = 4 * lookupWays // cells
	priceLifetime = 10_000_000     // nanoseconds
)

// price is the result of the last search that chose a whole batch to evict.
type price struct {
	cost atomic.Int64 // the median evictionCost of the buckets that it chose
	at   atomic.Int64 // its time in Unix nanoseconds
}

// evictNeighbor evicts a cheap bucket next to the requester's, and reports whether it found one.
func (s *Store) evictNeighbor(now int64, req requester) bool {
	sl, age := req.slot, now-s.price.at.Load()
	if sl == nil || max(age, -age) > priceLifetime || s.hasStrangersReplicas() {
		return false
	}
	sl.mu.Lock()
	defer sl.mu.Unlock()
	var buf [maxNeighbors]lookupCell
	for _, cell := range sl.cache.neighbors(req.hash, buf[:0]) {
		if e := sl.at(cell.number()); s.isCheap(sl, e, now) {
			s.evictItem(sl, newItem(s.locateEntry(sl, e).hash, cell.number()), strangerRank)
			return true
		}
	}
	return false
}

// neighbors fills buf with the used cells that follow the place of hash h, without that of h's own entry.
func (c lookupCache) neighbors(h uint64, buf []lookupCell) []lookupCell {
	i := c.firstCell(h)
	for left := min(len(c), maxDistance); left > 0 && len(buf) < cap(buf); left-- {
		if c[i] != 0 && c[i].tag() != tagOf(h) {
			buf = append(buf, c[i])
		}
		if i++; i == len(c) {
			i = 0
		}
	}
	return buf
}

// isCheap reports whether e is a stranger's, costs at most a quarter more than the price, and is far from its limit.
func (s *Store) isCheap(sl *slot, e *entry, now int64) bool {
	cost, r, ok := s.evictable(sl, e, now)
	if !ok || cost == 0 || r != strangerRank || costsMore(cost, s.price.cost.Load()) { // a search deletes full buckets
		return false
	}
	b, spec := sl.bucket(e), *s.specs.at(e.bits)
	return 2*limit.Remaining(spec, &b, now) >= spec.Capacity()+spec.Overage()
}
