package account

import (
	"slices"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// Schedule is what the node's policies say about the windows of a bucket. A kept count follows no policy, so it has only SeenAt.
type Schedule struct {
	Spec  limit.Spec // the windows that the bucket should follow now; zero if no policy charges it
	Since int64      // when they began to apply, or 0 if that is not known

	// All buckets have followed the policies that were current at SeenAt, which is 0 while a node starts.
	SeenAt    int64
	Seen      limit.Spec // the bucket's windows in those policies; zero if none charged it
	SeenSince int64      // when its anchor in those policies was set, or 0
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

// ChangedAt returns the time from which the new windows of spec count for c. A time that is too early would erase
// used units, so without better knowledge it is when c was last written.
func (s *Schedule) ChangedAt(c *Count, spec limit.Spec) int64 {
	start := limit.WindowStart(c.Spec, c.Bucket)
	switch {
	case s.Spec.Calendar == spec.Calendar && s.Since > start:
		return s.Since
	case s.SeenAt <= c.Written: // c may know newer policies than those
		return c.Written
	case s.Seen == limit.Spec{} || s.Seen.Calendar != spec.Calendar: // the windows are newer than SeenAt, or their sender lags
		return s.SeenAt
	case c.Arrived && s.SeenSince > start: // c has waited for its next use since before it arrived
		return s.SeenSince
	}
	return max(c.Written, s.SeenSince)
}

// Reschedule moves the account's bucket to a new schedule, so that the new end of its window is stored.
func (a *Account) Reschedule(schedule limit.Spec) {
	b := a.Own()
	changed := b.Schedule.ChangedAt(b.Current, schedule)
	ended := b.Current.EndedBy(schedule, changed, a.Now)
	if ended != nil && ended.follows(b.Current.Spec) {
		return // a window that has ended by its own schedule keeps its dates
	}
	if b.detours != nil && !a.mayLeaveWindows(schedule) {
		return
	}
	a.CountInKept(b.detours, 0)
	next := *b.Current
	a.AddBases(&next)
	next.Terms.Start = next.startAfterMoveTo(schedule)
	next.Bucket = limit.Rescheduled(next.Spec, schedule, next.Bucket, changed)
	next.Spec.Window, next.Spec.Calendar = schedule.Window, schedule.Calendar // a shared or granted bucket has a limit of its own
	a.set(&b.Tally, &next)
}

// mayLeaveWindows reports whether a bucket with detours may be moved to a schedule. A replica gets its kept
// counts from the owner, and the schedule may be that of an undone mistake.
func (a *Account) mayLeaveWindows(schedule limit.Spec) bool {
	awaitsUndo := func(d policy.Detour) bool { return d.UndoneBy != 0 && a.kept(&d).Current != nil }
	return !a.Replica && limit.SameWindows(a.Own().Schedule.Spec, schedule) && !slices.ContainsFunc(a.Own().detours, awaitsUndo)
}

// convertedTo is the one conversion between windows. It returns c with its bases in the windows of spec, which apply from
// the time since. Units stay used until the first boundary after that, or until the next one if since is 0. If their
// window has ended, the result is a closed window.
func (c *Count) convertedTo(spec limit.Spec, since, now int64) *Count {
	if c.Role == Closed {
		return c
	}
	next := c.following(spec, since)
	if closed := next.AsClosed(now); closed != nil {
		return closed
	}
	return next.withCurrentWindowOf(spec, since, now)
}

// withCurrentWindowOf is the part of convertedTo that concerns the current window.
func (c *Count) withCurrentWindowOf(spec limit.Spec, since, now int64) *Count {
	if c.Role == Closed {
		return c
	}
	return c.mapStages(func(own *limit.Spec, b *limit.Bucket) {
		switch {
		case limit.SameWindows(*own, spec):
		case reschedules(*own, *b, spec, since):
			*b = limit.Rescheduled(*own, spec, *b, since)
			own.Window, own.Calendar = spec.Window, spec.Calendar
		default:
			units := limit.Used(*own, b, now)
			*own, *b = spec, limit.Bucket{}
			limit.Count(spec, b, now, units)
		}
	})
}

// reschedules reports whether a change to another schedule, at the time since, came after the start of b's window.
func reschedules(spec limit.Spec, b limit.Bucket, schedule limit.Spec, since int64) bool {
	return limit.Reschedules(spec, schedule) && since > limit.WindowStart(spec, b)
}

// inFormerWindows returns c, a copy of d's bucket or of its closed window, in the windows from before d.
func (a *Account) inFormerWindows(c *Count, d *policy.Detour) *Count {
	switch {
	case !a.hasFollowed(c, d):
		return c.convertedTo(d.Spec, a.History.SinceBefore(*d, a.Now), a.Now)
	case c.Role == Closed || c.AsClosed(a.Now) != nil:
		return &Count{Role: c.Role, Spec: d.Spec, Strict: c.Strict} // only the change has ended that window
	}
	return c.convertedTo(d.Spec, 0, a.Now)
}

// hasFollowed reports whether c has the windows of d's change, or of a later one. It may also have earlier windows than
// d.Spec, because a bucket follows most changes only at its next use.
func (a *Account) hasFollowed(c *Count, d *policy.Detour) bool {
	endedFirst := c.Role == Closed && c.End() <= d.At
	if endedFirst || c.follows(d.Spec) {
		return false
	}
	isLater := func(other policy.Detour) bool { return other.Edit > d.Edit && c.follows(other.Spec) }
	to := a.bucket(d.To)
	return !c.isQuota() || c.follows(to.Schedule.Spec) || slices.ContainsFunc(to.detours, isLater)
}

// ifIdle returns the units that c has in the current window of spec, if it has later windows only by chance: it may have
// been idle since before the time since, and then has no kept count. Otherwise the result has no units.
func (a *Account) ifIdle(c *Count, spec limit.Spec, since int64) *Count {
	if c.keepsPrevious() && reschedules(c.Spec, c.Bucket, spec, since) {
		if idle := c.following(spec, since); idle.inUse(a.Now) {
			idle.Terms = Terms{} // they may be those of a mistake
			return idle.convertedTo(spec, 0, a.Now)
		}
	}
	return &Count{Role: c.Role, Spec: c.Spec}
}

// reopened returns c with its units in the current window of spec, even if a mistake has ended their window.
func (c *Count) reopened(spec limit.Spec, now int64) *Count {
	if c.Spec.Algorithm == limit.FixedWindow {
		return withUnits(spec, c.Strict, c.Bucket.B, now)
	}
	return withUnits(spec, c.Strict, c.used(now), now)
}
