package limit

// This file decides requests that have an ID. The first call with an ID charges an initial cost.
// Later calls with the same ID raise or lower that cost, or end the request.

// IDState is what a bucket knows about a request ID.
type IDState uint8

// The values of IDState.
const (
	IDUnknown  IDState = iota // the ID is new or expired: a call without End can be denied
	IDInFlight                // the request has not ended: a call sets its cost and is allowed
	IDEnded                   // the request has ended: a call only repeats the last reply
)

// maxCharges is the most entries that one request can have in the bucket's list of charges, which
// bounds the CPU time of each of its calls. If the request raises its cost further, the units are
// still charged, but lowering the cost may not return them.
const maxCharges = 64

// StateOf returns whether a request under spec would find id unknown, in flight or ended in b. stored
// is the spec under which b was last charged.
func StateOf(stored, spec Spec, b *Bucket, now int64, id uint64) IDState {
	if !keepsIDs(stored, spec) {
		return IDUnknown
	}
	var buf [4]int
	if len(b.Reservations.charges(new(withShorterLease(stored, spec)), id, now, buf[:0])) > 0 {
		return IDInFlight
	}
	if _, ok := b.Reservations.reply(&stored, id, now); ok {
		return IDEnded
	}
	return IDUnknown
}

// Reserved returns the cost of the request id in b, or 0 if it is not in flight.
func Reserved(spec Spec, b *Bucket, now int64, id uint64) int64 {
	if b.Reservations == nil {
		return 0
	}
	var buf [4]int
	return b.Reservations.inFlight.cost(b.Reservations.charges(&spec, id, now, buf[:0]))
}

// keepsIDs reports whether a bucket's request IDs stay valid when its spec changes from stored to
// spec. They do, unless a concurrency limit becomes a rate limit or the reverse.
func keepsIDs(stored, spec Spec) bool {
	return (stored.Algorithm == Concurrency) == (spec.Algorithm == Concurrency)
}

// withShorterLease returns stored, with the shorter Window of the two specs if both are concurrency
// limits. Their Window is the lease: how long a request holds units after its last call. So a shorter
// lease applies at once, and a longer one does not bring back expired requests.
func withShorterLease(stored, spec Spec) Spec {
	if stored.Algorithm == Concurrency && spec.Algorithm == Concurrency {
		stored.Window = min(stored.Window, spec.Window)
	}
	return stored
}

// decideID implements DecideSince for a request with an ID, and writes the decision to d. With
// req.AtMost, it lowers req.Cost to the units granted, and with req.Once it sets req.End.
func decideID(stored, spec *Spec, b *Bucket, charged, now int64, req *Request, d *Decision) (changed bool) {
	same := stored == spec || *stored == *spec
	if !same {
		stored = new(withShorterLease(*stored, *spec))
	}
	var buf [4]int
	var ids *Reservations
	if same || keepsIDs(*stored, *spec) {
		ids = b.Reservations
	}
	own := ids.charges(stored, req.ID, now, buf[:0]) // the positions of the request's charges
	if len(own) == 0 {
		if reply, ended := ids.reply(stored, req.ID, now); ended {
			*d = Decision{Allowed: 1, Limit: spec.Burst, Remaining: min(reply.Remaining, spec.Burst), ResetMS: reply.ResetMS}
			return false
		}
	}
	switch {
	case len(own) > 0:
		// With AtMost, a repeated call gets no more units than its ID already has. Otherwise a retry
		// could take the units that the first call was refused.
		if req.AtMost {
			req.Cost = min(req.Cost, b.Reservations.inFlight.cost(own))
		}
	case req.End || !req.Peek && same && req.Cost <= spec.Burst-roundUp(spec.used(b, now)):
		// Allow the whole cost: it fits, or the call ends its request and cannot be denied.
	default:
		*d, _ = DecideSince(*stored, *spec, b, charged, now, Request{Cost: req.Cost, AtMost: req.AtMost, Peek: true})
		if d.Allowed == 0 || req.Peek && req.Cost > 0 {
			return false
		}
		if req.AtMost {
			req.Cost = d.Allowed
		}
	}

	if req.Peek {
		*d = peekCost(*stored, *spec, rebased(*stored, *spec, *b, charged, now), now, *req, own)
		return false
	}
	req.End = req.Ends()
	if !same {
		*b = rebased(*stored, *spec, *b, charged, now)
	}
	if b.Reservations == nil {
		b.Reservations = newReservations()
	}
	setCost(stored, spec, b, now, req, own)
	d.setAllowed(spec, b, now, req, 0)
	if r := b.Reservations; req.End {
		r.inFlight.clearIfUnused()
		r.addEnded(spec, IDEntry[Reply]{req.ID, r.stamp(now), Reply{d.Remaining, d.ResetMS}}, now)
	}
	return true
}

// setCost makes req.Cost the total cost of req.ID, even if b has too few units left. b must have been
// converted to spec, and own holds the positions of the request's charges in b.Reservations.
func setCost(stored, spec *Spec, b *Bucket, now int64, req *Request, own []int) {
	r := b.Reservations
	if spec.Algorithm == Concurrency {
		// If the new spec lets requests hold their units for longer (Window), first delete the
		// requests that expired under the stored spec. Otherwise their units would count again.
		if leases := r.InFlight(); stored.Window < spec.Window && len(leases) > 0 && now-leases[0].At >= stored.Window {
			r.inFlight.compact(now-stored.Window, false)
		}
		setLease(*spec, r, now, *req)
	} else {
		setCharge(spec, b, now, req, own)
		holdPause(spec, b, now)
	}
}

// setAllowed fills d with a decision that allows req. more is the number of units to count as used in
// addition to those in b, so that a peek can report a charge without making it.
func (d *Decision) setAllowed(spec *Spec, b *Bucket, now int64, req *Request, more int64) {
	whole, part := spec.used(b, now)
	d.Allowed, d.Limit, d.Remaining = 1, spec.Burst, max(unused(spec.Burst, whole, part)-more, 0)
	d.WaitMS, d.ResetMS = 0, toMS(spec.fullIn(b, now, more))
	d.showPause(spec, b, now)
	if req.AtMost {
		d.Allowed = req.Cost
	}
}

// setCharge sets the total cost of req.ID under a rate limit: it charges or returns the difference
// from the previous cost, and updates the list of charges. own holds the request's positions there.
func setCharge(spec *Spec, b *Bucket, now int64, req *Request, own []int) {
	list, at := &b.Reservations.inFlight, b.Reservations.stamp(now)
	for _, i := range own {
		list.entries[i].At = at
	}
	more := req.Cost - list.cost(own)
	if more < 0 {
		lowerCost(spec, b, own, -more)
	}
	more = overdraw(spec, b, now, more)
	if more > 0 && !req.End {
		b.Reservations.raises++
	}

	switch {
	case req.End:
		list.forget(req.ID, true)
		list.addAnonymous(more)
	case len(own) == 0:
		// Delete any charges that an expired request with the same ID left in the list.
		list.forget(req.ID, true)
		b.Reservations.push(spec, req.ID, at, more, now)
		list.ids++
	case more == 0:
	case laterUnits(list, own[len(own)-1]) == 0:
		list.adjust(own[len(own)-1], more, 0)
	case len(own) < maxCharges:
		b.Reservations.push(spec, req.ID, at, more, now)
	default:
		list.adjust(own[len(own)-1], more, 0)
		list.addAnonymous(more)
	}
}

// laterUnits returns the units that were charged after charge i.
func laterUnits(list *chargeList, i int) int64 {
	return list.unitsFrom(i) - list.entries[i].Value.Units
}

// lowerCost removes n units from a request's charges, newest first. The bucket gets back only the
// units that it has not refilled yet.
func lowerCost(spec *Spec, b *Bucket, own []int, n int64) {
	r := b.Reservations
	for k := len(own) - 1; k >= 0 && n > 0; k-- {
		units := min(n, r.inFlight.entries[own[k]].Value.Units)
		// Return the units as of the bucket's latest charge. If the clock went back, the current
		// time would make refilled units look used again.
		spec.release(b, r.lastCharge, laterUnits(&r.inFlight, own[k]), units)
		r.inFlight.adjust(own[k], -units, 0)
		n -= units
	}
}

// overdraw charges up to n units, even beyond the capacity, and returns the number charged. It
// charges fewer than n only if the used units would exceed Spec.MaxUsed.
func overdraw(spec *Spec, b *Bucket, now, n int64) int64 {
	if n <= 0 {
		return 0
	}
	used := roundUp(spec.used(b, now))
	if n > spec.Burst-used {
		if n = min(n, spec.MaxUsed()-used); n <= 0 {
			return 0
		}
	}
	spec.take(b, now, n)
	if !algorithms[spec.Algorithm].windowed {
		b.C = max(used+n-spec.Burst, 0)
	}
	return n
}

// chargeable returns the units that can be charged before the bucket reaches Spec.MaxUsed.
func chargeable(spec Spec, b Bucket, now int64) int64 {
	return max(spec.MaxUsed()-roundUp(spec.used(&b, now)), 0)
}

// Cancel returns the units that request id still uses to the bucket, and deletes the ID, so that its
// next call is decided as a new request. It does nothing if id is unknown or has ended.
func Cancel(spec Spec, b *Bucket, now int64, id uint64) {
	var buf [4]int
	own := b.Reservations.charges(&spec, id, now, buf[:0])
	if len(own) == 0 {
		return
	}
	if spec.Algorithm != Concurrency {
		setCharge(&spec, b, now, &Request{ID: id}, own)
	}
	b.Reservations.inFlight.forget(id, spec.Algorithm != Concurrency)
}

// Exhaust leaves b with no available units as of the time at, for use after a possible data loss.
// Unlike Spent, it keeps b's request IDs and its debt (units used beyond the capacity). The requests
// in flight cannot return the units that Exhaust charges.
func Exhaust(spec Spec, b *Bucket, at int64) {
	// If b has used more than its capacity, it keeps those units. Some may have been charged after
	// the time at, and emptying b must not make them expire sooner.
	switch used := roundUp(spec.used(b, at)); {
	case spec.Algorithm == Concurrency:
		spec.take(b, at, spec.Burst)
		return
	case used <= spec.Burst:
		spent := Spent(spec, at)
		b.setCounts(spent.counts())
	case spec.Algorithm == SlidingLog:
		b.Log = spec.withUsage(max(at, b.Log.last(at)), min(used, MaxUnits), 0, 1).Log
	case spec.Algorithm == SlidingWindow:
		b.setCounts(counts{A: slidingNow(spec.params(), b.counts(), at).A, B: min(used, MaxUnits)})
	}
	b.Reservations.recordAnonymous(at, MaxAfter)
}

// recordAnonymous records that a rate limit charged n units without an ID.
func (r *Reservations) recordAnonymous(now, n int64) {
	if r != nil {
		r.lastCharge = max(r.lastCharge, now)
		r.inFlight.addAnonymous(n)
	}
}

// recordRefund records that a rate limit got n units back without an ID.
func (r *Reservations) recordRefund(spec *Spec, now, n int64) {
	if r != nil {
		r.lastCharge = max(r.lastCharge, now)
		r.inFlight.removeAnonymous(n, now-spec.idTTL())
	}
}

// The following functions predict the reply to a call with an ID. The store may peek before any such call, so a
// peek must not copy the bucket's IDs or its log.

// peekCost returns the decision that req would get if its ID's total cost were set to req.Cost. It
// does not change b. own holds the positions of the request's charges in b.Reservations.
func peekCost(stored, spec Spec, b Bucket, now int64, req Request, own []int) Decision {
	r, held := b.Reservations, int64(0)
	if len(own) > 0 {
		held = r.inFlight.cost(own)
	}
	switch {
	case spec.Algorithm == Concurrency:
		return peekLease(stored, spec, r, now, req, own)
	case req.Cost >= held:
		var d Decision
		d.setAllowed(&spec, &b, now, &req, min(req.Cost-held, chargeable(spec, b, now)))
		return d
	case spec.Algorithm == SlidingLog:
		b.Log = loweredLog(spec, b, now, own, held-req.Cost)
	default:
		for k, removed := len(own)-1, int64(0); removed < held-req.Cost; k-- {
			units := min(held-req.Cost-removed, r.inFlight.entries[own[k]].Value.Units)
			spec.release(&b, max(r.lastCharge, now), laterUnits(&r.inFlight, own[k])-removed, units)
			removed += units
		}
	}
	var d Decision
	d.setAllowed(&spec, &b, now, &req, 0)
	return d
}

// loweredLog returns a summary of b.Log as it would be after a request lowered its cost by n units,
// so that a peek need not copy the log. The summary is one entry with all used units and the time of
// the newest one, or nil if no units stay used.
func loweredLog(spec Spec, b Bucket, now int64, own []int, n int64) *Log {
	list := &b.Reservations.inFlight
	used, _ := spec.used(&b, now)
	left, fromEnd := used, int64(0) // fromEnd counts the removed units after the newest remaining unit
	for k := len(own) - 1; n > 0; k-- {
		units, later := min(n, list.entries[own[k]].Value.Units), laterUnits(list, own[k])
		left -= min(max(used-later, 0), units)
		if later == fromEnd {
			fromEnd += units
		}
		n -= units
	}
	if left == 0 {
		return nil
	}
	return &Log{ring: []logEntry{{at: b.Log.at(b.Log.lastAbove(fromEnd)), sum: left}}, n: 1}
}

// peekLease returns the decision that an allowed call with an ID would get from a concurrency limit,
// without taking or releasing units.
func peekLease(stored, spec Spec, r *Reservations, now int64, req Request, own []int) Decision {
	if stored.Algorithm != Concurrency {
		stored = spec
	}
	others, fromEnd := leasedUnits(stored, r, now), int64(0)
	if len(own) > 0 {
		others -= r.inFlight.cost(own)
		if laterUnits(&r.inFlight, own[0]) == 0 {
			fromEnd = r.inFlight.cost(own)
		}
	}
	d := Decision{Allowed: 1, Limit: spec.Burst, Remaining: unused(spec.Burst, others, 0)}
	if req.AtMost {
		d.Allowed = req.Cost
	}
	if req.Cost > 0 && !req.End {
		d.Remaining, d.ResetMS = unused(spec.Burst, others+req.Cost, 0), toMS(newLeaseTime(spec, r, now))
	} else if others > 0 {
		d.ResetMS = toMS(leaseWaitFor(spec, r, now, fromEnd))
	}
	return d
}
