package state

import (
	"bytes"
	"encoding/binary"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// While a quota is on a detour, the store goes on counting it the old way in a kept count, which decides
// nothing; see DESIGN.md. This file maintains kept counts, and undo.go brings them back. Unexported functions need
// the slot locked.

func (s *Store) hasKept(slot uint16) bool { return s.kept[slot].Load() > 0 }

// locateKept returns the address of an entry of d.
func (s *Store) locateKept(sl *slot, k kind, d *policy.Detour) *address {
	name := new(wire.NewReader(d.From)).Bytes()
	key := make([]byte, 0, len(kinds[k].prefix)+2*binary.MaxVarintLen64+len(name)+len(d.To))
	key = binary.AppendUvarint(append(key, kinds[k].prefix...), d.Edit)
	key = append(wire.AppendBytes(key, name), d.To...)
	return new(s.locatePolicy(sl.number, key))
}

// isKeptOf reports whether an address is that of an entry of d.
func (s *Store) isKeptOf(at *address, d *policy.Detour) bool {
	return at.kind.isKept() && bytes.Equal(at.key, s.locateKept(at.slot, at.kind, d).key)
}

// parseKept returns Edit and To of the detour in the key of a kept count.
func parseKept(key []byte) (changeID uint64, bucket []byte) {
	r := wire.NewReader(key)
	r.Take(len(kinds[keptKind].prefix))
	changeID = r.Uvarint()
	r.Bytes()
	return changeID, r.Rest()
}

// KeepCounts makes the store follow the detours in the policies that current returns; see policy.Detour.
// current runs in every decision of a policy, possibly with a slot locked. Also call TidyKept and
// FollowSchedules regularly. The records in these policies say which clients are customers, who are evicted last.
func (s *Store) KeepCounts(current func() *policy.View) { s.currentView.Store(&current) }

// view returns the node's policies. To act on them, read them after locking the slot: with older ones, a
// count could be kept anew after its undo.
func (s *Store) view() *policy.View {
	if current := s.currentView.Load(); current != nil {
		return (*current)()
	}
	return &s.noPolicies
}

// detoursOf is View.Detours for the bucket to which an entry belongs.
func (s *Store) detoursOf(at *address, chargedLimit, now int64) []policy.Detour {
	bucket := at.kind.bucketKey(at.key)
	if bucket == nil {
		return nil
	}
	return s.view().Detours(bucket, chargedLimit, now)
}

// followDetours finds the detours of t's buckets, and brings back what has been undone. It returns the
// policies that it has used.
func (s *Store) followDetours(t *multiDecide) *policy.View {
	if t.parts[0].kind == keyKind {
		return &s.noPolicies
	}
	view := s.view()
	for i := range t.parts {
		p := &t.parts[i]
		if p.detours = view.Detours(p.key, p.spec.Limit, p.now); p.detours != nil {
			s.bringBack(p.slot, p.detours, p.now)
		}
	}
	return view
}

// useOwnWindows makes a charge follow the windows that its quota has in view, this node's policies. A sender
// that is ahead would convert the bucket before its count is kept, and one that lags would repeat the mistake,
// or charge a window that a new billing date has ended. e is the bucket's entry, or nil.
func (s *Store) useOwnWindows(q *decideArgs, e *entry, view *policy.View) {
	if !q.req.Charges() || (!q.foreign || q.detours == nil) && e != nil && limit.SameWindows(*s.specs.at(e.bits), q.spec) {
		return
	}
	own, _, ok := view.Schedule(q.key)
	if !ok || !policy.IsQuota(own) && q.detours == nil || limit.SameWindows(own, q.spec) || own.Algorithm.Check(q.req) != nil {
		return
	}
	// A shared or granted bucket has a limit of its own.
	if own.Algorithm == limit.FixedWindow && own.Window == q.spec.Window {
		own.Limit, own.Burst = q.spec.Limit, q.spec.Limit+q.spec.Overage()
	} else if e != nil && limit.SameWindows(own, *s.specs.at(e.bits)) {
		own = *s.specs.at(e.bits)
	}
	q.spec = own
}

// countInKept repeats a charge in the kept counts of a bucket's detours, or a refund if units is negative.
func (s *Store) countInKept(sl *slot, detours []policy.Detour, units, now int64) {
	for i := range detours {
		if kept := s.keptCount(sl, &detours[i], now); kept != nil && units != 0 {
			s.count(kept, units, now)
		}
	}
}

// keptCount returns the address of the kept count that repeats the changes of d's bucket, or nil. It starts a
// missing one from what the bucket has, so call it before the bucket changes.
func (s *Store) keptCount(sl *slot, d *policy.Detour, now int64) *address {
	if !d.Counts || d.UndoneBy != 0 && !s.hasKept(sl.number) {
		return nil
	}
	at := s.locateKept(sl, keptKind, d)
	if sl.find(at) != nil {
		return at
	}
	if d.UndoneBy != 0 {
		return nil
	}
	r := Record{Spec: d.Spec}
	if !d.Moves() {
		r = s.beforeDetour(sl, d, now)
	}
	if r.Key, r.Policy = at.key, true; !s.hasRoomFor(&r, r.mostBytes()) {
		return nil
	}
	s.keepClosed(at, d, now)
	s.put(at, &r, now)
	return at
}

// resetKept repeats the reset of a bucket for one of its detours, and reports whether that erases any units. The kept
// count stays, so that an undo still replaces a window that only the mistake has ended.
func (s *Store) resetKept(at *address, d *policy.Detour, now int64) (used bool) {
	sl := at.slot
	if !bytes.Equal(d.To, at.key) { // the quota has left this bucket
		return false
	}
	s.keptCount(sl, d, now)
	kept := s.locateKept(sl, keptKind, d)
	if e := sl.find(kept); e != nil {
		used = s.fullIn(sl, e, now) > 0
		s.put(kept, &Record{Spec: d.Spec, Strict: e.strict()}, now)
	}
	noted := s.locateKept(sl, keptResetKind, d)
	if d.UndoneBy != 0 || !d.Moves() || sl.find(noted) != nil {
		return used
	}
	s.put(noted, new(Record).withUnits(d.Spec, 1, now), now)
	return used || s.fullIn(sl, sl.find(new(s.locatePolicy(sl.number, d.From))), now) > 0
}

// beforeDetour returns a copy of d's bucket, in the windows that it had before d, and without request IDs.
func (s *Store) beforeDetour(sl *slot, d *policy.Detour, now int64) Record {
	r := s.recordAt(new(s.locatePolicy(sl.number, d.From)), &Record{Spec: d.Spec, Strict: s.view().Strict(d.From)}, now)
	r.Bucket.Reservations = nil
	before := s.asBefore(&r, d, now)
	if before == nil {
		return *r.withUnits(d.Spec, limit.Used(r.Spec, &r.Bucket, now), now)
	}
	if limit.Reschedules(r.Spec, d.Spec) {
		before.Spec, before.Bucket = d.Spec, limit.Rescheduled(r.Spec, d.Spec, r.Bucket, s.view().SinceBefore(d, now))
	}
	return *before
}

// asBefore returns r, a copy of d's bucket or of its closed window, in the schedule from before d. It returns nil if r
// has later windows. r may have earlier ones, because a bucket follows a new anchor only at its next use.
func (s *Store) asBefore(r *Record, d *policy.Detour, now int64) *Record {
	since := s.view().SinceBefore(d, now)
	earlier := limit.Reschedules(r.Spec, d.Spec) && !r.follows(*s.scheduleOf(d.From, now)) && since > limit.WindowStart(r.Spec, r.Bucket)
	switch closed := r.kind().isClosed(); {
	case closed && (r.follows(d.Spec) || r.window().End <= d.At):
		return r
	case closed || !earlier && !r.follows(d.Spec):
		return nil
	}
	return r.following(d.Spec, since)
}
