package account

import (
	"slices"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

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
