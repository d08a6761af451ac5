package limit_test

import (
	"math"
	"math/big"
	"math/bits"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

// earned returns floor(units*span/window), or a huge value if the result could overflow.
func earned(units, window, span int64) int64 {
	hi, lo := bits.Mul64(uint64(units), uint64(span))
	if hi >= uint64(window)/8 {
		return math.MaxInt64 / 4
	}
	n, _ := bits.Div64(hi, lo, uint64(window))
	return int64(n)
}

// history lists the requests for one key in order. Denied requests have 0 units.
type history []admission

// check fails the test if any run of consecutive requests got more units than allowance permits for
// its time span.
func (h history) check(t rapid.TB, allowance func(from, to int64) int64) {
	t.Helper()
	for i := range h {
		from, to, sum := h[i].at, h[i].at, int64(0)
		for _, a := range h[i:] {
			from, to = min(from, a.at), max(to, a.at) // the clock may go back
			sum += a.units
			if bound := allowance(from, to); sum > bound {
				t.Fatalf("%d units passed in the %d ns from %d, want at most %d", sum, to-from, from, bound)
			}
		}
	}
}

// randomHistory sends random requests at random times and returns the units granted. If rewind is
// set, the clock may also go back.
func randomHistory(t *rapid.T, spec limit.Spec, rewind bool) history {
	k, clock := &key{tb: t}, newClock(rapid.Int64Range(0, 2*epoch).Draw(t, "start"))
	var h history
	var last limit.Decision
	for range rapid.IntRange(1, 60).Draw(t, "steps") {
		now := clock.step(t, spec, last, rewind)
		req := genRequest(spec.Capacity()).Draw(t, "request")
		last = k.decide(spec, now, req)
		units := int64(0)
		if last.Allowed > 0 && !req.Peek {
			units = req.Cost
			if req.AtMost {
				units = last.Allowed
			}
		}
		h = append(h, admission{now, units})
	}
	return h
}

// Every algorithm except fixed-window allows at most the burst plus the refill in any interval,
// even if the clock goes back.
func TestEveryIntervalAllowsAtMostBurstPlusRefill(t *testing.T) {
	for _, a := range rateAlgorithms() {
		if a == limit.FixedWindow {
			continue
		}
		for name, specs := range map[string]*rapid.Generator[limit.Spec]{"small": genSmallSpec(a), "all": genSpec(a)} {
			t.Run(a.String()+"/"+name, func(t *testing.T) {
				rapid.Check(t, func(t *rapid.T) {
					spec := specs.Draw(t, "spec")
					rewind := rapid.Bool().Draw(t, "back")
					randomHistory(t, spec, rewind).check(t, func(from, to int64) int64 {
						return spec.Burst + earned(spec.Limit, spec.Window, to-from)
					})
				})
			})
		}
	}
}

func TestSlidingLogAdmitsItsLimitInAnyWindow(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		spec := genSmallSpec(limit.SlidingLog).Draw(t, "spec")
		h := randomHistory(t, spec, false)
		for i := range h {
			sum := int64(0)
			for _, a := range h[i:] {
				if a.at < h[i].at+spec.Window {
					sum += a.units
				}
			}
			if sum > spec.Limit {
				t.Fatalf("%d units in the window from %d, limit %d", sum, h[i].at, spec.Limit)
			}
		}
	})
}

func TestFixedWindowAdmitsItsLimitPerWindow(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		spec := genSpec(limit.FixedWindow).Draw(t, "spec")
		windows := map[int64]int64{}
		for _, a := range randomHistory(t, spec, false) {
			windows[a.at/spec.Window] += a.units
		}
		for w, sum := range windows {
			if sum > spec.Limit {
				t.Fatalf("%d units in window %d, limit %d", sum, w, spec.Limit)
			}
		}
	})
}

// A client takes all available units so often that the bucket is never full. It must get exactly
// the burst plus the refill, rounded down, with no drift.
func TestGreedyClientGetsExactRate(t *testing.T) {
	const year = 365 * day
	for _, c := range []struct {
		name                 string
		units, window, burst int64
		step, span           int64
	}{
		{"3 per second over a year", 3, second, 1000, 331*second + 333_333_337, year},
		{"7 per 13 s over a year", 7, 13 * second, 500, 911*second + 7, year},
		{"1 per 366 days over 50 years", 1, limit.MaxWindow, 3, 17*day + 1, 50 * year},
		{"1,000,000 per hour over a year", 1_000_000, hour, 1_000_000, 59*minute + 999_999_999, year},
		{"1e12 per ms over a minute", limit.MaxUnits, limit.MinWindow, limit.MaxUnits, 999_983, minute},
		{"999,999,999,989 per 366 days over 10 years", 999_999_999_989, limit.MaxWindow, limit.MaxUnits, 31*day + 41, 10 * year},
	} {
		t.Run(c.name, func(t *testing.T) {
			spec := mustSpec(t, limit.TokenBucket, c.units, c.window, c.burst)
			var b limit.Bucket
			passed := int64(0)
			for span := int64(0); span <= c.span; span += c.step {
				d, _ := limit.Decide(spec, spec, &b, epoch+span, limit.Request{Cost: spec.Burst, AtMost: true})
				passed += d.Allowed
				if want := spec.Burst + earned(spec.Limit, spec.Window, span); passed != want {
					t.Fatalf("after %d ns %d units have passed, want %d", span, passed, want)
				}
			}
		})
	}
}

// A client that retries after exactly WaitMS gets the full rate over a day, and no more.
func TestWaitingClientGetsExactRate(t *testing.T) {
	for _, a := range []limit.Algorithm{limit.TokenBucket, limit.LeakyBucket} {
		t.Run(a.String(), func(t *testing.T) {
			spec := mustSpec(t, a, 3, second, 2)
			var b limit.Bucket
			passed, denied := int64(0), 0
			for span := int64(0); span < day; {
				d, changed := limit.Decide(spec, spec, &b, epoch+span, limit.Request{Cost: 1})
				if !changed {
					span += d.WaitMS * ms
					denied++
					continue
				}
				passed++
				if want := spec.Burst + earned(3, second, span); passed > want {
					t.Fatalf("after %d ns %d units have passed, want at most %d", span, passed, want)
				}
			}
			if want := spec.Burst + 3*24*3600; passed < want-1 {
				t.Errorf("%d units have passed in a day, want %d", passed, want)
			}
			if denied > int(passed) {
				t.Errorf("denied %d times for %d units: a wait was too short", denied, passed)
			}
		})
	}
}

// Simultaneous requests to a leaky-bucket get start times that are Window/Limit apart per unit.
func TestLeakyBucketSpacesRequestsEvenly(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		spec := genSmallSpec(limit.LeakyBucket).Draw(t, "spec")
		k := &key{tb: t}
		taken := int64(0) // units in the queue
		now := int64(epoch)
		for range rapid.IntRange(1, 30).Draw(t, "requests") {
			cost := rapid.Int64Range(1, spec.Burst).Draw(t, "cost")
			d := k.decide(spec, now, limit.Request{Cost: cost})
			if d.Allowed == 0 {
				break
			}
			turn := new(big.Rat).Mul(unitNS(spec), rat(taken))
			if want := ceil(turn.Quo(turn, rat(ms))).Int64(); d.WaitMS != want {
				t.Fatalf("the turn of unit %d is in %d ms, want %d", taken+1, d.WaitMS, want)
			}
			taken += cost
		}
		if taken > spec.Burst {
			t.Fatalf("%d units wait in a queue of %d", taken, spec.Burst)
		}
	})
}
