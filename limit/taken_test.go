package limit_test

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

// provisional is an allowed request whose charge the test may undo later.
type provisional struct {
	at, cost  int64
	taken     limit.Taken
	givenBack bool // GiveBack succeeded for this request
}

// After any sequence of charges and give-backs, a bucket has no more units than if the undone
// charges had never happened. If no time passes, it has exactly as many.
func TestGiveBack(t *testing.T) {
	for _, algorithm := range rateAlgorithms() {
		t.Run(algorithm.String(), func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) { checkRandomGiveBacks(t, algorithm) })
		})
	}
}

func checkRandomGiveBacks(t *rapid.T, algorithm limit.Algorithm) {
	spec := genSpec(algorithm).Draw(t, "spec")
	step := rapid.SampledFrom([]int64{0, spec.Window / max(spec.Limit, 1), spec.Window / 3}).Draw(t, "longest step")
	var b limit.Bucket
	var all []*provisional
	now := int64(epoch)
	for range rapid.IntRange(2, 20).Draw(t, "steps") {
		now += rapid.Int64Range(0, step).Draw(t, "step")
		if i := rapid.IntRange(-2, len(all)-1).Draw(t, "given back"); i >= 0 {
			if p := all[i]; !p.givenBack {
				p.givenBack = limit.GiveBack(spec, &b, now, &p.taken)
				for _, later := range all[i+1:] {
					if p.givenBack {
						later.taken.Without(&p.taken, now)
					}
				}
			}
			continue
		}
		cost := rapid.Int64Range(1, min(spec.Burst, 5)).Draw(t, "cost")
		if d, taken := limit.Decide(spec, spec, &b, now, limit.Request{Cost: cost}); taken {
			all = append(all, &provisional{at: now, cost: cost, taken: limit.Took(spec, &b, cost)})
		} else if d.Allowed != 0 {
			t.Fatalf("allowed without a charge: %+v", d)
		}
	}
	var without limit.Bucket
	for _, p := range all {
		if p.givenBack {
			continue
		}
		if d, _ := limit.Decide(spec, spec, &without, p.at, limit.Request{Cost: p.cost}); d.Allowed == 0 {
			t.Fatalf("%d units at %d are denied in a replay without the undone charges", p.cost, p.at)
		}
	}
	for _, later := range []int64{0, spec.Window / 7, spec.Window, 2 * spec.Window} {
		got, want := limit.Remaining(spec, &b, now+later), limit.Remaining(spec, &without, now+later)
		if got > want || got < want && step == 0 {
			t.Fatalf("%d remain after %d, want %d: %+v", got, later, want, spec)
		}
	}
}

// A give-back leaves an entry without units in the middle of a log. After the newer entries are
// refunded, that entry must not delay the time at which the bucket is full.
func TestGiveBackThenRefund(t *testing.T) {
	spec := mustSpec(t, limit.SlidingLog, 10, minute, 0)
	var b limit.Bucket
	var taken [3]limit.Taken
	for i := range taken {
		limit.Decide(spec, spec, &b, epoch+int64(i)*second, limit.Request{Cost: 1})
		taken[i] = limit.Took(spec, &b, 1)
	}
	const now = epoch + 2*second
	if !limit.GiveBack(spec, &b, now, &taken[1]) {
		t.Fatal("GiveBack failed")
	}
	if n, _, err := limit.Refund(spec, &b, now, 1); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	if in := limit.FullIn(spec, &b, now); in != 58*second {
		t.Errorf("full in %d ns, want 58 s", in)
	}
}

// A leaky-bucket can undo only the last charge in its queue.
func TestGiveBackQueue(t *testing.T) {
	spec := mustSpec(t, limit.LeakyBucket, 10, second, 5)
	var b limit.Bucket
	var taken [2]limit.Taken
	for i := range taken {
		limit.Decide(spec, spec, &b, epoch, limit.Request{Cost: 1})
		taken[i] = limit.Took(spec, &b, 1)
	}
	if limit.GiveBack(spec, &b, epoch, &taken[0]) {
		t.Error("gave back a charge that was not last in the queue")
	}
	if !limit.GiveBack(spec, &b, epoch, &taken[1]) || !limit.GiveBack(spec, &b, epoch, &taken[0]) {
		t.Error("could not give back the charges in reverse order")
	}
	if n := limit.Remaining(spec, &b, epoch); n != 5 {
		t.Errorf("%d places remain of 5", n)
	}
}
