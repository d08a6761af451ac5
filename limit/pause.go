package limit

// CheckPause returns an *ArgError unless a bucket of s can be paused for length nanoseconds.
func (s Spec) CheckPause(length int64) error {
	switch {
	case s.Algorithm > LeakyBucket:
		return argError("PAUSE", "needs %s or %s, got %s", TokenBucket, LeakyBucket, s.Algorithm)
	case !ValidWindow(length):
		return argError("PAUSE", "must be 1ms to 366d in whole milliseconds, got %d ns", length)
	case length > s.longestPause():
		return argError("PAUSE", "must be at most %dms with this limit and burst, got %s",
			s.longestPause()/MinWindow, FormatWindow(length))
	}
	return nil
}

// usedAfterPause returns the units that count as used when a pause ends. A token bucket then has no
// tokens. A leaky bucket has no queue, because it never allows a burst.
func (s Spec) usedAfterPause() int64 {
	if s.Algorithm == LeakyBucket {
		return 0
	}
	return s.Burst
}

// longestPause returns the nanoseconds of the pause that takes a bucket to MaxUsed.
func (s Spec) longestPause() int64 {
	ns, _ := product(s.MaxUsed()-s.usedAfterPause(), s.Window).quoRem(s.Limit)
	return ns
}

// Pause lets no new request start for length nanoseconds, which spec.CheckPause must accept. A bucket that
// is already unavailable for longer stays so. stored is as in Decide, and the caller must store *b together
// with spec. The result is a denial whose WaitMS is the time until one unit could start.
//
// The pause is stored as the units that the bucket earns meanwhile. So Refund shortens it, and so does a
// request with a faster rate or a larger burst. Requests with an ID cannot return these units.
func Pause(stored, spec Spec, b *Bucket, now, length int64) Decision {
	if stored != spec {
		// An earlier pause keeps its end. Its units would take another time at the new rate.
		if stored.Algorithm <= LeakyBucket {
			earlier := stored.waitFor(b, now, stored.usedAfterPause())
			length = min(max(length, earlier), spec.longestPause())
		}
		b.setCounts(counts{})
		if !keepsIDs(stored, spec) {
			b.Reservations = nil
		}
	}
	paused := product(length, spec.Limit).plus(product(spec.usedAfterPause(), spec.Window))
	units := paused.ceilQuo(spec.Window)
	if backlog(spec.params(), b.counts(), now).atMost(paused) {
		b.setCounts(withBacklog(spec.params(), now, paused))
	}
	b.C = max(b.C, units-spec.Burst)
	b.Reservations.recordAnonymous(now, units)
	return Decision{
		Limit:   spec.Burst,
		WaitMS:  toMS(spec.waitFor(b, now, max(spec.usedAfterPause()-1, 0))),
		ResetMS: toMS(spec.fullIn(b, now, 0)),
	}
}
