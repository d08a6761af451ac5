package state

import (
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state/account"
)

// After a change of schedule, limit.Rescheduled needs the time of the change. No file or message has
// that time, so the store watches the policies and moves their buckets to a new schedule at once. The
// window's new end is then saved and replicated like any other. A client's record has the time at which
// its anchor changed, so its buckets can wait for their next use.

// seenView is a set of policies, and a time at which it was still current.
type seenView struct {
	view *policy.View
	at   int64
}

// FollowSchedules tells the store that the policies in view were current at now. If a schedule has
// changed since the last call, it visits all policy buckets and moves them to their new schedules. So
// the interval between two calls is the precision of a change's time. Calls must not run concurrently.
func (s *Store) FollowSchedules(view *policy.View, now int64) {
	seen := seenView{view: view, at: now}
	if last := s.seen.Load(); last != nil && last.view.LastReschedule() != view.LastReschedule() {
		var slice yield.Slice
		s.usedSlots.each(func(slot uint16) {
			sl := &s.slots[slot]
			sl.walkAll(slice.Check, func(_ uint64, e *entry) {
				// If a replica's bucket has other windows without a change here, its owner knows newer policies.
				if !sl.replica || changesWindows(last.view, view, e) {
					s.reschedule(sl, e, seen, now)
				}
			})
		})
	}
	if s.seen.Swap(&seen) == nil { // searches for eviction have taken every quota for a customer's
		for i := range s.slots {
			s.slots[i].mu.Lock()
			s.relist(&s.slots[i])
			s.slots[i].mu.Unlock()
		}
	}
}

// changesWindows reports whether e is the bucket of a policy that has other windows in next than in last.
func changesWindows(last, next *policy.View, e *entry) bool {
	if e.kind() != bucketKind {
		return false
	}
	before, _, _ := last.Schedule(e.key())
	after, _, _ := next.Schedule(e.key())
	return !limit.SameWindows(before, after)
}

// reschedule moves e to its schedule in seen. It leaves e to its next charge if the spec table is full, or
// if e was written since and so may know newer policies. seen.at is 0 if no entry can.
func (s *Store) reschedule(sl *slot, e *entry, seen seenView, now int64) {
	if e.kind() != bucketKind || s.specs.at(e.bits).Algorithm != limit.FixedWindow || seen.at != 0 && e.charged(now) >= seen.at {
		return
	}
	if spec, _, ok := seen.view.Schedule(e.key()); ok && limit.Reschedules(*s.specs.at(e.bits), spec) && !s.specs.nearlyFull() {
		s.edit(new(s.locateEntry(sl, e)), now, func(a *loaded) { a.Reschedule(spec) })
	}
}

// since returns the time that limit.DecideSince needs for a decision on e, whose spec is stored.
func (s *Store) since(sl *slot, e *entry, stored, spec *limit.Spec, now int64) int64 {
	switch {
	case stored == spec:
		return now // it needs none
	case stored.Calendar != spec.Calendar && e.policy() && limit.Reschedules(*stored, *spec): // the first test avoids two copies
		schedule := s.scheduleOf(s.view(), e.key(), now)
		return schedule.ChangedAt(new(s.countOf(sl, e, now)), *spec)
	}
	return e.charged(now)
}

// scheduleOf returns what view, the node's policies, says about the windows of the bucket with a key.
func (s *Store) scheduleOf(view *policy.View, key []byte, now int64) (schedule account.Schedule) {
	schedule.Spec, schedule.Since = view.ScheduleSince(key, now)
	if seen := s.seen.Load(); seen != nil {
		schedule.SeenAt = seen.at
		schedule.Seen, schedule.SeenSince, _ = seen.view.Schedule(key)
	}
	return schedule
}
