package limit_test

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

// Durations and the start time of the tests, in nanoseconds.
const (
	second = 1_000_000_000
	minute = 60 * second
	hour   = 60 * minute
	day    = 24 * hour
	epoch  = 1_700_000_000 * second // a time in 2023, 20 s after a whole minute
)

// mustSpec returns a Spec, and fails the test if the arguments are invalid.
func mustSpec(tb testing.TB, a limit.Algorithm, units, window, burst int64) limit.Spec {
	tb.Helper()
	spec, err := limit.DefaultBounds().Spec(a, units, window, burst)
	if err != nil {
		tb.Fatalf("Spec(%v, %d, %d, %d): %v", a, units, window, burst, err)
	}
	return spec
}

// key holds one bucket with the spec and time of its last charge, as a store would.
type key struct {
	tb      rapid.TB
	stored  limit.Spec
	bucket  limit.Bucket
	used    bool
	charged int64
}

// decideUnchecked decides req. If it charges the bucket, it records the spec and the time.
func (k *key) decideUnchecked(spec limit.Spec, now int64, req limit.Request) (d limit.Decision, changed bool) {
	if !k.used {
		k.stored = spec
	}
	d, changed = limit.DecideSince(k.stored, spec, &k.bucket, k.charged, now, req)
	if changed {
		k.stored, k.used, k.charged = spec, true, now
	}
	return d, changed
}

// decide decides req and checks the invariants that hold for every decision.
func (k *key) decide(spec limit.Spec, now int64, req limit.Request) limit.Decision {
	k.tb.Helper()
	before := k.dump()
	d, changed := k.decideUnchecked(spec, now, req)
	desc := fmt.Sprintf("%+v of %+v at %d: %+v", req, spec, now, d)
	if d.Remaining < 0 || d.Remaining > d.Limit || d.Limit != spec.Capacity() {
		k.tb.Fatalf("%s: remaining outside 0..limit", desc)
	}
	if d.Allowed < 0 || d.ResetMS < 0 || d.WaitMS < -1 || d.Allowed == 0 && d.WaitMS == 0 {
		k.tb.Fatalf("%s: out of range", desc)
	}
	if want := d.Allowed > 0 && req.Cost > 0 && !req.Peek; changed != want {
		k.tb.Fatalf("%s: changed = %v, want %v", desc, changed, want)
	}
	if !changed {
		if after := k.dump(); after != before {
			k.tb.Fatalf("%s: changed the state from %s to %s", desc, before, after)
		}
		return d
	}
	if left := limit.Remaining(spec, &k.bucket, now); left != d.Remaining {
		k.tb.Fatalf("%s: then %d remain", desc, left)
	}
	return d
}

// one requests one unit.
func (k *key) one(spec limit.Spec, now int64) limit.Decision {
	k.tb.Helper()
	return k.decide(spec, now, limit.Request{Cost: 1})
}

// fullIn returns the nanoseconds until the key's bucket is full.
func (k *key) fullIn(now int64) int64 { return limit.FullIn(k.stored, &k.bucket, now) }

// dump returns the bucket's complete state as text, including the unused part of a log's ring.
func (k *key) dump() string {
	if k.bucket.Log == nil {
		return fmt.Sprintf("%+v", k.bucket)
	}
	return fmt.Sprintf("%+v %+v", k.bucket, *k.bucket.Log)
}

// genSpec generates valid specs, from small values up to the bounds.
func genSpec(algorithms ...limit.Algorithm) *rapid.Generator[limit.Spec] {
	if len(algorithms) == 0 {
		algorithms = rateAlgorithms()
	}
	return rapid.Custom(func(t *rapid.T) limit.Spec {
		a := rapid.SampledFrom(algorithms).Draw(t, "algorithm")
		units := rapid.OneOf(
			rapid.Int64Range(1, 12),
			rapid.Int64Range(1, limit.MaxUnits),
			rapid.SampledFrom([]int64{1, 3, 100, 1_000_000, limit.MaxUnits - 1, limit.MaxUnits}),
		).Draw(t, "limit")
		if a == limit.SlidingLog {
			units = min(units, limit.DefaultBounds().MaxLog)
		}
		window := rapid.OneOf(
			rapid.Int64Range(limit.MinWindow, 20*limit.MinWindow),
			rapid.Int64Range(limit.MinWindow, limit.MaxWindow),
			rapid.SampledFrom([]int64{limit.MinWindow, second, 13 * second, minute, day, limit.MaxWindow}),
		).Draw(t, "window")
		burst := int64(0)
		if isBucket(a) {
			bound := int64(limit.MaxUnits)
			if days := int64(73_000) * day / window; units <= bound/days {
				bound = units * days
			}
			burst = rapid.OneOf(
				rapid.Int64Range(0, min(20, bound)),
				rapid.Int64Range(1, bound),
				rapid.Just(bound),
			).Draw(t, "burst")
		}
		spec, err := limit.DefaultBounds().Spec(a, units, window, burst)
		if err != nil {
			t.Fatalf("drew a bad spec: %v", err)
		}
		return spec
	})
}

// genSmallSpec generates small specs of similar size, so that switching between them affects
// decisions.
func genSmallSpec(algorithms ...limit.Algorithm) *rapid.Generator[limit.Spec] {
	if len(algorithms) == 0 {
		algorithms = rateAlgorithms()
	}
	return rapid.Custom(func(t *rapid.T) limit.Spec {
		a := rapid.SampledFrom(algorithms).Draw(t, "algorithm")
		units := rapid.Int64Range(1, 12).Draw(t, "limit")
		window := rapid.OneOf(
			rapid.SampledFrom([]int64{10 * ms, second}),
			rapid.Int64Range(5*ms, 20*ms),
		).Draw(t, "window")
		burst := int64(0)
		if isBucket(a) {
			burst = rapid.Int64Range(0, 20).Draw(t, "burst")
		}
		spec, err := limit.DefaultBounds().Spec(a, units, window, burst)
		if err != nil {
			t.Fatalf("drew a bad spec: %v", err)
		}
		return spec
	})
}

// genRequest generates requests, favoring small costs and costs close to the capacity.
func genRequest(capacity int64) *rapid.Generator[limit.Request] {
	return rapid.Custom(func(t *rapid.T) limit.Request {
		cost := rapid.OneOf(
			rapid.Just(int64(1)),
			rapid.Int64Range(0, 3),
			rapid.Int64Range(0, max(1, capacity/8)),
			rapid.Int64Range(0, capacity),
			rapid.Int64Range(max(0, capacity-2), min(capacity+1, limit.MaxUnits)),
			rapid.Int64Range(0, limit.MaxUnits),
		).Draw(t, "cost")
		return limit.Request{
			Cost:   cost,
			AtMost: cost > 0 && rapid.Bool().Draw(t, "atmost"),
			Peek:   rapid.SampledFrom([]bool{false, false, false, true}).Draw(t, "peek"),
		}
	})
}

// clock is a simulated clock that moves in random steps. It stays within 31 years of its start, so
// that all time differences in a bucket fit an int64.
type clock struct{ now, first, last int64 }

func newClock(start int64) *clock {
	const span = 1_000_000_000 * second // 31 years
	return &clock{now: start, first: max(0, start-span), last: start + span}
}

// step moves the clock by a random amount and returns the new time. It favors window boundaries and
// the last decision's wait and reset times. If rewind is set, the clock may go back.
func (c *clock) step(t *rapid.T, spec limit.Spec, last limit.Decision, rewind bool) int64 {
	wait, reset := min(max(last.WaitMS, 0), 1<<40), min(last.ResetMS, 1<<40)
	steps := []*rapid.Generator[int64]{
		rapid.Just(int64(0)),
		rapid.Int64Range(0, 3),
		rapid.Int64Range(0, 5*ms),
		rapid.Int64Range(0, spec.Window),
		rapid.Int64Range(0, 3*spec.Window),
		rapid.SampledFrom([]int64{max(0, wait*ms-ms), wait * ms, max(0, reset*ms-ms), reset * ms}),
		rapid.SampledFrom([]int64{spec.Window - 1, spec.Window, spec.Window + 1, spec.Window - c.now%spec.Window}),
	}
	if rewind {
		steps = append(steps, rapid.OneOf(
			rapid.Int64Range(-5*ms, 0),
			rapid.Int64Range(-2*spec.Window, 0),
			rapid.Int64Range(-50*365*day, 0),
		))
	}
	c.now += rapid.OneOf(steps...).Draw(t, "step")
	c.now = min(max(c.now, c.first), c.last)
	return c.now
}

// rateAlgorithms returns the algorithms that limit a rate, which are all except Concurrency.
func rateAlgorithms() []limit.Algorithm {
	return slices.DeleteFunc(limit.AllAlgorithms(), func(a limit.Algorithm) bool { return a == limit.Concurrency })
}
