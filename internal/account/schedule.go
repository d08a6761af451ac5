package account

import (
	"slices"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// schedule returns the windows that the bucket with a key should follow now, or a zero Spec.
func (f *Facts) schedule(key []byte) limit.Spec {
	spec, _ := f.View.ScheduleSince(key, f.Now)
	return spec
}

// follows reports whether c, which may be a closed window, has the windows of spec.
func (c *Count) follows(spec limit.Spec) bool {
	sameCalendar := spec.Calendar != nil && c.Spec.Calendar == spec.Calendar
	return sameCalendar || limit.SameWindows(c.Spec, spec)
}

// MayHaveEnded is a fast test that is true if a bucket with the spec stored, whose Bucket.A is start, holds a previous
// window under the schedule of next.
func MayHaveEnded(stored, next *limit.Spec, start, now int64) bool {
	if !policy.KeepsPrevious(*stored) {
		return false
	}
	return now-start >= stored.Window || stored.Calendar != next.Calendar
}

// endEarlier moves a bucket to a schedule that began at the time changed, if that ends its window earlier.
func endEarlier(spec *limit.Spec, b *limit.Bucket, schedule limit.Spec, changed int64) {
	if next := limit.Rescheduled(*spec, schedule, *b, changed); next.A+schedule.Window < b.A+spec.Window {
		spec.Window, spec.Calendar, *b = schedule.Window, schedule.Calendar, next
	}
}

// following returns a copy of c whose window and bases end as a schedule ends them that began at since, or 0 if unknown.
func (c *Count) following(schedule limit.Spec, since int64) *Count {
	return c.mapStages(func(spec *limit.Spec, b *limit.Bucket) {
		if reschedules(*spec, *b, schedule, since) {
			endEarlier(spec, b, schedule, since)
		}
	})
}

// mapStages returns a copy of c whose bucket and bases have all been passed to change.
func (c *Count) mapStages(change func(*limit.Spec, *limit.Bucket)) *Count {
	next := *c
	next.Bases = slices.Clone(c.Bases)
	change(&next.Spec, &next.Bucket)
	for i := range next.Bases {
		change(&next.Bases[i].Spec, &next.Bases[i].Bucket)
	}
	next.Terms.Start = c.startAfterMoveTo(next.Spec)
	return &next
}

// RescheduledAt returns the time from which a new schedule counts for c, the count with a key. A time
// that is too early would erase used units, so without better knowledge it is when c was last written.
func (f *Facts) RescheduledAt(key []byte, c *Count, schedule limit.Spec) int64 {
	start := limit.WindowStart(c.Spec, c.Bucket)
	if own, since := f.View.ScheduleSince(key, f.Now); own.Calendar == schedule.Calendar && since > start {
		return since
	}
	if f.Seen.At <= c.Written { // c may know newer policies than Seen
		return c.Written
	}
	known, anchorSince, ok := f.Seen.View.Schedule(key)
	switch {
	case !ok || known.Calendar != schedule.Calendar: // the schedule is newer than Seen, or its sender lags
		return f.Seen.At
	case c.Arrived && anchorSince > start:
		return anchorSince // c has waited for its next use since before it arrived
	}
	return max(c.Written, anchorSince)
}

// Reschedule moves the account's bucket to a new schedule, so that the new end of its window is stored.
func (a *Account) Reschedule(schedule limit.Spec) {
	b := a.Own()
	if ended := a.EndedBy(b.Key, b.Current, schedule); ended != nil && ended.follows(b.Current.Spec) {
		return // a window that has ended by its own schedule keeps its dates
	}
	if b.detours != nil && !a.mayLeaveWindows(schedule) {
		return
	}
	a.CountInKept(b.detours, 0)
	next := *b.Current
	a.AddBases(&next)
	next.Terms.Start = next.startAfterMoveTo(schedule)
	next.Bucket = limit.Rescheduled(next.Spec, schedule, next.Bucket, a.RescheduledAt(b.Key, b.Current, schedule))
	next.Spec.Window, next.Spec.Calendar = schedule.Window, schedule.Calendar // a shared or granted bucket has a limit of its own
	a.set(&b.Tally, &next)
}

// mayLeaveWindows reports whether a bucket with detours may be moved to a schedule. A replica gets its kept
// counts from the owner, and the schedule may be that of an undone mistake.
func (a *Account) mayLeaveWindows(schedule limit.Spec) bool {
	awaitsUndo := func(d policy.Detour) bool { return d.UndoneBy != 0 && a.kept(&d).Current != nil }
	return !a.Replica && limit.SameWindows(a.schedule(a.Own().Key), schedule) && !slices.ContainsFunc(a.Own().detours, awaitsUndo)
}
