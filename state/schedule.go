package state

import (
	"sync/atomic"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state/account"
)

// Schedules watches the policies, and moves their buckets to a new schedule at once, because limit.Rescheduled needs
// the time of the change, which no file or message has. The window's new end is then saved and replicated like any
// other. A client's record has the time at which its anchor changed, so its buckets can wait for their next use.
type Schedules struct {
	store *Store
	specs *specTable
	seen  atomic.Pointer[seenView] // set by Follow
}

// seenView is a set of policies, and a time at which it was still current.
type seenView struct {
	view *policy.View
	at   int64
}

// Follow tells the store that the policies in view were current at now. If a schedule has
// changed since the last call, it visits all policy buckets and moves them to their new schedules. So
// the interval between two calls is the precision of a change's time. Calls must not run concurrently.
func (sc *Schedules) Follow(view *policy.View, now int64) {
	seen := seenView{view: view, at: now}
	if last := sc.seen.Load(); last != nil && last.view.LastReschedule() != view.LastReschedule() {
		var slice yield.Slice
		sc.store.usedSlots.each(func(slot uint16) {
			sl := &sc.store.slots[slot]
			sl.walkAll(slice.Check, func(_ uint64, e *entry) {
				// If a replica's bucket has other windows without a change here, its owner knows newer policies.
				if !sl.replica || changesWindows(last.view, view, e, now) {
					sc.reschedule(sl, e, seen, now)
				}
			})
		})
	}
	if sc.seen.Swap(&seen) == nil { // searches for eviction have taken every quota for a customer's
		for i := range sc.store.slots {
			sc.store.slots[i].mu.Lock()
			sc.store.Evictor.relist(&sc.store.slots[i])
			sc.store.slots[i].mu.Unlock()
		}
	}
}

// changesWindows reports whether e is the bucket of a policy that has other windows in next than in last.
func changesWindows(last, next *policy.View, e *entry, now int64) bool {
	if e.kind() != bucketKind {
		return false
	}
	before, _, _ := last.Schedule(e.key(), now)
	after, _, _ := next.Schedule(e.key(), now)
	return !limit.SameWindows(before, after)
}

// reschedule moves e to its schedule in seen. It leaves e to its next charge if the spec table is full, or
// if e was written since and so may know newer policies. seen.at is 0 if no entry can.
func (sc *Schedules) reschedule(sl *slot, e *entry, seen seenView, now int64) {
	if e.kind() != bucketKind || sc.specs.at(e.bits).Algorithm != limit.FixedWindow || seen.at != 0 && e.charged(now) >= seen.at {
		return
	}
	stored := sc.specs.at(e.bits)
	spec, _ := scheduleOf(seen.view, e.key(), *stored, now)
	if limit.Reschedules(*stored, spec) && !sc.specs.nearlyFull() {
		sc.store.Accounts.edit(new(sc.store.locateEntry(sl, e)), now, func(a *loaded) { a.Reschedule(spec) })
	}
}

// followBeforeWait moves a bucket to its client's present date while the next one waits. If it has been idle since
// before its record, it would miss that date. Its slot must be locked.
func (sc *Schedules) followBeforeWait(at *address, now int64) {
	view := sc.store.view()
	if e := at.slot.find(at); e != nil && view.DateWaits(at.key, now) {
		sc.reschedule(at.slot, e, seenView{view: view}, now)
	}
}

// since returns the time that limit.DecideSince needs for a decision on e, whose spec is stored.
func (sc *Schedules) since(sl *slot, e *entry, stored, spec *limit.Spec, now int64) int64 {
	switch {
	case stored == spec:
		return now // it needs none
	case stored.Calendar != spec.Calendar && e.policy() && limit.Reschedules(*stored, *spec): // the first test avoids two copies
		schedule := sc.of(sc.store.view(), e.key(), *stored, now)
		return schedule.ChangedAt(new(sc.store.Accounts.countOf(sl, e, now)), *spec)
	}
	return e.charged(now)
}

// scheduleOf is policy.View.Schedule, also for a bucket that its quota has left. last is the spec of its count, or zero.
func scheduleOf(view *policy.View, key []byte, last limit.Spec, now int64) (spec limit.Spec, since int64) {
	spec, since, charged := view.Schedule(key, now)
	if !charged {
		return view.ScheduleOfLeft(key, last, now)
	}
	return spec, since
}

// of returns what view, the node's policies, says about the windows of the bucket with a key. last is as for scheduleOf.
func (sc *Schedules) of(view *policy.View, key []byte, last limit.Spec, now int64) (schedule account.Schedule) {
	schedule.Spec, schedule.Since = scheduleOf(view, key, last, now)
	if schedule.Since != 0 {
		schedule.Former, schedule.FormerSince = scheduleOf(view, key, last, schedule.Since-1)
	}
	if seen := sc.seen.Load(); seen != nil {
		schedule.SeenAt = seen.at
		schedule.Seen, schedule.SeenSince, _ = seen.view.Schedule(key, now)
	}
	return schedule
}

// useOwnWindows makes a charge follow the windows that its quota has in view, this node's policies. Those of the
// sender may be older or newer, and its clock may be on the other side of a billing date. e is the bucket's entry, or nil.
func (s *Store) useOwnWindows(q *decideArgs, e *entry, view *policy.View) {
	hasSameWindows := e != nil && limit.SameWindows(*s.specs.at(e.bits), q.spec)
	if hasSameWindows || !q.req.Charges() {
		return
	}
	own, _, ok := view.Schedule(q.key, q.now)
	if !ok || !policy.IsQuota(own) || limit.SameWindows(own, q.spec) || own.Algorithm.Check(q.req) != nil {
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
