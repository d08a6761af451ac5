package account

import (
	"cmp"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// A closed window is a fixed window with the units and the limit of an ended one. It begins when that ended, and
// lasts until the next boundary, or for as long as it is held. So it expires, travels and merges like any bucket, and every
// release can read it.

// heldFor is the nanoseconds for which a window of at least that length stays readable, whatever follows it: a week.
const heldFor = 7 * policy.QuotaWindow

// maxDrift is the most nanoseconds by which transfers between nodes are taken to have moved a window without a
// calendar. It is less than any difference between time zones.
const maxDrift = 600 * 1_000_000_000

// keepsPrevious reports whether c, which may be nil, is the bucket of a quota with fixed windows.
func (c *Count) keepsPrevious() bool {
	return c != nil && c.Role == OfPolicy && policy.KeepsPrevious(c.Spec)
}

// AsClosed returns c as a closed window. It returns nil unless c's window has ended, and is still kept.
func (c *Count) AsClosed(now int64) *Count {
	if c.Bucket.B == 0 || now-c.Bucket.A < c.Spec.Window || !c.keepsPrevious() {
		return nil
	}
	spec, end := c.Spec, boundary(c.Spec, c.Bucket.A+c.Spec.Window)
	if spec.Calendar != nil {
		_, next := spec.Calendar.Window(end)
		spec.Window = min(next-end, limit.MaxWindow)
	}
	if c.Spec.Window >= heldFor || c.Terms.Start != 0 {
		spec.Window = max(spec.Window, heldFor)
	}
	if now-end >= spec.Window {
		return nil
	}
	closed := &Count{Role: Closed, Spec: spec, Bucket: limit.Bucket{A: end, B: c.Bucket.B}, Terms: c.Terms}
	if len(c.Bucket.Reservations.InFlight()) > 0 { // see Settle, which copies them each time
		closed.Bucket.Reservations = c.Bucket.Reservations.CopyInFlight(c.Spec, now)
	}
	for _, base := range c.Bases {
		units := limit.Used(base.Spec, &base.Bucket, closed.Start()+maxDrift) // 0 for an earlier window
		closed.Bases = append(closed.Bases, Base{base.Version, spec, limit.Bucket{A: end, B: units}})
	}
	return closed
}

// End returns when the window ended for which the closed window c stands, or 0 if c is nil.
func (c *Count) End() int64 {
	if c == nil {
		return 0
	}
	return boundary(c.Spec, c.Bucket.A)
}

// Start returns when the window began for which the closed window c stands.
func (c *Count) Start() int64 {
	if c.Terms.Start != 0 {
		return c.Terms.Start
	}
	return limit.WindowStart(c.Spec, limit.Bucket{A: c.End() - c.Spec.Window})
}

// isHeld reports whether c, which may be nil, is a long window that has ended within heldFor.
func (c *Count) isHeld(now int64) bool {
	return c.inUse(now) && c.Spec.Window >= heldFor && now-c.End() < heldFor
}

// startAfterMoveTo returns Terms.Start for c after its window has moved to a schedule.
func (c *Count) startAfterMoveTo(schedule limit.Spec) int64 {
	if c.Terms.Start == 0 && c.Spec.Window >= heldFor && schedule.Window < heldFor && policy.KeepsPrevious(schedule) {
		return max(limit.WindowStart(c.Spec, c.Bucket), 1)
	}
	return c.Terms.Start
}

// compareClosed orders closed windows by their ends, and copies of one window by their units. nil comes first.
func compareClosed(a, b *Count) int {
	if order := cmp.Compare(a.End(), b.End()); order != 0 || a == nil || b == nil {
		return order
	}
	return cmp.Compare(a.Bucket.B, b.Bucket.B)
}

// boundary returns the end of a window of spec without its drift, in whole milliseconds.
func boundary(spec limit.Spec, end int64) int64 {
	if drift := (end+maxDrift)%spec.Window - maxDrift; spec.Calendar == nil && drift < maxDrift {
		return end - drift
	}
	return end - end%limit.MinWindow
}

// ended returns the previous window that c, which may be nil, still holds itself, as a closed window, or nil.
func (c *Count) ended(s *Schedule, now int64) *Count {
	if !c.keepsPrevious() {
		return nil
	}
	return c.EndedBy(s.Spec, s.ChangedAt(c, s.Spec), now)
}

// EndedBy is AsClosed for a given schedule. If that is new to c, it may have ended c's window early. It then
// counts from the time changed; see Schedule.ChangedAt.
func (c *Count) EndedBy(schedule limit.Spec, changed, now int64) *Count {
	own := *c
	if limit.Reschedules(c.Spec, schedule) && policy.KeepsPrevious(schedule) {
		endEarlier(&own.Spec, &own.Bucket, schedule, changed)
		own.Terms.Start = c.startAfterMoveTo(own.Spec)
	}
	return own.AsClosed(now)
}

// MayFollow is a fast test that is true if CloseBefore can have work for a bucket whose Bucket.A is start.
func MayFollow(spec *limit.Spec, next *limit.Bucket, start int64) bool {
	return policy.KeepsPrevious(*spec) && next.A-start >= maxDrift && next.B > 0
}

// CloseBefore closes t's window if next, the owner's count that replaces it, is of a later one. The owner sends the
// closed window too, but a crash may come between the two. If the windows overlap, the owner has ended the first one
// early, and closing it with its old end would bill it twice.
func (f *Facts) CloseBefore(t *Tally, next *Count) {
	ended := t.Current.ended(&t.Schedule, f.Now)
	start := boundary(next.Spec, limit.WindowStart(next.Spec, next.Bucket))
	if ended.End() > f.closed(t).End() && ended.End() <= start {
		f.Close(t, ended)
	}
}
