package state

// sample is one search for buckets to evict. It deletes the full buckets that it examines, and keeps
// the cheapest of the others.
type sample struct {
	store *Store
	now   int64
	req   requester
	from  *filledSlots

	slots      int    // that extend has visited
	last       uint32 // the last of them
	examined   int    // entries
	full       int    // entries that were deleted
	candidates int    // entries that may be evicted

	best [maxEvicted]candidate // the cheapest candidates, in ascending order
}

// candidate is an entry that may be evicted, as it was when it was sampled.
type candidate struct {
	item item
	cost int64  // its evictionCost
	idle uint32 // steps since its last charge
	slot uint16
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
// take the slots round robin, so that each slot soon fills its gaps again.
func (p *sample) extend(n, perSlot int) {
	for all := p.from.len(); p.slots < all && p.candidates < n && p.full == 0 && p.examined < maxExamined; p.slots++ {
		// Skip the slots that concurrent searches have taken, unless they may have the only candidates.
		if p.slots == 0 || p.candidates > 0 {
			p.last = p.from.sampled.Load()
		}
		next, ok := p.from.after(p.last)
		if !ok {
			return
		}
		p.from.sampled.CompareAndSwap(p.last, next)
		p.last = next
		if sl := &p.store.slots[next]; sl != p.req.slot {
			p.addSlot(sl, perSlot)
		}
	}
}

// addSlot adds up to n candidates of a slot, from a random position.
func (p *sample) addSlot(sl *slot, n int) {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	if sl.keys == 0 {
		return
	}
	var buf [sampleKeys / sampleSlots]item
	enough := p.candidates + n
	if sl.policies > 0 {
		n = len(buf) // some may be strict
	}
	n = min(n, int(sl.keys))
	items, _, _ := sl.items(p.store.rand()>>posShift, n, buf[:0])
	if len(items) < n {
		items, _, _ = sl.items(0, n, items)
	}
	for _, it := range items {
		if p.candidates < enough && (sl != p.req.slot || it.pos() != p.req.hash>>posShift) {
			p.examine(sl, it)
		}
	}
	if p.full > 0 {
		p.store.compact(sl)
	}
}

func (p *sample) examine(sl *slot, it item) {
	s, e := p.store, sl.at(it.number())
	p.examined++
	switch cost, ok := s.evictable(sl, e, p.now); {
	case cost == 0:
		s.deleteEntry(sl, uint64(it), e)
		s.counters.evictedFull.Add(1)
		p.full++
	case ok:
		p.add(candidate{item: it, cost: cost, idle: steps(e.idle(p.now)), slot: sl.number})
	}
}

// add counts c, and keeps it if it is among the cheapest.
func (p *sample) add(c candidate) {
	i := min(p.candidates, len(p.best)-1)
	if p.candidates++; p.candidates > len(p.best) && !c.before(&p.best[i]) {
		return
	}
	for ; i > 0 && c.before(&p.best[i-1]); i-- {
		p.best[i] = p.best[i-1]
	}
	p.best[i] = c
}
