package state

import (
	"slices"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// After a change of schedule, limit.Rescheduled needs the time of the change. No file or message has
// that time, so the store watches the policies and moves their buckets to a new schedule at once. The
// window's new end is then saved and replicated like any other. A client's record has the time at which
// its anchor changed, so its buckets can wait for their next use.

// seenPolicies is a set of policies, and a time at which it was still current.
type seenPolicies struct {
	view *policy.View
	at   int64 // 0 if no entry can know newer policies
}

// FollowSchedules tells the store that the policies in view were current at now. If a schedule has
// changed since the last call, it visits all policy buckets and moves them to their new schedules. So
// the interval between two calls is the precision of a change's time. Calls must not run concurrently.
func (s *Store) FollowSchedules(view *policy.View, now int64) {
	seen := seenPolicies{view, now}
	if last := s.seen.Load(); last != nil && last.view.LastReschedule() != view.LastReschedule() {
		var slice yield.Slice
		for i := range s.slots {
			s.slots[i].walkAll(slice.Check, func(_ uint64, e *entry) { s.reschedule(&s.slots[i], e, seen, now) })
		}
	}
	if s.seen.Swap(&seen) == nil { // searches for eviction have taken every quota for a customer's
		for i := range s.slots {
			s.slots[i].mu.Lock()
			s.relist(&s.slots[i])
			s.slots[i].mu.Unlock()
		}
	}
}

// reschedule moves e to its schedule in seen. It leaves e to its next charge if the spec table is full, or
// if e was written since and so may know newer policies.
func (s *Store) reschedule(sl *slot, e *entry, seen seenPolicies, now int64) {
	if e.kind() != bucketKind || s.specs.at(e.bits).Algorithm != limit.FixedWindow || seen.at != 0 && e.charged(now) >= seen.at {
		return
	}
	stored := *s.specs.at(e.bits)
	spec, _, ok := seen.view.Schedule(e.key())
	if !ok || !limit.Reschedules(stored, spec) {
		return
	}
	if ended := s.endedUnder(sl, e, &spec, now); ended != nil && ended.follows(stored) {
		return // a window that has ended by its own schedule keeps its dates
	}
	c := s.adjustment(new(s.locateEntry(sl, e)), e, now)
	if c.detours = s.detoursOf(&c.address, 0, now); c.detours != nil && !s.mayLeaveWindows(&c, spec) || s.specs.nearlyFull() {
		return
	}
	c.spec.Window, c.spec.Calendar = spec.Window, spec.Calendar // a shared or granted bucket has a limit of its own
	s.memory.adjust(s.apply(&c, e, func() bool {
		c.bucket = limit.Rescheduled(stored, spec, c.bucket, s.rescheduledAt(e, &stored, &spec, now))
		return true
	}))
}

// mayLeaveWindows reports whether a bucket with detours may be moved to the schedule of spec. A replica gets its kept
// counts from the owner, and spec may be that of an undone mistake.
func (s *Store) mayLeaveWindows(c *change, spec limit.Spec) bool {
	awaitsUndo := func(d policy.Detour) bool {
		return d.UndoneBy != 0 && c.slot.find(s.locateKept(c.slot, keptKind, &d)) != nil
	}
	return !c.slot.replica && limit.SameWindows(*s.scheduleOf(c.key, c.now), spec) && !slices.ContainsFunc(c.detours, awaitsUndo)
}

// endEarlier moves a bucket to a schedule that began at the time changed, if that ends its window earlier.
func endEarlier(spec *limit.Spec, b *limit.Bucket, schedule *limit.Spec, changed int64) {
	if next := limit.Rescheduled(*spec, *schedule, *b, changed); next.A+schedule.Window < b.A+spec.Window {
		spec.Window, spec.Calendar, *b = schedule.Window, schedule.Calendar, next
	}
}

// following returns a copy of r whose window and bases end as a schedule ends them that began at since, or 0 if unknown.
func (r *Record) following(schedule limit.Spec, since int64) *Record {
	follow := func(spec *limit.Spec, b *limit.Bucket) {
		if limit.Reschedules(*spec, schedule) && since > limit.WindowStart(*spec, *b) {
			endEarlier(spec, b, &schedule, since)
		}
	}
	next := *r
	next.Bases = slices.Clone(r.Bases)
	follow(&next.Spec, &next.Bucket)
	for i := range next.Bases {
		follow(&next.Bases[i].Spec, &next.Bases[i].Bucket)
	}
	return &next
}

// current is recordAt, in the schedule that the bucket should follow now. It also returns like in that schedule.
func (s *Store) current(at *address, like *Record, now int64) (own, other *Record) {
	schedule, since := limit.Spec{}, int64(0)
	if at.kind == bucketKind {
		schedule, since = s.view().ScheduleSince(at.key, now)
	}
	other = like.following(schedule, since)
	other.Key = at.key
	own = new(s.recordAt(at, other, now)).following(schedule, since)
	if limit.Reschedules(own.Spec, other.Spec) && limit.Used(own.Spec, &own.Bucket, now) == 0 {
		own.Spec, own.Bucket = other.Spec, limit.Bucket{Reservations: own.Bucket.Reservations}
	}
	return own, other
}

// rescheduledAt returns the time from which the schedule of spec counts for e, whose spec is stored. A time
// that is too early would erase used units, so without better knowledge it is when e was last written.
func (s *Store) rescheduledAt(e *entry, stored, spec *limit.Spec, now int64) int64 {
	written, seen := e.charged(now), s.seen.Load()
	if !e.policy() {
		return written
	}
	start := limit.WindowStart(*stored, limit.Bucket{A: e.a})
	if own, since := s.view().ScheduleSince(e.key(), now); own.Calendar == spec.Calendar && since > start {
		return since
	}
	if seen == nil || seen.at <= written { // e may know newer policies than seen
		return written
	}
	known, anchorSince, ok := seen.view.Schedule(e.key())
	switch {
	case !ok || known.Calendar != spec.Calendar: // spec is newer than seen, or its sender lags
		return seen.at
	case e.bits&installedFlag != 0 && anchorSince > start:
		return anchorSince // e has waited for its next use since before it arrived
	}
	return max(written, anchorSince)
}

// since returns the time that limit.DecideSince needs for a decision on e, whose spec is stored.
func (s *Store) since(e *entry, stored, spec *limit.Spec, now int64) int64 {
	switch {
	case stored == spec:
		return now // it needs none
	case stored.Calendar != spec.Calendar && limit.Reschedules(*stored, *spec): // the first test avoids two copies
		return s.rescheduledAt(e, stored, spec, now)
	}
	return e.charged(now)
}
