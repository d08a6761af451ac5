package limit_test

import (
	"math"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

// idAlgorithms returns the algorithms that accept IDs. The last one is Concurrency.
func idAlgorithms() []limit.Algorithm {
	return []limit.Algorithm{limit.TokenBucket, limit.SlidingLog, limit.SlidingWindow, limit.FixedWindow, limit.Concurrency}
}

// choices is a test's source of random numbers: it returns a number in 0..n-1. It can draw from the
// property testing library rapid or from fuzz input, so both run the same scenarios.
type choices func(n int) int

func pick[T any](c choices, values ...T) T { return values[c(len(values))] }

// A scenario makes random calls on one key, and checks the results.
type scenario func(tb rapid.TB, c choices, a limit.Algorithm)

func checkScenario(t *testing.T, run scenario, algorithms []limit.Algorithm) {
	t.Helper()
	for _, a := range algorithms {
		t.Run(a.String(), rapid.MakeCheck(func(t *rapid.T) {
			numbers := rapid.Uint32()
			run(t, func(n int) int { return int(numbers.Draw(t, "choice") % uint32(n)) }, a)
		}))
	}
}

// unevenCalendar has windows that are alternately half and one and a half times the nominal length.
func unevenCalendar(nominal int64) *limit.Calendar {
	return &limit.Calendar{Text: "uneven", Window: func(now int64) (start, end int64) {
		start = now - now%(2*nominal)
		if now < start+nominal/2 {
			return start, start + nominal/2
		}
		return start + nominal/2, start + 2*nominal
	}}
}

func (c choices) spec(a limit.Algorithm) limit.Spec {
	units := pick[int64](c, 10, 37, 3, 1, 1000, limit.MaxUnits)
	spec := limit.Spec{Algorithm: a, Limit: units, Burst: units, Window: pick[int64](c, 10*second, hour, 7*ms, ms, limit.MaxWindow)}
	if a == limit.TokenBucket {
		spec.Burst = pick(c, units, units, 20, spec.MaxUsed())
	}
	if a == limit.FixedWindow && c(2) == 1 {
		spec.Calendar = unevenCalendar(spec.Window)
	}
	return spec
}

func (c choices) request(spec limit.Spec) limit.Request {
	req := limit.Request{ID: uint64(c(pick(c, 3, 4, 16))), Cost: pick(c, 1, 0, 2, 3, 5, spec.Burst/7, spec.Burst/3)}
	if c(10) == 9 {
		req.Cost = pick(c, spec.Burst, min(3*spec.Burst, limit.MaxUnits), limit.MaxUnits)
	}
	if spec.Algorithm.Check(req) != nil {
		req.ID = 1
	}
	req.End = req.ID != 0 && c(5) == 4
	req.AtMost = !req.End && req.Cost > 0 && c(8) == 7
	return req
}

// pause returns a random number of nanoseconds by which to advance the clock. It is mostly a fraction
// of the window, and sometimes just enough, or 1 ns too little, for a window or an ID to expire.
func (c choices) pause(spec limit.Spec, now int64) int64 {
	w := spec.Window
	if c(4) == 3 {
		return pick(c, w, w-now%w, 10*second, 10*minute) - int64(c(2))
	}
	return pick(c, 1, w/50, w/10, w/3)
}

// contents returns a deep copy of the bucket's data.
func (k *key) contents() []any {
	b, r := k.bucket, k.bucket.Reservations
	all := []any{b.A, b.B, b.C, slices.Clone(r.InFlight()), slices.Clone(r.Ended())}
	for at, units := range b.Log.All() {
		all = append(all, at, units)
	}
	return all
}

// call decides req. It checks that a peek predicts the reply, that peeks and denials change nothing,
// and that the memory for request IDs grows by no more than MaxGrowth predicts.
func (k *key) call(spec limit.Spec, now int64, req limit.Request) limit.Decision {
	before, peek := k.contents(), req
	peek.Peek = true
	want, changed := k.decideUnchecked(spec, now, peek)
	if changed || !reflect.DeepEqual(before, k.contents()) {
		k.tb.Fatalf("%+v changed %v to %v", peek, before, k.contents())
	}
	maxBytes := k.bucket.Reservations.Bytes() + k.bucket.Reservations.MaxGrowth(req)
	if (spec.Algorithm == limit.Concurrency) != (k.stored.Algorithm == limit.Concurrency) {
		maxBytes += 200
	}
	d, changed := k.decideUnchecked(spec, now, req)
	switch {
	case d != want:
		k.tb.Fatalf("%+v of %+v on %v: got %+v, but the peek got %+v", req, spec, before, d, want)
	case !changed && !reflect.DeepEqual(before, k.contents()):
		k.tb.Fatalf("%+v changed %v to %v without reporting it", req, before, k.contents())
	case k.bucket.Reservations.Bytes() > maxBytes:
		k.tb.Fatalf("%+v: the IDs grew to %d bytes, want at most %d", req, k.bucket.Reservations.Bytes(), maxBytes)
	}
	return d
}

// usedUnits returns the used units, including debt, rounded up.
func (k *key) usedUnits(now int64) int64 {
	huge := k.stored
	huge.Burst = math.MaxInt64 / 2
	d, _ := limit.Decide(k.stored, huge, &k.bucket, now, limit.Request{})
	return huge.Burst - d.Remaining
}

// keeper simulates what package state does to a key's request IDs between decisions: it trims, copies
// and restores them. None of that may change a reply.
type keeper struct {
	replica *limit.Reservations
	since   uint64
}

// run simulates one random event on k's request IDs: a sweep, a restart, an update of the replica, or
// a takeover by the replica. If all IDs have expired, it deletes them instead.
func (p *keeper) run(c choices, k *key, now int64) {
	r := k.bucket.Reservations
	switch action := c(4); {
	case r.Expired(k.stored, now):
		k.bucket.Reservations, *p = nil, keeper{}
	case action == 0:
		r.Trim(k.stored, now)
	case action == 1:
		r, _ = r.Copy(k.stored, now, 0)
		k.bucket.Reservations, *p = limit.RestoreReservations(slices.Clone(r.InFlight()), slices.Clone(r.Ended()), now), keeper{}
	default:
		if r, p.since = r.Copy(k.stored, now, p.since); r == nil || p.replica == nil {
			p.replica = r
		} else {
			p.replica.Merge(k.stored, r, now)
		}
		if action == 3 {
			k.bucket.Reservations, *p = p.replica, keeper{}
		}
	}
}
