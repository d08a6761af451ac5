package state

import (
	"bytes"
	"encoding/binary"

	"github.com/rlserver/rlserver/internal/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// While a quota is on a detour, the store goes on counting it the old way in a kept count, which decides
// nothing; see DESIGN.md. Like a penalty, it is stored as another policy bucket in the same slot. This file
// maintains kept counts, and undo.go brings them back. Unexported functions need the slot locked.

// The prefixes of the keys of kept counts. No policy's key begins with keptPrefix, because it is an overlong
// encoding of a name's length. Files contain them.
const (
	keptPrefix = "\x81\x00"
	keptUnits  = keptPrefix + "u"
	keptReset  = keptPrefix + "r" // has no units; says that the bucket to which a quota moved was reset
	keptClosed = keptPrefix + "c" // the closed window of a kept count
)

func (e *entry) isKept() bool  { return e.policy() && bytes.HasPrefix(e.key(), []byte(keptPrefix)) }
func (r *Record) isKept() bool { return r.Policy && bytes.HasPrefix(r.Key, []byte(keptPrefix)) }

func (s *Store) hasKept(slot uint16) bool { return s.kept[slot].Load() > 0 }

// locateKept returns the address of an entry of d. kind is one of the prefixes above.
func (s *Store) locateKept(sl *slot, kind string, d *policy.Detour) *address {
	from := wire.NewReader(d.From)
	name := from.Bytes()
	key := make([]byte, 0, len(kind)+2*binary.MaxVarintLen64+len(name)+len(d.To))
	key = binary.AppendUvarint(append(key, kind...), d.Edit)
	key = append(wire.AppendBytes(key, name), d.To...)
	return new(s.locatePolicy(sl.number, key))
}

// parseKept returns Edit and To of the detour in the key of a kept count.
func parseKept(key []byte) (edit uint64, bucket []byte) {
	r := wire.NewReader(key)
	r.Take(len(keptUnits))
	edit = r.Uvarint()
	r.Bytes()
	return edit, r.Rest()
}

// KeepCounts makes the store follow the detours in the policies that current returns; see policy.Detour.
// current runs in every decision of a policy, possibly with a slot locked. Also call TidyKept regularly.
func (s *Store) KeepCounts(current func() *policy.View) { s.currentView.Store(&current) }

// view returns the node's policies. To act on them, read them after locking the slot: with older ones, a
// count could be kept anew after its undo.
func (s *Store) view() *policy.View {
	if current := s.currentView.Load(); current != nil {
		return (*current)()
	}
	return &s.noPolicies
}

// detoursOf is View.Detours for any address.
func (s *Store) detoursOf(at *address, chargedLimit, now int64) []policy.Detour {
	if at.namespace == 0 {
		return nil
	}
	return s.view().Detours(at.key, chargedLimit, now)
}

// followDetours finds the detours of t's buckets, and brings back what has been undone. It returns the
// policies that it has used.
func (s *Store) followDetours(t *multiDecide) *policy.View {
	if t.parts[0].namespace == 0 {
		return &s.noPolicies
	}
	view := s.view()
	for i := range t.parts {
		if p := &t.parts[i]; view.MayDetour(p.key, p.now) {
			p.detours = view.Detours(p.key, p.spec.Limit, p.now)
			s.bringBack(p.slot, p.detours, p.now)
		}
	}
	return view
}

// useOwnWindows makes a charge follow the windows that its quota has in view, this node's policies. A sender
// that is ahead would convert the bucket before its count is kept, and one that lags would repeat the mistake.
func (s *Store) useOwnWindows(p *part, view *policy.View) {
	if !p.req.Charges() || p.entry != nil && limit.SameWindows(*s.specs.at(p.entry.bits), p.spec) {
		return
	}
	own, _, _ := view.Schedule(p.key)
	if !policy.IsQuota(own) || limit.SameWindows(own, p.spec) || own.Algorithm.Check(p.req) != nil {
		return
	}
	// A shared or granted bucket has a limit of its own.
	if own.Algorithm == limit.FixedWindow && own.Window == p.spec.Window {
		own.Limit, own.Burst = p.spec.Limit, p.spec.Limit
	} else if p.entry != nil && limit.SameWindows(own, *s.specs.at(p.entry.bits)) {
		own = *s.specs.at(p.entry.bits)
	}
	p.spec = own
}

// keepCharge must precede the charge of p's bucket, for which a peek has returned d.
func (s *Store) keepCharge(p *part, d *limit.Decision) {
	units := p.req.Cost
	if p.req.AtMost {
		units = d.Allowed
	}
	if p.idState == limit.IDInFlight {
		units -= limit.Reserved(*s.specs.at(p.entry.bits), new(p.slot.bucket(p.entry)), p.now, p.req.ID)
	}
	s.keepUnits(p.slot, p.detours, units, p.now)
}

// keepUnits repeats a charge in the kept counts of a bucket's detours, or a refund if units is negative.
// It must precede the change of the bucket, from which it may start a kept count.
func (s *Store) keepUnits(sl *slot, detours []policy.Detour, units, now int64) {
	for i := range detours {
		d := &detours[i]
		if !d.Counts || d.UndoneBy != 0 && !s.hasKept(sl.number) {
			continue
		}
		at := s.locateKept(sl, keptUnits, d)
		e := sl.find(at)
		if e == nil && d.UndoneBy == 0 {
			e = s.startKept(at, d, now)
		}
		if e != nil && units != 0 {
			s.count(sl, e, units, now)
		}
	}
}

// keepRefund must precede a refund of units to a bucket. Its kept counts may have them even if it is full.
func (s *Store) keepRefund(at *address, units, now int64) {
	lastLimit := int64(0)
	if e := at.slot.find(at); e != nil {
		lastLimit = s.specs.at(e.bits).Limit
	}
	s.keepUnits(at.slot, s.detoursOf(at, lastLimit, now), -units, now)
}

// keepReset must accompany the reset of a bucket, so that no undo brings its units back. It reports
// whether a kept count had any.
func (s *Store) keepReset(at *address, now int64) (used bool) {
	for _, d := range s.detoursOf(at, 0, now) {
		kept := s.locateKept(at.slot, keptUnits, &d)
		s.keepPrevious(kept, now)
		r, found := s.takeKept(kept)
		used = used || found && limit.Used(r.Spec, &r.Bucket, now) > 0
		if d.UndoneBy == 0 && !bytes.Equal(d.From, at.key) {
			s.put(s.locateKept(at.slot, keptReset, &d), &Record{Spec: d.Spec}, now)
			e := at.slot.find(new(s.locatePolicy(at.slot.number, d.From)))
			used = used || e != nil && s.fullIn(at.slot, e, now) > 0
		}
	}
	return used
}

// startKept stores the kept count of d at the given address. It evicts nothing, and returns nil instead.
func (s *Store) startKept(at *address, d *policy.Detour, now int64) *entry {
	r := Record{Spec: d.Spec}
	if !d.Moves() {
		r = s.beforeDetour(at.slot, d, now)
	}
	r.Key = at.key
	if s.memory.excess()+r.mostBytes() > 0 {
		return nil
	}
	s.keepClosed(at, d, now)
	return s.put(at, &r, now)
}

// beforeDetour returns a copy of d's bucket, in the windows that it had before d, and without request IDs.
func (s *Store) beforeDetour(sl *slot, d *policy.Detour, now int64) Record {
	like := Record{Spec: d.Spec, Strict: s.view().Strict(d.From)}
	r := s.recordAt(new(s.locatePolicy(sl.number, d.From)), &like, now)
	r.Bucket.Reservations = nil
	current, _, _ := s.view().Schedule(d.From)
	switch {
	case limit.SameWindows(r.Spec, d.Spec):
		return r
	case limit.Reschedules(r.Spec, d.Spec) && !limit.SameWindows(r.Spec, current) &&
		d.Since > limit.WindowStart(r.Spec, r.Bucket): // idle since an earlier change of its anchor
		like.Bucket = limit.Rescheduled(r.Spec, d.Spec, r.Bucket, d.Since)
	default:
		limit.Count(d.Spec, &like.Bucket, now, limit.Used(r.Spec, &r.Bucket, now))
	}
	return like
}

// takeKept deletes an entry, and returns what it had.
func (s *Store) takeKept(at *address) (r Record, found bool) {
	e := at.slot.find(at)
	if e == nil {
		return r, false
	}
	r = Record{Strict: e.strict(), Spec: *s.specs.at(e.bits), Bucket: at.slot.bucket(e), Bases: s.basesOf(at.slot, e)}
	r.Bucket.Reservations = nil // Merge may have copied some
	s.deleteAndRecord(at.slot, at.hash, e, s.collect, mustRecord)
	return r, true
}

// count applies limit.Count to e.
func (s *Store) count(sl *slot, e *entry, units, now int64) {
	s.putClosed(sl, s.ended(sl, e, now), now)
	before, b := sl.bytes(e), sl.bucket(e)
	s.keepBase(sl, e, &b, now)
	limit.Count(*s.specs.at(e.bits), &b, now, units)
	sl.putCharged(e, &b, now, limit.FullIn(*s.specs.at(e.bits), &b, now))
	s.markDirty(sl, e, s.collect)
	s.memory.adjust(sl.bytes(e) - before)
}

// put stores r at an address, as charged at now, even if memory is full. Unlike installLocked, it lets the
// charges of the slot's other buckets be given back. It returns nil if the spec table is full.
func (s *Store) put(at *address, r *Record, now int64) *entry {
	id, added, ok := s.specs.acquire(r.Spec)
	if !ok {
		return nil
	}
	if added {
		s.memory.adjust(specBytes)
	}
	if old := at.slot.find(at); old != nil {
		at.slot.clean(old, anyCollector) // the new entry replaces it in files and replicas
		s.deleteEntry(at.slot, at.hash, old)
	}
	e := s.insertEntry(&decideArgs{address: *at, now: now, strict: r.Strict}, id, &r.Bucket, s.collect)
	s.memory.adjust(at.slot.bytes(e))
	s.setBases(at.slot, e, r.Bases)
	return e
}
