package limit_test

import (
	"math"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

// A clock that alternates between two times must not add units on each forward step, as it did in
// golang/go#56287.
func TestCase_AlternatingClockAddsNoUnits(t *testing.T) {
	for _, a := range rateAlgorithms() {
		spec := mustSpec(t, a, 10, second, 0)
		k, passed := &key{tb: t}, int64(0)
		for i := range int64(1000) {
			passed += k.oneUnchecked(spec, epoch+i%2*100*ms).Allowed
		}
		// Expect the burst of 10. Token and leaky buckets also refill one unit in 100 ms.
		want := int64(10)
		if isBucket(a) {
			want = 11
		}
		if passed != want {
			t.Errorf("%v: %d passed within 100 ms, want %d", a, passed, want)
		}
	}
}

// Setting the clock back must not refill a bucket, and lengthens the wait by at most the size of
// the step. In go-limiter#57 and #43, it caused an overflow that deleted keys in use.
func TestCase_AClockSetBackNeitherRefillsNorLocksOutForLong(t *testing.T) {
	for _, a := range rateAlgorithms() {
		for _, rewind := range []int64{1, second, hour, 10 * 365 * day, epoch} {
			spec := mustSpec(t, a, 10, second, 0)
			k := &key{tb: t}
			k.decide(spec, epoch, limit.Request{Cost: 10})
			ordinary := k.one(spec, epoch)

			now := epoch - rewind
			d := k.one(spec, now)
			if d.Allowed != 0 || d.Remaining != 0 {
				t.Errorf("%v, back by %d: refilled: %+v", a, rewind, d)
			}
			if k.fullIn(now) == 0 {
				t.Errorf("%v, back by %d: purged", a, rewind)
			}
			if bound := ordinary.WaitMS + rewind/ms + 1; d.WaitMS > bound {
				t.Errorf("%v, back by %d: locked out for %d ms, at most %d", a, rewind, d.WaitMS, bound)
			}
			if d := k.one(spec, now+d.WaitMS*ms); d.Allowed != 1 {
				t.Errorf("%v, back by %d: denied after the wait: %+v", a, rewind, d)
			}
		}
	}
}

// A bucket whose times are shifted by the clock offset gives the same decisions on another machine.
// In redis-cell#31, a replica recomputed the state with its own clock.
func TestCase_StateMovesBetweenClocks(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		specs := []limit.Spec{genSpec(limit.TokenBucket, limit.LeakyBucket, limit.SlidingLog).Draw(t, "spec")}
		source := &key{tb: t}
		now := drive(t, source, specs, epoch, false)
		skew := rapid.Int64Range(-epoch/2, epoch/2).Draw(t, "skew")

		target := &key{tb: t, stored: source.stored, used: source.used}
		target.bucket = limit.Bucket{A: source.bucket.A - now + (now + skew), B: source.bucket.B}
		if source.bucket.Log != nil {
			target.bucket = limit.Bucket{Log: new(limit.Log)}
			for at, units := range source.bucket.Log.All() {
				target.bucket.Log.Add(at+skew, units)
			}
		}
		for range 10 {
			req := genRequest(specs[0].Capacity()).Draw(t, "request")
			if got, want := target.decide(specs[0], now+skew, req), source.decide(specs[0], now, req); got != want {
				t.Fatalf("got %+v with the shifted clock, want %+v", got, want)
			}
			now += rapid.Int64Range(0, specs[0].Window).Draw(t, "step")
		}
	})
}

// Decisions are correct at both ends of the int64 time range, the years 1970 and 2262.
func TestExtremeTimes(t *testing.T) {
	for _, a := range rateAlgorithms() {
		for _, start := range []int64{0, math.MaxInt64 - 3*second} {
			spec := mustSpec(t, a, 10, second, 0)
			k := &key{tb: t}
			k.decide(spec, start, limit.Request{Cost: 10})
			d := k.one(spec, start)
			if d.Allowed != 0 || d.WaitMS < 1 || d.WaitMS > 2000 {
				t.Errorf("%v at %d: got %+v", a, start, d)
			}
			if d := k.one(spec, start+d.WaitMS*ms); d.Allowed != 1 {
				t.Errorf("%v at %d: denied after the wait: %+v", a, start, d)
			}
			if d := k.one(spec, start+3*second); d.Allowed != 1 || d.Remaining != 9 {
				t.Errorf("%v at %d: not full after 3 windows: %+v", a, start, d)
			}
		}
		// After the largest possible backward step of the clock, the wait saturates.
		spec := mustSpec(t, a, 10, second, 0)
		k := &key{tb: t}
		k.decide(spec, math.MaxInt64, limit.Request{Cost: 10})
		if d := k.one(spec, 0); d.Allowed == 0 && d.WaitMS < math.MaxInt64/ms {
			t.Errorf("%v: from 2262 to 1970: got %+v", a, d)
		}
	}
}
