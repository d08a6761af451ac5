package limit

import "sort"

// concurrency allows at most Limit units in use at once. A request holds its units until it ends,
// or until its lease expires: Window nanoseconds after its last call.
//
// Its only state is Bucket.Reservations, which has one charge per request, sorted by time.
// So the methods in algorithm.go call the functions of this file directly.
var concurrency = algorithm{name: "concurrency", windowed: true}

// leasedUnits returns the units in use under a concurrency limit: those that were not released and
// have not expired. It returns 0 for other algorithms.
func leasedUnits(spec Spec, r *Reservations, now int64) int64 {
	leases := r.InFlight()
	if len(leases) == 0 || spec.Algorithm != Concurrency {
		return 0
	}
	return r.inFlight.unitsFrom(sort.Search(len(leases), func(i int) bool { return now-leases[i].At < spec.Window }))
}

// newLeaseTime returns the nanoseconds until units taken now from a concurrency limit expire. That is
// Window, or more if the clock went back.
func newLeaseTime(spec Spec, r *Reservations, now int64) int64 {
	if r == nil {
		return spec.Window
	}
	return addSat(max(r.lastCall-now, 0), spec.Window)
}

// leaseWaitFor returns the nanoseconds until at most maxUsed units of a concurrency limit are in use,
// assuming that units only expire and no request releases them.
func leaseWaitFor(spec Spec, r *Reservations, now, maxUsed int64) int64 {
	if r != nil {
		if i := r.inFlight.lastAbove(maxUsed); i >= 0 {
			return max(addSat(r.inFlight.entries[i].At-now, spec.Window), 0)
		}
	}
	return 0
}

// leaseAnonymously takes n units of a concurrency limit without a request ID. No request can release
// them, so they stay in use until they expire after Window.
func leaseAnonymously(spec Spec, b *Bucket, now, n int64) {
	if b.Reservations == nil {
		b.Reservations = newReservations()
	}
	b.Reservations.push(&spec, 0, b.Reservations.stamp(now), min(n, MaxUnits), now)
}

// setLease makes req.ID hold req.Cost units of a concurrency limit, in place of its earlier units,
// and restarts their expiry. With req.End, it only releases the earlier units.
func setLease(spec Spec, r *Reservations, now int64, req Request) {
	r.inFlight.forget(req.ID, false)
	if !req.End {
		r.push(&spec, req.ID, r.stamp(now), req.Cost, now)
		r.inFlight.ids++
	}
}
