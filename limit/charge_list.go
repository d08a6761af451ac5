package limit

import "slices"

// Charge records units charged to a request in flight, which has an ID and has not ended. A request
// that raises its cost can have several charges.
type Charge struct {
	Units int64 // 0..MaxUnits
	After int64 // units charged between this entry and the next that no ID can return, 0..MaxAfter
}

// MaxAfter is the largest value of Charge.After. Larger values are not needed, because no bucket has
// more used units, even if both windows of a sliding-window are added up.
const MaxAfter = 2 * MaxUnits

func (c Charge) total() int64 { return c.Units + c.After }

// chargeList records the order of a bucket's charges, to calculate how many units a request returns
// when it lowers its cost. Buckets refill their oldest units first. So the part of a charge that has
// not been refilled is at most the used units minus the sum of all later charges. This rule needs no
// times, so it still holds after a restart or a change of the spec.
type chargeList struct {
	idTable[Charge]
	ids  int64    // the number of distinct IDs
	sums *[]int64 // the total units of each block of entries; built when first needed
}

// blockLen is the number of consecutive entries that share one cached total in chargeList.sums. With
// these totals, summing 100,000 entries takes under 1,000 steps.
const blockLen = 256

// set replaces the charge in entry i, and updates the cached total of its block.
func (l *chargeList) set(i int, c Charge) {
	c.After = min(c.After, MaxAfter)
	if l.sums != nil {
		(*l.sums)[i/blockLen] += c.total() - l.entries[i].Value.total()
	}
	l.entries[i].Value = c
}

// adjust adds units to Charge.Units and after to Charge.After of entry i. Both may be negative.
func (l *chargeList) adjust(i int, units, after int64) {
	c := l.entries[i].Value
	l.set(i, Charge{c.Units + units, c.After + after})
}

// push appends a charge. If the list is full, it first deletes the expired entries, which changes the
// positions of the others.
func (r *Reservations) push(spec *Spec, id uint64, at, units, now int64) {
	l := &r.inFlight
	if l.full() {
		l.compact(now-spec.idTTL(), true)
	}
	l.add(IDEntry[Charge]{ID: id, At: at})
	l.set(len(l.entries)-1, Charge{Units: units})
}

// addAnonymous records n charged units that belong to no request in flight, by adding them to the
// newest entry's After. They matter only to earlier charges, so an empty list ignores them.
func (l *chargeList) addAnonymous(n int64) {
	if len(l.entries) > 0 {
		l.adjust(len(l.entries)-1, 0, n)
	}
}

// removeAnonymous records a refund: it removes up to n units that belong to no request in flight,
// newest first. It stops at the units of an unexpired request, whose last call is after cutoff.
func (l *chargeList) removeAnonymous(n, cutoff int64) {
	for n > 0 {
		i := l.lastAbove(0)
		if i < 0 {
			return
		}
		e := &l.entries[i]
		if e.ID != 0 && e.At <= cutoff {
			l.forget(e.ID, true)
		}
		units := min(n, e.Value.After)
		if units == 0 {
			return
		}
		l.adjust(i, 0, -units)
		n -= units
	}
}

// forget marks the entries of id as deleted, if there are any. With keepUnits, their units still
// count in the list's sums, but no request can return them.
func (l *chargeList) forget(id uint64, keepUnits bool) {
	if l.ids == 0 {
		return
	}
	var buf [4]int
	found := l.find(id, buf[:0])
	for _, i := range found {
		var rest Charge
		if keepUnits {
			rest.After = l.entries[i].Value.total()
		}
		l.entries[i].ID = 0
		l.set(i, rest)
	}
	if len(found) > 0 {
		l.ids--
	}
}

// clearIfUnused empties the list if all entries are deleted and there are at most 8 (maxUnindexed).
// That saves a later call of compact.
func (l *chargeList) clearIfUnused() {
	hasUnits := func(e IDEntry[Charge]) bool { return e.Value.Units > 0 }
	if l.ids == 0 && len(l.entries) <= maxUnindexed && !slices.ContainsFunc(l.entries, hasUnits) {
		l.entries, l.index, l.sums = l.entries[:0], nil, nil
	}
}

// expire deletes the IDs whose last call was at or before cutoff. Their units stay charged.
func (l *chargeList) expire(cutoff int64) {
	for i := range l.entries {
		if e := &l.entries[i]; e.ID != 0 && e.At <= cutoff {
			l.forget(e.ID, true)
		}
	}
}

// compact frees the space of deleted entries, and of entries at or before cutoff.
func (l *chargeList) compact(cutoff int64, grow bool) {
	l.expire(cutoff)
	l.truncate(len(l.appendLive(l.entries[:0], cutoff)), grow)
	l.sums = nil
}

// appendLive appends the entries that are later than cutoff and not deleted to dst, which must be
// empty. It adds each skipped entry's units to the After of the previous kept entry, so that the
// units charged after each kept entry stay the same.
func (l *chargeList) appendLive(dst []IDEntry[Charge], cutoff int64) []IDEntry[Charge] {
	for _, e := range l.entries {
		if e.At > cutoff && (e.ID != 0 || e.Value.Units > 0) {
			dst = append(dst, e)
		} else if len(dst) > 0 {
			last := &dst[len(dst)-1].Value
			last.After = min(last.After+e.Value.total(), MaxAfter)
		}
	}
	return dst
}

// cost returns the units of the charges at the given positions.
func (l *chargeList) cost(positions []int) (units int64) {
	for _, i := range positions {
		units += l.entries[i].Value.Units
	}
	return units
}

// unitsFrom returns the total units of entry i and all later entries.
func (l *chargeList) unitsFrom(i int) (units int64) {
	end := min((i/blockLen+1)*blockLen, len(l.entries))
	for ; i < end; i++ {
		units += l.entries[i].Value.total()
	}
	if end < len(l.entries) {
		for _, sum := range l.blockSums()[end/blockLen:] {
			units = addSat(units, sum)
		}
	}
	return units
}

// lastAbove returns the position of the newest entry that, together with all later entries, has more
// than n units. It returns -1 if there is none.
func (l *chargeList) lastAbove(n int64) int {
	i := len(l.entries) - 1
	for i >= blockLen && l.blockSums()[i/blockLen] <= n {
		n -= l.blockSums()[i/blockLen]
		i -= i%blockLen + 1
	}
	for ; i >= 0; i-- {
		if n -= l.entries[i].Value.total(); n < 0 {
			break
		}
	}
	return i
}

func (l *chargeList) blockSums() []int64 {
	if l.sums == nil {
		l.sums = new(make([]int64, cap(l.entries)/blockLen+1))
		for i := range l.entries {
			(*l.sums)[i/blockLen] += l.entries[i].Value.total()
		}
	}
	return *l.sums
}
