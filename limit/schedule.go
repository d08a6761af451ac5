package limit

// A schedule is the sequence of a fixed window's boundaries. This file has the rule for a change of
// schedule: used units last until the old window's end or the new schedule's next boundary, whichever
// is first, and none return before then. So nothing changes if both schedules have the same boundaries.

// Reschedules reports whether going from stored to spec is a change of schedule: both are fixed
// windows, and a calendar is added, replaced or removed. Between two windows without a calendar, the
// rules for a new rate apply instead; see DecideSince.
func Reschedules(stored, spec Spec) bool {
	return stored.Calendar != spec.Calendar && stored.Algorithm == FixedWindow && spec.Algorithm == FixedWindow
}

// Rescheduled returns b, a bucket of stored, as a bucket of spec. Reschedules must be true for the
// specs. The bucket keeps its used units and IDs, and its window ends no later than the first boundary
// of spec after changed.
//
// changed is the time of the change in Unix nanoseconds, or 0 for the start of b's window. If it is too
// early, units may return early. If it is too late, they may return late, but not after the old end.
func Rescheduled(stored, spec Spec, b Bucket, changed int64) Bucket {
	end := addSat(b.A, stored.Window)
	b.A = min(end-spec.Window, fixedStart(spec.params(), max(changed, WindowStart(stored, b))))
	return b
}

// WindowStart returns when the window of b, a fixed window of spec, began, in Unix nanoseconds.
func WindowStart(spec Spec, b Bucket) int64 {
	if spec.Calendar == nil {
		return b.A
	}
	start, _ := spec.Calendar.Window(addSat(b.A, spec.Window) - 1)
	return start
}

// WindowAt returns the start and the end of the fixed window of s that contains the time at, in Unix nanoseconds.
func (s Spec) WindowAt(at int64) (start, end int64) {
	if s.Calendar != nil {
		return s.Calendar.Window(at)
	}
	start = aligned(at, s.Window)
	return start, addSat(start, s.Window)
}

// decideRescheduled is DecideSince for a change of schedule at the time changed.
func decideRescheduled(stored, spec Spec, b *Bucket, changed, now int64, req Request) (Decision, bool) {
	next := Rescheduled(stored, spec, *b, changed)
	d, charged := Decide(spec, spec, &next, now, req)
	if charged {
		*b = next
	}
	return d, charged
}
