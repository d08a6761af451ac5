package state

import (
	"cmp"
	"slices"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// After an undo, a kept count returns to its bucket before the bucket's next use, or when TidyKept finds it.

// tidyInterval is the nanoseconds between two searches for kept counts whose detours have ended. A kept count
// also stays that long after its arrival, because a replica may get it before it knows the detour.
const tidyInterval = 600 * 1_000_000_000

// TidyKept brings back the counts after a user's undo, and deletes the kept counts that no undo can reach. It
// does nothing unless there was an undo or ten minutes have passed. serves reports whether the node decides for
// a slot, which is then complete. Calls must not run concurrently.
func (s *Store) TidyKept(now int64, serves func(slot uint16) bool) {
	lastUndo := s.view().LastUndo()
	if lastUndo == s.tidiedUndo && now-s.tidiedAt < tidyInterval {
		return
	}
	s.tidiedAt, s.tidiedUndo = now, lastUndo
	var slice yield.Slice
	for slot := range uint16(Slots) {
		if s.hasKept(slot) {
			s.tidySlot(&s.slots[slot], now, serves(slot), &slice)
		}
	}
}

// listedSlot returns a slot that the node serves, for a listing from position pos. Before the first step, it brings
// back what has been undone. The slot must not be locked.
func (s *Store) listedSlot(slot uint16, pos uint64, now int64) *slot {
	sl := &s.slots[slot%Slots]
	if pos == 0 && s.hasKept(sl.number) && s.view().LastUndo() != 0 {
		s.tidySlot(sl, now, true, nil)
	}
	return sl
}

func (s *Store) tidySlot(sl *slot, now int64, served bool, slice *yield.Slice) {
	var undone []address
	sl.walkAll(slice.Check, func(h uint64, e *entry) {
		if !e.kind().isKept() {
			return
		}
		changeID, bucket := parseKept(e.key())
		detours := s.view().Detours(bucket, 0, now)
		switch i := slices.IndexFunc(detours, func(d policy.Detour) bool { return d.Edit == changeID }); {
		case i < 0 && e.idle(now) > tidyInterval:
			s.deleteAndRecord(sl, h, e, s.collect, mayOmit)
		case i >= 0 && detours[i].UndoneBy != 0 && served:
			undone = append(undone, s.locatePolicy(sl.number, detours[i].To))
		}
	})
	for i := range undone {
		sl.mu.Lock()
		s.followUndo(&undone[i], 0, now)
		sl.mu.Unlock()
		slice.Check()
	}
}

// followUndo must precede any use of an entry other than a decision. Its slot must be locked. It returns the
// result of detoursOf.
func (s *Store) followUndo(at *address, chargedLimit, now int64) []policy.Detour {
	detours := s.detoursOf(at, chargedLimit, now)
	s.bringBack(at.slot, detours, now)
	return detours
}

// bringBack ends the undone ones among a bucket's detours, in the order of their undos. sl must be locked.
func (s *Store) bringBack(sl *slot, detours []policy.Detour, now int64) {
	if !s.hasKept(sl.number) || sl.replica {
		return
	}
	var undone []*policy.Detour
	for i := range detours {
		if detours[i].UndoneBy != 0 {
			undone = append(undone, &detours[i])
		}
	}
	slices.SortFunc(undone, func(a, b *policy.Detour) int { return cmp.Compare(a.UndoneBy, b.UndoneBy) })
	for _, d := range undone {
		if d.Moves() {
			s.moveBack(sl, d, now)
		} else {
			s.convertBack(sl, d, detours, now)
		}
	}
}

// convertBack replaces a bucket with the kept count of d, which is one of its detours.
func (s *Store) convertBack(sl *slot, d *policy.Detour, detours []policy.Detour, now int64) {
	at := s.locatePolicy(sl.number, d.From)
	closed := s.takeClosed(sl, d, now)
	kept, found := s.take(s.locateKept(sl, keptKind, d))
	if !found {
		if closed != nil { // it may outlast its kept count
			s.replaceClosed(closed, &at, d, now)
		}
		return
	}
	for _, other := range detours {
		switch {
		case other.Moves() || other.Edit <= d.Edit:
		case other.Edit == d.UndoneBy: // the undo can be undone too
			s.keptCount(sl, &other, now)
		case other.Edit < d.UndoneBy: // its count began with what the mistake had left
			s.take(s.locateKept(sl, keptKind, &other))
			s.put(s.locateKept(sl, keptKind, &other), kept.clone(now), now)
			s.replaceClosed(closed, s.locateKept(sl, keptKind, &other), d, now)
		}
	}
	s.replaceClosed(closed, &at, d, now)
	if e := sl.find(&at); e != nil && s.specs.at(e.bits).Algorithm != limit.Concurrency {
		kept.Bucket.Reservations = sl.extra(e).reservations() // so that requests in flight can be settled
	}
	s.take(&at) // a window that only the mistake has ended must not be closed
	s.put(&at, &kept, now)
}

// moveBack takes the units that were charged during d from the bucket d.To, and adds them to d.From.
func (s *Store) moveBack(sl *slot, d *policy.Detour, now int64) {
	from, to := s.locatePolicy(sl.number, d.From), s.locatePolicy(sl.number, d.To)
	s.bringBack(sl, slices.DeleteFunc(s.detoursOf(&to, 0, now), func(other policy.Detour) bool { return other.Moves() }), now)
	closed := s.takeClosed(sl, d, now)
	kept, found := s.take(s.locateKept(sl, keptKind, d))
	s.followReset(sl, d, now)
	if closed != nil {
		s.moveClosedBack(&from, &to, closed, d, now)
	}
	if !found {
		return
	}
	units, afterGap := limit.Used(kept.Spec, &kept.Bucket, now), kept.changedSince(sl.gaps)
	lastLimit := s.adjustment(&to, sl.find(&to), now).spec.Limit
	s.countInKept(sl, s.detoursOf(&to, lastLimit, now), -units, now)
	s.count(&to, -units, now)
	for _, other := range s.detoursOf(&from, kept.Spec.Limit, now) {
		if at := s.keptCount(sl, &other, now); at != nil && units > 0 {
			s.add(at, kept.withUnits(other.Spec, units, now), afterGap, now)
		}
	}
	if kept.Key, kept.Strict = d.From, s.view().Strict(d.From); units > 0 { // an ended window has moved already
		s.add(&from, &kept, afterGap, now)
	}
}

// followReset resets the bucket that a quota has left on the detour d, if the one to which it has moved was reset.
// If the window of that reset has ended, it deletes that window instead.
func (s *Store) followReset(sl *slot, d *policy.Detour, now int64) {
	reset, found := s.take(s.locateKept(sl, keptResetKind, d))
	if !found {
		return
	}
	from := s.locatePolicy(sl.number, d.From)
	reset.Key = d.From
	ended := reset.closed(now)
	if ended == nil {
		s.resetLocked(change{address: from, now: now, spec: d.Spec, strict: s.view().Strict(d.From)})
		return
	}
	s.mark(s.locateMark(&from), ended.window().End-1)
	for _, at := range s.withKept(&from, now) {
		if s.retire(at, now); s.closedAt(s.locateClosed(at), now).window().End == ended.window().End {
			s.take(s.locateClosed(at))
		}
	}
}

// isMistaken reports whether r, a bucket or its closed window, has the windows of a user's change that was undone.
func (s *Store) isMistaken(r *Record, now int64) bool {
	k := r.kind()
	return (k == bucketKind || k == closedKind) && s.view().Undid(k.bucketKey(r.Key), k.isQuota(&r.Spec), r.follows, now)
}

// ifIdle returns the units that r, a bucket in the windows of a mistake, has in its true window if it has those windows
// by chance: it may have been idle since before its anchor, and then has no kept count. It returns nil otherwise.
func (s *Store) ifIdle(r *Record, now int64) *Record {
	schedule, since := s.view().ScheduleSince(r.Key, now)
	if !r.keepsPrevious() || !limit.Reschedules(r.Spec, schedule) || since <= limit.WindowStart(r.Spec, r.Bucket) {
		return nil
	}
	current := r.following(schedule, since)
	idle := r.withUnits(schedule, limit.Used(current.Spec, &current.Bucket, now), now)
	idle.Bases = current.Bases // they tell between which gaps the units were charged
	return idle
}
