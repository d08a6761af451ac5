package snapshot

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

// drawSpec generates a random valid spec. Sliding logs get a small limit, so that tests can reach
// it.
func drawSpec(t *rapid.T, a limit.Algorithm) limit.Spec {
	maxValue := int64(limit.MaxUnits)
	if a == limit.SlidingLog {
		maxValue = 1000
	}
	units := rapid.OneOf(rapid.Int64Range(1, 10), rapid.Int64Range(1, maxValue)).Draw(t, "limit")
	window := rapid.OneOf(rapid.Int64Range(limit.MinWindow, second), rapid.Int64Range(limit.MinWindow, limit.MaxWindow)).Draw(t, "window")
	burst := int64(0)
	if a == limit.TokenBucket || a == limit.LeakyBucket {
		burst = rapid.Int64Range(0, maxValue).Draw(t, "burst")
	}
	spec, err := limit.Bounds{MaxLog: maxValue}.Spec(a, units, window, burst)
	if err != nil { // the random burst would take too long to refill, so use the default burst
		spec, err = limit.Bounds{MaxLog: maxValue}.Spec(a, units, window, 0)
	}
	if err != nil {
		t.Skip(err)
	}
	return spec
}

// drawBucket generates a bucket by applying random requests, some with a different spec. It returns
// the final spec, the bucket and the time of the last request.
func drawBucket(t *rapid.T, a limit.Algorithm) (stored limit.Spec, b limit.Bucket, last int64) {
	spec, now := drawSpec(t, a), start
	stored = spec
	for i := range rapid.IntRange(1, 12).Draw(t, "requests") {
		use := spec
		if i > 0 && rapid.IntRange(0, 4).Draw(t, "other") == 0 {
			use = drawSpec(t, a)
			if use.Burst == use.Limit && rapid.Bool().Draw(t, "same window") {
				use.Window = spec.Window
			}
		}
		now += rapid.Int64Range(0, spec.Window/2).Draw(t, "later")
		cost := rapid.OneOf(rapid.Int64Range(1, use.Burst), rapid.Just(int64(1))).Draw(t, "cost")
		if _, changed := limit.Decide(stored, use, &b, now, limit.Request{Cost: cost, AtMost: true}); changed {
			stored = use
		}
	}
	return stored, b, now
}

// roundTrip encodes b at now, and returns the bucket as decoded with the given clock.
func roundTrip(t rapid.TB, spec limit.Spec, b limit.Bucket, now int64, clock Clock) limit.Bucket {
	record := state.Record{Key: []byte("k"), Spec: spec, Bucket: b}
	f := read(bytes.NewReader(write(t, false, &Slot{Written: now, Records: []state.Record{record}})), clock)
	if !errors.Is(f.err, io.EOF) || len(f.slots) != 1 || len(f.slots[0].Records) != 1 || !f.reader.Ended() {
		t.Fatalf("%d slots, %v, %v", len(f.slots), f.errs, f.err)
	}
	got := f.slots[0].Records[0]
	if got.Spec != spec {
		t.Fatalf("spec %+v, want %+v", got.Spec, spec)
	}
	return got.Bucket
}

// A decoded bucket makes the same decisions as the original, whatever the offset between the
// writer's and the reader's clock.
func TestBucketsKeepTheirState(t *testing.T) {
	for _, a := range rateAlgorithms() {
		t.Run(a.String(), func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) {
				spec, b, last := drawBucket(t, a)
				now := last + rapid.Int64Range(0, 3*spec.Window).Draw(t, "saved after")
				readerNow := rapid.SampledFrom([]int64{0, 1, start - 400*day, now - 1, now, now + 1, now + 400*day}).Draw(t, "reader's clock")
				got := roundTrip(t, spec, b, now, At(readerNow))
				for range 5 {
					after := rapid.OneOf(rapid.Just(int64(0)), rapid.Int64Range(0, 3*spec.Window)).Draw(t, "after")
					cost := rapid.Int64Range(0, spec.Burst).Draw(t, "cost")
					req := limit.Request{Cost: cost, Peek: true}
					original, _ := limit.Decide(spec, spec, &b, now+after, req)
					decoded, _ := limit.Decide(spec, spec, &got, readerNow+after, req)
					if isUnusedWindow(spec, b, now+after) {
						// The start of a new window depends on the local clock, so reset times may
						// differ.
						original.ResetMS, decoded.ResetMS = 0, 0
					}
					if decoded != original {
						t.Fatalf("%+v %d ns later, cost %d: %+v, was %+v", spec, after, cost, decoded, original)
					}
				}
			})
		})
	}
}

// isUnusedWindow reports whether b is a fixed or sliding window with all units available at now.
func isUnusedWindow(spec limit.Spec, b limit.Bucket, now int64) bool {
	windowed := spec.Algorithm == limit.SlidingWindow || spec.Algorithm == limit.FixedWindow
	return windowed && limit.FullIn(spec, &b, now) == 0
}

// If the writer's or reader's clock steps back, a bucket gains no units and is still full after at
// most one refill period.
func TestClocksThatGoBack(t *testing.T) {
	for _, a := range rateAlgorithms() {
		t.Run(a.String(), func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) {
				spec, b, last := drawBucket(t, a)
				back := rapid.OneOf(rapid.Int64Range(0, 2*spec.Window), rapid.Int64Range(0, 400*day))
				now := last - back.Draw(t, "writer back")
				readerNow := now - back.Draw(t, "reader back")
				if rapid.Bool().Draw(t, "ahead") {
					readerNow = now + back.Draw(t, "reader ahead")
				}
				got := roundTrip(t, spec, b, now, Since(readerNow))

				// passed is the minimum time between writing and reading the bucket: 0 if the
				// reader's clock is behind the writer's.
				passed := max(readerNow-now, 0)
				begin := min(now, readerNow)
				if original, decoded := limit.Remaining(spec, &b, now), limit.Remaining(spec, &got, begin); decoded > original {
					t.Fatalf("%+v: %d remain, were %d", spec, decoded, original)
				}
				atOnce := limit.Remaining(spec, &got, readerNow)
				if maxValue := limit.Remaining(spec, &b, last+passed+max(last-now, 0)); now >= last && atOnce > maxValue {
					t.Fatalf("%+v: %d remain after %d ns, want at most %d", spec, atOnce, passed, maxValue)
				}
				if fullIn, maxValue := limit.FullIn(spec, &got, readerNow), refill(spec); fullIn > maxValue {
					t.Fatalf("%+v: full in %d ns, want at most %d", spec, fullIn, maxValue)
				}
			})
		})
	}
}

// refill returns the longest time that an empty bucket needs to become full, in nanoseconds.
func refill(spec limit.Spec) int64 {
	if spec.Calendar != nil {
		return 2*limit.MaxWindow + day // upper bound for the length of two calendar windows
	}
	switch spec.Algorithm {
	case limit.SlidingWindow:
		return 2 * spec.Window
	case limit.FixedWindow, limit.SlidingLog, limit.Concurrency:
		return spec.Window
	default:
		spent := limit.Spent(spec, 0)
		return limit.FullIn(spec, &spent, 0)
	}
}
