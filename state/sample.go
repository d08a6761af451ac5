package state

import "github.com/rlserver/rlserver/policy"

// sample is one search for buckets to evict. It deletes the full buckets that it examines, and keeps
// the cheapest of the others.
type sample struct {
	store *Store
	now   int64
	req   requester
	rank  rank // entries of a higher one are no candidates
	from  *slotPool

	passed     uint32 // slots that extend has visited or found outside the pool
	last       uint32 // the last that it has visited
	examined   int    // entries of that rank
	full       int    // entries that were deleted
	candidates int    // entries that may be evicted

	best [maxEvicted]candidate // the cheapest candidates, in ascending order
}

func (ev *Evictor) newSample(at level, now int64, req requester) *sample {
	return &sample{store: ev.store, now: now, req: req, rank: rank(at / 2), from: &ev.pools[at]}
}

// begin adds about n candidates from other slots than the requester's, which is always searched. Otherwise a flood of
// keys with one hash tag, all in one of 16,384 slots, would rarely be sampled and would evict all other keys.
func (p *sample) begin(n, perSlot int) {
	if sl := p.req.slot; sl != nil && p.from.has(sl.number) {
		p.addSlot(sl, maxEvicted+1)
	}
	p.extend(p.candidates+n, perSlot)
}

// candidate is an entry that may be evicted, as it was when it was sampled.
type candidate struct {
	item  item
	cost  int64  // its evictionCost
	idle  uint32 // steps since its last charge
	slot  uint16
	rank  rank
	quota bool // it belongs to a quota
}

// before reports whether c should be evicted before other.
func (c *candidate) before(other *candidate) bool {
	return c.cost < other.cost || c.cost == other.cost && c.idle > other.idle
}

// cheapest returns up to n candidates that are about as cheap as cost, and the cheapest in any case.
func (p *sample) cheapest(n int, cost int64) []candidate {
	n = min(max(n, 1), p.candidates, len(p.best))
	for n > 1 && costsMore(p.best[n-1].cost, cost) {
		n--
	}
	return p.best[:n]
}

// extend adds perSlot candidates from each slot, until the sample has n or has deleted a bucket. Searches
// take the slots round robin, so that each slot soon fills its holes again.
func (p *sample) extend(n, perSlot int) {
	for p.candidates < n && p.full == 0 && p.examined < maxExamined {
		// Skip the slots that concurrent searches have taken, unless they may have the only candidates.
		if p.passed == 0 || p.candidates > 0 {
			p.last = p.from.sampled.Load()
		}
		next, ok := p.from.after(p.last)
		p.passed += (next-p.last-1)%Slots + 1
		if !ok || p.passed > Slots {
			return
		}
		p.from.sampled.CompareAndSwap(p.last, next)
		p.last = next
		if sl := &p.store.slots[next]; sl != p.req.slot {
			p.addSlot(sl, perSlot)
		}
	}
}

// addSlot adds up to n candidates of a slot, from a random position. If all of its entries have a higher rank than
// the sample, it moves the slot to the pool of the lowest. Of a very large slot, maxExamined entries count as all.
func (p *sample) addSlot(sl *slot, n int) {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	var buf [sampleKeys / sampleSlots]item
	enough, lowest, pos := p.candidates+n, customerRank+1, p.store.rand()>>posShift
	if int(sl.keys) <= n {
		pos = 0 // all are taken, and this saves a second search of the tree
	}
	if sl.policies > 0 {
		n = len(buf) // some may be strict, or of customers
	}
	for left := min(int(sl.keys), maxExamined); left > 0 && lowest > p.rank; left -= n {
		n = min(n, left)
		items, next, _ := sl.items(pos, n, buf[:0])
		if len(items) < n {
			items, next, _ = sl.items(0, n, items)
		}
		for _, it := range items {
			if lowest = min(lowest, p.examine(sl, it)); p.candidates == enough {
				break
			}
		}
		pos = next
	}
	if lowest > p.rank {
		p.from.remove(sl.number)
		if sl.keys > 0 {
			p.store.Evictor.pools[sl.level(lowest)].add(sl.number)
		}
	}
	if p.full > 0 {
		p.store.compact(sl)
	}
}

// examine deletes an entry if it is full, or else adds it if it is a candidate. It returns the entry's rank.
func (p *sample) examine(sl *slot, it item) rank {
	s, e := p.store, sl.at(it.number())
	cost, r, ok := s.Evictor.evictable(sl, e, p.now)
	switch {
	case r > p.rank, sl == p.req.slot && it.pos() == p.req.hash>>posShift:
		return r
	case cost == 0:
		s.deleteEntry(sl, uint64(it), e)
		s.Evictor.evictedFull.Add(1)
		p.full++
	case ok && p.candidates >= len(p.best) && cost > p.best[len(p.best)-1].cost: // saves describing it
		p.candidates++
	case ok:
		quota := s.specs.at(e.bits).Window >= policy.QuotaWindow
		p.add(&candidate{item: it, cost: cost, idle: steps(e.idle(p.now)), slot: sl.number, rank: r, quota: quota})
	}
	p.examined++
	return r
}

// add counts c, and keeps it if it is among the cheapest.
func (p *sample) add(c *candidate) {
	i := min(p.candidates, len(p.best)-1)
	if p.candidates++; p.candidates > len(p.best) && !c.before(&p.best[i]) {
		return
	}
	for ; i > 0 && c.before(&p.best[i-1]); i-- {
		p.best[i] = p.best[i-1]
	}
	p.best[i] = *c
}
