package limit

// Taken records one charge, so that GiveBack can undo it even after other requests. It is needed
// when another node denies the same request a moment later.
type Taken struct {
	spec  Spec
	units int64
	// after is the bucket right after the charge, without its Log. For a sliding-log, A is the time
	// of the charge. For a token-bucket, Without subtracts earlier charges that were given back, so
	// that after never overstates the used units.
	after    counts
	returned wide // token-bucket only: the refill time that GiveBack removed, in 1/Limit ns

	ids    *Reservations // the bucket's IDs at the time of the charge, or nil
	raises uint32        // ids.raises at the charge; lets GiveBack detect later charges with an ID
}

// Took records a charge of the given units. Call it right after Decide has charged b under spec.
func Took(spec Spec, b *Bucket, units int64) Taken {
	t := Taken{spec: spec, units: units, after: counts{A: b.A, B: b.B}}
	if b.Log != nil {
		t.after = counts{A: b.Log.last(0)}
	}
	if r := b.Reservations; r != nil {
		t.ids, t.raises = r, r.raises
	}
	return t
}

// Units returns the units that were charged.
func (t *Taken) Units() int64 { return t.units }

// GiveBack undoes the part of the charge t that has not been refilled, and reports whether it
// succeeded. It fails if more of the spec has changed than the limit of a window, if t's window has ended, or if later
// requests are queued in a leaky-bucket. The bucket never ends up with more units than it would have without t.
//
// The caller must discard t when a request with an ID lowers its cost or is canceled, because t may
// then refill earlier than recorded.
func GiveBack(spec Spec, b *Bucket, now int64, t *Taken) bool {
	if !keepsState(t.spec, spec) || spec.Algorithm == Concurrency {
		return false
	}
	next, ok := algorithms[spec.Algorithm].giveBack(spec.params(), b.counts(), now, t)
	if !ok {
		return false
	}
	r := b.Reservations
	b.setCounts(next)
	// Remove t's units from the list of charges in r too. If a request with an ID has been charged
	// since t, their position in the list is unknown. Then they stay in it, and earlier requests may
	// return fewer units when they lower their costs.
	if r != nil && r == t.ids && r.raises == t.raises {
		units := t.units
		if spec.Algorithm == TokenBucket {
			units, _ = t.returned.quoRem(spec.Window)
		}
		r.recordRefund(&spec, now, units)
	}
	return true
}

// Without updates t after an earlier charge of the same bucket was given back, so that giving back
// t does not return too many units.
func (t *Taken) Without(earlier *Taken, now int64) {
	if t.spec == earlier.spec && t.spec.Algorithm == TokenBucket {
		t.after = withBacklog(t.spec.params(), now, backlog(t.spec.params(), t.after, now).minus(earlier.returned))
	}
}

// gcraGiveBack undoes the token-bucket charge t by shortening the time until the bucket is full. It
// removes at most the time that would remain if no request had followed t, because later requests
// may have used the units refilled since.
func gcraGiveBack(spec params, b counts, now int64, t *Taken) (counts, bool) {
	t.returned = backlog(spec, t.after, now)
	if own := product(t.units, spec.Window); own.atMost(t.returned) {
		t.returned = own
	}
	return reduceBacklog(spec, b, now, t.returned), true
}

// queueGiveBack undoes a leaky-bucket charge only if it is last in the queue, because later
// requests have already received their start times.
func queueGiveBack(spec params, b counts, now int64, t *Taken) (counts, bool) {
	if b.A != t.after.A || b.B != t.after.B {
		return b, false
	}
	return withBacklog(spec, now, backlog(spec, b, now).minus(product(t.units, spec.Window))), true
}

func logGiveBack(_ params, b counts, _ int64, t *Taken) (counts, bool) {
	return b, b.Log.giveBack(t.after.A, t.units)
}

// windowGiveBack builds the giveBack function of a window algorithm, which undoes a charge only
// within the same window. advance moves a bucket to the current window.
func windowGiveBack(advance func(params, counts, int64) counts) func(params, counts, int64, *Taken) (counts, bool) {
	return func(spec params, b counts, at int64, t *Taken) (counts, bool) {
		b = advance(spec, b, at)
		if b.A != t.after.A || b.B < t.units {
			return b, false
		}
		b.B -= t.units
		return b, true
	}
}
