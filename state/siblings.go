package state

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state/account"
)

// An RL.ALLOW key has a bucket for each clearly different limit; see limit.Nearest. These siblings are entries of
// the kinds in keyKinds, and all have the key's hash. Any of them may be missing. The functions need the slot locked.

// keyKinds are the places of a key's buckets. A new bucket takes the first that is free.
var keyKinds = [limit.MaxBuckets]kind{keyKind, secondKind, thirdKind, fourthKind, fifthKind, sixthKind, seventhKind, eighthKind}

// errTooManyLimits refuses a call that cannot be denied, if its limit gets no bucket.
var errTooManyLimits = &limit.ArgError{
	Arg: "limit", Msg: fmt.Sprintf("gets no bucket, because the key has %d other limits in use: give it another key", limit.MaxBuckets),
}

// siblings are the buckets of one key.
type siblings []*entry

// siblings appends the buckets of the key with hash h to buf, in the order of keyKinds.
func (sl *slot) siblings(h uint64, key []byte, buf siblings) siblings {
	first := newItem(h, 0)
	sl.tree.Ascend(first, func(it item, _ struct{}) bool {
		if it.pos() != first.pos() {
			return false
		}
		if e := sl.at(it.number()); e.kind().ofKey() && bytes.Equal(e.kind().trim(e.key()), key) {
			buf = append(buf, e)
		}
		return true
	})
	slices.SortFunc(buf, func(a, b *entry) int { return cmp.Compare(a.kind(), b.kind()) })
	return buf
}

// siblings returns all buckets of the key to which the address belongs.
func (at *address) siblings(buf siblings) siblings {
	return at.slot.siblings(at.hash, at.kind.trim(at.key), buf)
}

// mayHaveSiblings reports whether the key may have another bucket than e, which is the result of find.
func (at *address) mayHaveSiblings(e *entry) bool {
	if e == nil {
		return at.crowded
	}
	return e.bits&siblingFlag != 0
}

// flagSiblings updates siblingFlag in the buckets of e's key, and reports whether there are others than e. leaving is
// 1 if e is about to be deleted, and otherwise 0.
func (sl *slot) flagSiblings(h uint64, e *entry, leaving int) bool {
	all := sl.siblings(h, e.kind().trim(e.key()), make(siblings, 0, limit.MaxBuckets))
	for _, sibling := range all {
		sibling.bits &^= siblingFlag
		if len(all)-leaving > 1 {
			sibling.bits |= siblingFlag
		}
	}
	return len(all) > 1
}

// nearest returns the bucket that a request under spec uses, or nil if it needs a new one. A bucket that a sweep could delete
// does not count towards limit.MaxBuckets.
func (s *Store) nearest(sl *slot, all siblings, spec *limit.Spec, now int64) *entry {
	entries, specs := make(siblings, 0, limit.MaxBuckets), make([]limit.Spec, 0, limit.MaxBuckets)
	for _, e := range all {
		if stored := s.specs.at(e.bits); stored.Near(*spec) || !s.isRedundant(sl, e, now) {
			entries, specs = append(entries, e), append(specs, *stored)
		}
	}
	if i := limit.Nearest(specs, *spec); i >= 0 {
		return entries[i]
	}
	return nil
}

// nearestForRefund returns the bucket that gets a refund under spec, or nil.
func (s *Store) nearestForRefund(all siblings, spec *limit.Spec) *entry {
	specs := make([]limit.Spec, 0, limit.MaxBuckets)
	for _, e := range all {
		specs = append(specs, *s.specs.at(e.bits))
	}
	if i := limit.NearestForRefund(specs, *spec); i >= 0 {
		return all[i]
	}
	return nil
}

// freeKind returns the place for a bucket for which nearest has returned nil, or false if all are in use.
// The place may hold a redundant entry.
func (s *Store) freeKind(sl *slot, all siblings, now int64) (kind, bool) {
	for i, k := range keyKinds {
		if i == len(all) || all[i].kind() != k {
			return k, true
		}
	}
	for _, e := range all {
		if s.isRedundant(sl, e, now) {
			return e.kind(), true
		}
	}
	return keyKind, false
}

// placeFreeIn returns the nanoseconds until the first of a key's buckets is full. Request IDs can keep it for longer.
func (s *Store) placeFreeIn(sl *slot, all siblings, now int64) int64 {
	const shortestWait = 100e6
	wait := int64(limit.MaxWindow)
	for _, e := range all {
		wait = min(wait, s.specs.fullIn(sl, e, now))
	}
	return max(wait, shortestWait)
}

// sibling returns the address of the bucket of kind k of the same key.
func (at *address) sibling(k kind) address {
	key := at.kind.trim(at.key)
	if k != keyKind {
		key = slices.Concat([]byte(kinds[k].prefix), key)
	}
	return address{slot: at.slot, hash: at.hash, key: key, kind: k}
}

// locateLimit returns the address of the bucket with which a record of a key is combined, or false if its limit gets none.
// The record's own place means nothing here, because its copy of the key may have got its buckets in another order.
func (s *Store) locateLimit(at *address, spec *limit.Spec, now int64) (address, bool) {
	if !at.kind.ofKey() {
		return *at, true
	}
	all := at.siblings(nil)
	if e := s.nearest(at.slot, all, spec, now); e != nil {
		return at.sibling(e.kind()), true
	}
	k, ok := s.freeKind(at.slot, all, now)
	return at.sibling(k), ok
}

// choose returns the bucket among all that c uses, or nil after it has given c the address and the beginning of a new one.
// It returns false if the key has no place for that.
//
// With store, a new bucket that begins with used units is stored at once, beyond the memory limit.
// So it refills by itself even if its first request is denied, and a busy sibling cannot keep it empty.
func (s *Store) choose(c *change, all siblings, store bool) (*entry, bool) {
	sl := c.slot
	c.inherited = nil
	if e := s.nearest(sl, all, &c.spec, c.now); e != nil {
		return e, true
	}
	k, ok := s.freeKind(sl, all, c.now)
	if !ok {
		return nil, false
	}
	c.address, c.inherited = c.sibling(k), new(limit.Bucket)
	for _, e := range all {
		limit.Inherit(c.spec, c.inherited, *s.specs.at(e.bits), new(sl.bucket(e)), c.now)
	}
	if !store {
		return nil, true
	}
	s.Accounts.remove(&c.address)
	if limit.FullIn(c.spec, c.inherited, c.now) > 0 && !s.specs.nearlyFull() {
		s.Accounts.write(&c.address, &account.Count{Spec: c.spec, Bucket: *c.inherited, Written: c.now, Arrived: true})
	}
	return sl.find(&c.address), true
}

// findOfKey sets the entry of p, a request for a key, and the pause of the key's other buckets. A limit that gets no
// bucket counts as paused until a place is free. That would not stop an END, which is refused instead.
func (s *Store) findOfKey(t *multiDecide, p *part) error {
	all := p.siblings(make(siblings, 0, limit.MaxBuckets))
	if p.entry = s.reservedIn(p, all); p.entry != nil {
		p.spec = *s.specs.at(p.entry.bits)
		return nil
	}
	e, ok := s.choose(&p.change, all, p.req.Charges())
	p.entry, p.pausedUntil = e, p.pauseBeside(e)
	t.stored = t.stored || p.inherited != nil
	switch {
	case ok:
	case p.req.End:
		return errTooManyLimits
	default:
		p.pausedUntil = max(p.pausedUntil, p.now+s.placeFreeIn(p.slot, all, p.now))
	}
	return nil
}

// pauseBeside returns the end of the last pause of the key's buckets other than own, or 0.
func (at *address) pauseBeside(own *entry) (end int64) {
	for _, e := range at.siblings(make(siblings, 0, limit.MaxBuckets)) {
		if e != own {
			end = max(end, at.slot.bucket(e).Pause.End)
		}
	}
	return end
}

// reservedIn returns the bucket in which p ends a request, if the limit has changed too much since its reservation.
func (s *Store) reservedIn(p *part, all siblings) *entry {
	if !p.req.End {
		return nil
	}
	stateIn := func(e *entry) limit.IDState {
		return limit.StateOf(*s.specs.at(e.bits), p.spec, new(p.slot.bucket(e)), p.now, p.req.ID)
	}
	if own := s.nearest(p.slot, all, &p.spec, p.now); own != nil && stateIn(own) != limit.IDUnknown {
		return nil
	}
	for _, e := range all {
		stored := *s.specs.at(e.bits)
		if limit.SameWindows(stored, p.spec) && !stored.Near(p.spec) && stateIn(e) == limit.IDInFlight {
			return e
		}
	}
	return nil
}

// applyPause corrects d, the result of a peek at p's bucket, while another bucket of the key is paused.
func (s *Store) applyPause(p *part, d *limit.Decision) {
	switch {
	case p.req.End || p.idState != limit.IDUnknown: // the request was allowed earlier, and may finish
	case p.req.Cost == 0 && p.req.ID == 0:
		d.Remaining = 0
	default:
		s.withhold(p, d, p.pausedUntil-p.now)
	}
}

// ageSiblings precedes a charge of c's bucket, whose entry may be nil. It makes the key's other charges older,
// in their order, because the requests of a batch have the same time.
func (c *change) ageSiblings(charged *entry) {
	const precision = 16 // of entry.charged
	all, later := c.siblings(make(siblings, 0, limit.MaxBuckets)), c.now
	slices.SortStableFunc(all, func(a, b *entry) int { return cmp.Compare(b.charged(c.now), a.charged(c.now)) })
	for _, e := range all {
		if e != charged {
			later = min(e.charged(c.now), later-precision)
			e.setCharged(later)
		}
	}
}

// buckets appends to buf the entry of a policy's bucket, or those of a key, beginning with the one that was charged last.
// Those that this node has not charged since their arrival follow the others.
func (at *address) buckets(now int64, buf siblings) siblings {
	switch e := at.slot.find(at); {
	case at.kind == keyKind && at.mayHaveSiblings(e):
		buf = at.siblings(buf)
	case e != nil:
		buf = append(buf, e)
	}
	slices.SortStableFunc(buf, func(a, b *entry) int {
		return cmp.Or(cmp.Compare(a.bits&installedFlag, b.bits&installedFlag), cmp.Compare(b.charged(now), a.charged(now)))
	})
	return buf
}
