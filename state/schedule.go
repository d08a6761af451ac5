package state

import (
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
	if last := s.seen.Load(); last != nil && last.view.LastReschedule() != view.LastReschedule() {
		var slice timeSlice
		for i := range s.slots {
			for pos, more := uint64(0), true; more; {
				pos, more = s.rescheduleBatch(&s.slots[i], pos, view, now)
				slice.yieldIfDue()
			}
		}
	}
	s.seen.Store(&seenPolicies{view, now})
}

// rescheduleBatch moves the next buckets of a slot, from position pos, to the schedules in view.
func (s *Store) rescheduleBatch(sl *slot, pos uint64, view *policy.View, now int64) (next uint64, more bool) {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	if sl.policies == 0 {
		return 0, false
	}
	return sl.walk(pos, walkBatch, func(_ uint64, e *entry) {
		if !e.policy() || s.specs.at(e.bits).Algorithm != limit.FixedWindow {
			return
		}
		stored := *s.specs.at(e.bits)
		if spec, _, ok := view.Schedule(e.key()); ok && limit.Reschedules(stored, spec) {
			spec.Limit, spec.Burst = stored.Limit, stored.Burst // a shared or granted bucket has its own
			s.reschedule(sl, e, spec, now)
		}
	})
}

// reschedule moves e to the schedule of spec. It leaves e to its next charge if the spec table is full,
// or if e came from another node with an unknown schedule, which may be newer than that of spec.
func (s *Store) reschedule(sl *slot, e *entry, spec limit.Spec, now int64) {
	changed := s.scheduledUntil(e, now)
	if changed == 0 {
		return
	}
	id, added, ok := s.specs.acquire(spec)
	if !ok {
		return
	}
	if added {
		s.memory.adjust(specBytes)
	}
	b := limit.Rescheduled(*s.specs.at(e.bits), spec, sl.bucket(e), changed)
	if s.specs.release(e.bits) {
		s.memory.adjust(-specBytes)
	}
	e.bits = id | e.bits&flags
	sl.put(e, &b)
	sl.sweepSoon()
	s.specChanged(sl, e)
	s.markDirty(sl, e, s.collect)
}

// scheduledUntil returns the latest time at which e's schedule is known to have applied, or 0.
func (s *Store) scheduledUntil(e *entry, now int64) (until int64) {
	if e.bits&installedFlag == 0 {
		until = e.charged(now)
	}
	if seen := s.seen.Load(); seen != nil && e.policy() {
		spec, anchorSince, ok := seen.view.Schedule(e.key())
		if ok && spec.Calendar == s.specs.at(e.bits).Calendar {
			return max(until, seen.at)
		}
		return max(until, anchorSince)
	}
	return until
}

// since returns the time that limit.DecideSince needs for a decision on e, whose spec is stored.
func (s *Store) since(e *entry, stored, spec *limit.Spec, now int64) int64 {
	if stored.Calendar != spec.Calendar && limit.Reschedules(*stored, *spec) { // the first test avoids two copies
		return s.scheduledUntil(e, now)
	}
	return e.charged(now)
}
