package state

import (
	"slices"

	"github.com/rlserver/rlserver/internal/yield"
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
	at   int64
}

// FollowSchedules tells the store that the policies in view were current at now. If a schedule has
// changed since the last call, it visits all policy buckets and moves them to their new schedules. So
// the interval between two calls is the precision of a change's time. Calls must not run concurrently.
func (s *Store) FollowSchedules(view *policy.View, now int64) {
	seen := &seenPolicies{view, now}
	if last := s.seen.Load(); last != nil && last.view.LastReschedule() != view.LastReschedule() {
		var slice yield.Slice
		for i := range s.slots {
			for pos, more := uint64(0), true; more; {
				pos, more = s.rescheduleBatch(&s.slots[i], pos, seen)
				slice.Check()
			}
		}
	}
	s.seen.Store(seen)
}

// rescheduleBatch moves the next buckets of a slot, from position pos, to the schedules in seen.
func (s *Store) rescheduleBatch(sl *slot, pos uint64, seen *seenPolicies) (next uint64, more bool) {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	if sl.policies == 0 {
		return 0, false
	}
	return sl.walk(pos, walkBatch, func(_ uint64, e *entry) { s.reschedule(sl, e, seen, seen.at) })
}

// followAnchor moves e to a new anchor of its client without waiting for its next use. A backup needs
// that, because its records do not say when their anchors changed.
func (s *Store) followAnchor(sl *slot, e *entry, now int64) {
	if seen := s.seen.Load(); seen != nil {
		s.reschedule(sl, e, seen, now)
	}
}

// reschedule moves e to its schedule in seen. It leaves e to its next charge if the spec table is full, or
// if e was written since and so may know newer policies.
func (s *Store) reschedule(sl *slot, e *entry, seen *seenPolicies, now int64) {
	if !e.policy() || s.specs.at(e.bits).Algorithm != limit.FixedWindow || e.charged(now) >= seen.at {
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
	if !s.keepSchedule(sl, e, spec, now) {
		return
	}
	spec.Limit, spec.Burst = stored.Limit, stored.Burst // a shared or granted bucket has its own
	id, added, ok := s.specs.acquire(spec)
	if !ok {
		return
	}
	if added {
		s.memory.adjust(specBytes)
	}
	b := limit.Rescheduled(stored, spec, sl.bucket(e), s.rescheduledAt(e, &stored, &spec, now))
	if s.specs.release(e.bits) {
		s.memory.adjust(-specBytes)
	}
	e.bits = id | e.bits&flags
	sl.put(e, &b)
	sl.sweepSoon()
	s.specChanged(sl, e)
	s.markDirty(sl, e, s.collect)
}

// keepSchedule keeps the count of e before it is moved to the schedule of spec. It returns false if e must stay
// as it is: a replica gets its kept counts from the owner, and spec may be that of an undone mistake.
func (s *Store) keepSchedule(sl *slot, e *entry, spec limit.Spec, now int64) bool {
	view := s.view()
	detours := view.Detours(e.key(), 0, now)
	if detours == nil {
		return true
	}
	current, _, _ := view.Schedule(e.key())
	awaitsUndo := func(d policy.Detour) bool { return d.UndoneBy != 0 && sl.find(s.locateKept(sl, keptUnits, &d)) != nil }
	if sl.replica || !limit.SameWindows(current, spec) || slices.ContainsFunc(detours, awaitsUndo) {
		return false
	}
	s.keepUnits(sl, detours, 0, now)
	return true
}

// rescheduledAt returns the time from which the schedule of spec counts for e, whose spec is stored. A time
// that is too early would erase used units, so without better knowledge it is when e was last written.
func (s *Store) rescheduledAt(e *entry, stored, spec *limit.Spec, now int64) int64 {
	written, seen := e.charged(now), s.seen.Load()
	if seen == nil || !e.policy() || seen.at <= written { // e may know newer policies than seen
		return written
	}
	known, anchorSince, ok := seen.view.Schedule(e.key())
	switch {
	case !ok || known.Calendar != spec.Calendar: // spec is newer than seen, or its sender lags
		return seen.at
	case e.bits&installedFlag != 0 && anchorSince > limit.WindowStart(*stored, limit.Bucket{A: e.a}):
		return anchorSince // e has waited for its next use since before it arrived
	}
	return max(written, anchorSince)
}

// since returns the time that limit.DecideSince needs for a decision on e, whose spec is stored.
func (s *Store) since(e *entry, stored, spec *limit.Spec, now int64) int64 {
	if stored.Calendar != spec.Calendar && limit.Reschedules(*stored, *spec) { // the first test avoids two copies
		return s.rescheduledAt(e, stored, spec, now)
	}
	return e.charged(now)
}
