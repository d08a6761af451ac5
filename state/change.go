package state

import (
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// Every change of a bucket's units goes through apply. Install does not, because it only copies a change that
// another store has made. The functions in this file need the slot locked.

// change describes one change of a bucket.
type change struct {
	address
	now int64

	// The bucket has these afterwards.
	spec   limit.Spec
	strict bool
	bucket limit.Bucket // apply loads it, and calls modify on it

	adjusts bool  // it is no decision, so the time of the last charge stays
	fullIn  int64 // modify may set a lower bound of the nanoseconds until the bucket is full, which saves sweeps

	detours []policy.Detour // their kept counts are charged with units, or refunded if that is negative
	units   int64
}

// adjustment returns a change of the bucket at an address that keeps its spec. e is its entry, or nil.
func (s *Store) adjustment(at *address, e *entry, now int64) change {
	c := change{address: *at, now: now, adjusts: true}
	if e != nil {
		c.spec, c.strict = *s.specs.at(e.bits), e.strict()
	}
	return c
}

// apply calls modify to change c.bucket, and stores the result if modify returns true. e is the bucket's entry, or nil.
// First it keeps what the change would erase: in kept counts, in a base and in a closed window.
//
// It ignores the memory limit. The caller must add grown, the bytes of the entry and its spec, to the memory account.
func (s *Store) apply(c *change, e *entry, modify func() bool) (grown int64) {
	sl := c.slot
	if c.detours != nil {
		s.countInKept(sl, c.detours, c.units, c.now)
	}
	if e == nil {
		if c.bucket = c.initialBucket(); modify() {
			e, grown = s.insertEntry(c, s.collect)
		}
		if e != nil && s.gapsOf(sl) != nil {
			s.keepBase(sl, e, &limit.Bucket{}, c.now)
		}
		return grown
	}
	sl.load(e, &c.bucket)
	before := stateBytes(&c.bucket)
	if s.gapsOf(sl) != nil { // before modify, which changes a sliding log in place
		s.keepBase(sl, e, &c.bucket, c.now)
	}
	if !modify() {
		return 0
	}
	stored := s.specs.at(e.bits)
	mayHaveEnded := policy.KeepsPrevious(*stored) && (c.now-e.a >= stored.Window || stored.Calendar != c.spec.Calendar)
	if mayHaveEnded && e.b&countMask == 0 { // a copy that has not seen it empty would close it; see keepBeforeInstall
		s.recordDeletion(sl, e, sl.dirtyFor(e), mustRecord)
	}
	if c.adjusts {
		s.putClosed(sl, s.ended(sl, e, c.now), c.now)
	} else if mayHaveEnded {
		s.putClosed(sl, s.endedUnder(sl, e, &c.spec, c.now), c.now)
	}
	if *stored != c.spec {
		s.counters.conversions.Add(1)
		if !limit.SameWindows(*stored, c.spec) || stored.Algorithm <= limit.LeakyBucket {
			sl.revokeTakes(e, 0) // the new spec may refill their units
		}
		grown = s.setSpec(e, &c.spec)
	}
	if c.adjusts {
		sl.put(e, &c.bucket)
		sl.sweepSoon()
	} else {
		sl.putCharged(e, &c.bucket, c.now, c.fullIn)
		e.bits &^= installedFlag
	}
	e.setStrict(c.strict)
	s.markDirty(sl, e, s.collect)
	return grown + stateBytes(&c.bucket) - before
}

// initialBucket returns the bucket for a key without an entry. It is full, except that a strict
// bucket (of a policy with ONLOSS empty) counts as emptied at the slot's last data loss.
func (c *change) initialBucket() limit.Bucket {
	if c.strict && c.slot.lossAt != 0 {
		return limit.Spent(c.spec, c.slot.lossAt)
	}
	return limit.Bucket{}
}

// startsSpent reports whether a strict bucket with spec would lack units if it had no entry.
func (sl *slot) startsSpent(spec *limit.Spec, now int64) bool {
	return sl.lossAt != 0 && limit.FullIn(*spec, new(limit.Spent(*spec, sl.lossAt)), now) > 0
}

// insertEntry creates the entry for c's bucket, and marks it as changed for the given collectors (journal,
// replica). It returns nil if the spec table is full. The caller must add bytes to the memory account.
func (s *Store) insertEntry(c *change, collectors Collector) (e *entry, bytes int64) {
	id, bytes, ok := s.specs.acquire(c.spec)
	if !ok {
		return nil, 0
	}
	sl := c.slot
	e = sl.insert(&c.address)
	e.bits = id | uint32(c.kind)<<kindShift
	e.setStrict(c.strict)
	sl.putCharged(e, &c.bucket, c.now, c.fullIn)
	s.markDirty(sl, e, collectors)
	s.keyCounter(sl, c.kind != keyKind).Add(1)
	if c.kind.isKept() {
		s.kept[sl.number].Add(1)
	}
	if pool := &s.pools[sl.level(strangerRank)]; !pool.has(sl.number) {
		pool.add(sl.number)
	}
	return e, bytes + newBytes(len(c.key), &c.bucket)
}

// setSpec gives e another spec, unless the spec table is full. The caller must add grown to the memory account.
func (s *Store) setSpec(e *entry, spec *limit.Spec) (grown int64) {
	id, grown, ok := s.specs.acquire(*spec)
	if ok {
		grown -= s.specs.release(e.bits)
		e.bits = e.bits&^(maxSpecs-1) | id
	}
	return grown
}

// put replaces the bucket at an address and its bases with those of r, as if r had just arrived.
func (s *Store) put(at *address, r *Record, now int64) {
	sl := at.slot
	c := change{address: *at, now: now, spec: r.Spec, strict: r.Strict, adjusts: true}
	s.memory.adjust(s.apply(&c, sl.find(at), func() bool {
		c.bucket = r.Bucket
		return true
	}))
	if e := sl.find(at); e != nil {
		e.setCharged(now)
		e.bits |= installedFlag
		s.setBases(sl, e, r.Bases)
		sl.revokeTakes(e, 0)
	}
}

// count applies limit.Count to the bucket at an address, if it has an entry.
func (s *Store) count(at *address, units, now int64) {
	if e := at.slot.find(at); e != nil {
		c := s.adjustment(at, e, now)
		s.memory.adjust(s.apply(&c, e, func() bool {
			limit.Count(c.spec, &c.bucket, now, units)
			return true
		}))
		e.setCharged(now)
	}
}

// fill makes c's bucket full, and reports whether it was not. It deletes the entry, unless a missing bucket would
// count as emptied by a data loss. The previous window stays.
func (s *Store) fill(c change) (used bool) {
	e, spent := c.slot.find(&c.address), c.strict && c.slot.startsSpent(&c.spec, c.now)
	used = e == nil && spent || s.fullIn(c.slot, e, c.now) > 0
	if spent {
		s.put(&c.address, &Record{Spec: c.spec, Strict: true}, c.now)
	} else {
		s.retire(&c.address, c.now)
		s.take(&c.address)
	}
	return used
}

// take deletes an entry, and returns what it had apart from request IDs. It keeps nothing of it elsewhere.
func (s *Store) take(at *address) (r Record, found bool) {
	e := at.slot.find(at)
	if e == nil {
		return r, false
	}
	r = s.recordOf(at.slot, e)
	r.Key, r.Bucket.Reservations = nil, nil
	s.deleteAndRecord(at.slot, at.hash, e, s.collect, mustRecord)
	return r, true
}
