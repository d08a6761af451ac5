package limit_test

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

// twoBuckets charges two buckets in random turns, and returns a time after the last charge.
func twoBuckets(t *rapid.T, specs [2]limit.Spec) (b [2]limit.Bucket, now int64) {
	now = 1000 * day
	for range rapid.IntRange(0, 12).Draw(t, "charges") {
		i := rapid.IntRange(0, 1).Draw(t, "bucket")
		req := limit.Request{Cost: rapid.Int64Range(1, specs[i].Burst).Draw(t, "cost")}
		limit.Decide(specs[i], specs[i], &b[i], now, req)
		now += rapid.Int64Range(0, specs[i].Window/2).Draw(t, "pause")
	}
	return b, now
}

// The sum uses the units of both buckets, and from then on never more than they would have.
func TestAdd(t *testing.T) {
	for _, a := range rateAlgorithms() {
		t.Run(a.String(), rapid.MakeCheck(func(t *rapid.T) {
			spec := genSmallSpec(a).Draw(t, "spec")
			b, now := twoBuckets(t, [2]limit.Spec{spec, spec})
			var sum limit.Bucket
			for i := range b {
				limit.Add(spec, &sum, spec, &b[i], now, limit.MaxUnits)
			}
			fullIn := func(b *limit.Bucket) int64 { return limit.FullIn(spec, b, now) }
			at, wantFull, rounding := now, max(fullIn(&b[0]), fullIn(&b[1])), int64(0)
			if isBucket(a) { // one bucket refills the units one after the other
				wantFull = fullIn(&b[0]) + fullIn(&b[1])
			} else {
				at += rapid.Int64Range(0, 2*spec.Window).Draw(t, "later")
			}
			if isBucket(a) || a == limit.SlidingWindow {
				rounding = 1
			}
			want := limit.Used(spec, &b[0], at) + limit.Used(spec, &b[1], at)
			if got := limit.Used(spec, &sum, at); got > want || got < want-rounding {
				t.Errorf("%d units are used, want %d", got, want)
			}
			if got := fullIn(&sum); got > wantFull || got < wantFull-rounding {
				t.Errorf("full in %d ns, want %d", got, wantFull)
			}
		}))
	}
}

func TestAddPartOfAnySpec(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		spec := genSpec().Draw(t, "spec")
		from := rapid.OneOf(rapid.Just(spec), genSpec()).Draw(t, "from")
		b, now := twoBuckets(t, [2]limit.Spec{spec, from})
		n := rapid.Int64Range(0, from.Burst).Draw(t, "n")
		other := (&key{bucket: b[1]}).dump()
		want := min(limit.Used(spec, &b[0], now)+min(n, limit.Used(from, &b[1], now)), spec.MaxUsed())
		limit.Add(spec, &b[0], from, &b[1], now, n)
		capped := b[0].C == limit.MaxUnits
		if got := limit.Used(spec, &b[0], now); got > want || got < want-1 && !capped {
			t.Errorf("%d units are used, want %d", got, want)
		}
		if after := (&key{bucket: b[1]}).dump(); after != other {
			t.Errorf("the other bucket changed from %s to %s", other, after)
		}
	})
}

func TestAddTakesTheNewestUnits(t *testing.T) {
	spec := mustSpec(t, limit.SlidingLog, 10, minute, 0)
	var b, other limit.Bucket
	for i := range int64(3) {
		limit.Decide(spec, spec, &other, day+i*second, limit.Request{Cost: 3})
	}
	limit.Add(spec, &b, spec, &other, day+5*second, 4)
	for i, want := range []int64{4, 3, 0} {
		if got := limit.Used(spec, &b, day+minute+int64(i)*second); got != want {
			t.Errorf("%d units are used after %d charges have expired, want %d", got, i+1, want)
		}
	}
}

// A window that a transfer has delayed by a second must not reach into the next one.
func TestAddAcrossBoundary(t *testing.T) {
	for a, want := range map[limit.Algorithm]int64{limit.FixedWindow: 1, limit.SlidingWindow: 1 + 8/2} {
		spec := mustSpec(t, a, 10, day, 0)
		b := limit.Bucket{A: 5 * day, B: 1}
		limit.Add(spec, &b, spec, &limit.Bucket{A: 4*day + second, B: 8}, 5*day, limit.MaxUnits)
		if got := limit.Used(spec, &b, 5*day+day/2); got != want {
			t.Errorf("%s: %d units are used at noon, want %d", a, got, want)
		}
	}
}

func TestAddIgnoresConcurrency(t *testing.T) {
	leases := mustSpec(t, limit.Concurrency, 10, minute, 0)
	rapid.Check(t, func(t *rapid.T) {
		specs := rapid.Permutation([]limit.Spec{leases, genSmallSpec(limit.AllAlgorithms()...).Draw(t, "spec")}).Draw(t, "order")
		var b limit.Bucket
		if limit.Add(specs[0], &b, specs[1], new(limit.Spent(specs[1], day)), day, 5); b != (limit.Bucket{}) {
			t.Errorf("the bucket is %+v", b)
		}
	})
}
