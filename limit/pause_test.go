package limit_test

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

// Whatever precedes and follows a pause, nothing starts before its end. Afterwards the units that start fit into the
// time since then, and into what the pause has left.
func TestNothingStartsDuringAPause(t *testing.T) {
	const milli = limit.MinWindow
	rapid.Check(t, func(t *rapid.T) {
		spec := limit.Spec{
			Limit: rapid.Int64Range(1, 30).Draw(t, "limit"), Window: second, Burst: rapid.Int64Range(1, 30).Draw(t, "burst"),
			Algorithm: rapid.SampledFrom([]limit.Algorithm{limit.TokenBucket, limit.LeakyBucket}).Draw(t, "algorithm"),
		}
		var b limit.Bucket
		var begin, end, started int64
		now := int64(epoch)
		t.Repeat(map[string]func(*rapid.T){
			"wait": func(t *rapid.T) { now += rapid.Int64Range(0, 2000).Draw(t, "ms") * milli },
			"pause": func(t *rapid.T) {
				length := rapid.Int64Range(1, 5000).Draw(t, "ms") * milli
				if first := limit.Pause(spec, spec, &b, now, length); first != limit.Pause(spec, spec, &b, now, length) {
					t.Fatal("a repeated pause has another reply")
				}
				if end <= now {
					begin = now
				}
				end, started = max(end, now+length), 0
			},
			"refund": func(t *rapid.T) {
				if now < end {
					_, _, _ = limit.Refund(spec, &b, now, rapid.Int64Range(1, 200).Draw(t, "units"))
				}
			},
			"ask with another spec": func(t *rapid.T) {
				other := genSpec(rateAlgorithms()...).Draw(t, "spec")
				d, _ := limit.DecideSince(spec, other, &b, begin, now, limit.Request{Cost: 1, Peek: true})
				if other != spec && now+d.WaitMS*milli < end {
					t.Fatalf("%+v, %d ns before the end", d, end-now)
				}
			},
			"settle": func(t *rapid.T) {
				req := limit.Request{
					ID: rapid.Uint64Range(1, 3).Draw(t, "ID"), Cost: rapid.Int64Range(0, 200).Draw(t, "cost"), End: rapid.Bool().Draw(t, "end"),
				}
				if spec.Algorithm.Check(req) == nil {
					limit.Decide(spec, spec, &b, now, req)
				}
			},
			"ask": func(t *rapid.T) {
				d, _ := limit.Decide(spec, spec, &b, now, limit.Request{Cost: rapid.Int64Range(1, 30).Draw(t, "cost"), AtMost: true})
				if d.Allowed == 0 || end == 0 {
					return
				}
				left := int64(0)
				earned := started // a queue earns a request's own units after its start
				if started += d.Allowed; spec.Algorithm == limit.TokenBucket {
					earned = started
					left = max(spec.Burst*spec.Window-(end-begin)*spec.Limit, 0)
				}
				if since := now + d.WaitMS*milli - end; since < 0 || left+since*spec.Limit < earned*spec.Window {
					t.Fatalf("%d units have started %d ns after the pause", started, since)
				}
			},
		})
	})
}

// Files store at most MaxUsed units.
func TestPauseFitsAnySpec(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var b limit.Bucket
		specs := genSpec(limit.TokenBucket, limit.LeakyBucket)
		stored := specs.Draw(t, "stored")
		var longest int64
		for range 3 {
			spec := specs.Draw(t, "spec")
			length := rapid.Int64Range(1, limit.MaxWindow/limit.MinWindow).Draw(t, "ms") * limit.MinWindow
			longest = max(longest, length)
			spec = limit.SpecForPause(stored, spec, &b, epoch, length)
			d := limit.Pause(stored, spec, &b, epoch, length)
			stored = spec
			if d.WaitMS < longest/limit.MinWindow || b.Pause.End != epoch+longest || spec.Burst+b.C > spec.MaxUsed() {
				t.Fatalf("%+v leaves %+v", d, b)
			}
		}
	})
}

func TestLowerCostKeepsAPause(t *testing.T) {
	spec := limit.Spec{Limit: 10, Window: second, Burst: 10}
	var b limit.Bucket
	limit.Decide(spec, spec, &b, epoch, limit.Request{ID: 1, Cost: 10})
	paused := limit.Pause(spec, spec, &b, epoch, 30*second)
	if d, _ := limit.Decide(spec, spec, &b, epoch, limit.Request{ID: 1, End: true}); d.ResetMS != paused.ResetMS {
		t.Errorf("the bucket is full in %d ms, want %d", d.ResetMS, paused.ResetMS)
	}
}
