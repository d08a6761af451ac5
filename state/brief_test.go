package state

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

// copied is a store and its replica.
type copied struct{ owner, replica *Store }

func newCopied(tb testing.TB, skipBrief bool) copied {
	tb.Helper()
	return copied{newStore(tb, func(c *Config) { c.Collect, c.SkipBrief = ForReplica, skipBrief }), newStore(tb)}
}

// replicate returns the number of records.
func (c copied) replicate(now int64) (n int) {
	c.owner.Changes.ChangedSlots(ForReplica, func(slot uint16) {
		c.owner.Changes.Changed(ForReplica, slot, now, func(_ int64, records []Record) {
			c.replica.Install(slot, records, now, 0)
			n += len(records)
		})
	})
	return n
}

func briefSpecs() []limit.Spec {
	specs := []limit.Spec{{Limit: 100, Window: second, Burst: 100}, {Limit: 120, Window: second, Burst: 120}, perMinute}
	for _, a := range []limit.Algorithm{limit.LeakyBucket, limit.FixedWindow, limit.SlidingWindow, limit.SlidingLog} {
		for _, window := range []int64{second / 10, second} {
			specs = append(specs, limit.Spec{Algorithm: a, Limit: 50, Window: window, Burst: 50})
		}
	}
	return specs
}

// After a takeover, the replica of a store that skips brief charges decides like that of one that copies everything.
func TestBriefChargesChangeNoDecision(t *testing.T) {
	skipping, copying := newCopied(t, true), newCopied(t, false)
	runs := 0
	rapid.Check(t, func(t *rapid.T) {
		runs++
		key, now := fmt.Sprint("key", runs), start
		spec := rapid.SampledFrom(briefSpecs()).Draw(t, "spec")
		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			now += rapid.SampledFrom([]int64{0, 1e6, 2e7, 1e8, 2 * second}).Draw(t, "pause")
			req := take(rapid.SampledFrom([]int64{1, 1, 3, 20, 45}).Draw(t, "cost"))
			step := rapid.IntRange(0, 15).Draw(t, "step")
			switch step {
			case 0, 1:
				spec = rapid.SampledFrom(briefSpecs()).Draw(t, "spec")
			case 2:
				req.ID, req.Once = rapid.Uint64Range(1, 3).Draw(t, "id"), true
			}
			for _, c := range []copied{skipping, copying} {
				switch step {
				case 3:
					c.owner.Reset([]byte(key), now)
				case 4:
					_, _ = c.owner.Pause([]byte(key), spec, second/10, now) // both stores fail alike
				case 5, 6, 7, 8, 9:
					c.replicate(now)
				default:
					_, _ = c.owner.Decide([]byte(key), spec, req, now)
				}
			}
		}
		skipping.replicate(now)
		copying.replicate(now)
		now += briefTime
		for _, c := range []copied{skipping, copying} { // a full bucket that is stored inherits nothing from a new sibling
			c.replica.sweepSlot(&c.replica.slots[Slot([]byte(key))], now, 0, &SweepResult{}, nil)
		}
		for range 3 {
			req := take(rapid.Int64Range(1, 60).Draw(t, "cost"))
			if rapid.Bool().Draw(t, "retries") {
				req.ID, req.Once = rapid.Uint64Range(1, 3).Draw(t, "id"), true
			}
			got, _ := skipping.replica.Decide([]byte(key), spec, req, now)
			if want, _ := copying.replica.Decide([]byte(key), spec, req, now); got != want {
				t.Fatalf("%+v under %+v: got %+v, want %+v", req, spec, got, want)
			}
			spec = rapid.SampledFrom(briefSpecs()).Draw(t, "spec")
		}
	})
}

func TestWhichChargesAreBrief(t *testing.T) {
	perSecond := briefSpecs()[0]
	for name, test := range map[string]struct {
		ask    Ask
		req    limit.Request
		gaps   []uint64
		copies int
	}{
		"full in 250 ms": {ask: Ask{Spec: perSecond}, req: take(25)},
		"full in 260 ms": {ask: Ask{Spec: perSecond}, req: take(26), copies: 1},
		"used up":        {ask: Ask{Spec: limit.Spec{Limit: 100, Window: second, Burst: 1}}, req: take(1), copies: 1},
		"an ID":          {ask: Ask{Spec: perSecond}, req: limit.Request{Cost: 1, ID: 7}, copies: 1},
		"strict":         {ask: Ask{Spec: perSecond, Strict: true}, req: take(1), copies: 1},
		"a quota":        {ask: Ask{Spec: limit.Spec{Limit: 1e9, Window: day, Burst: 1e9}}, req: take(1), copies: 1},
		"a gap":          {ask: Ask{Spec: perSecond}, req: take(1), gaps: []uint64{5}, copies: 1},
	} {
		c := newCopied(t, true)
		c.owner.Gaps.Set(0, test.gaps, start)
		test.ask.Key = []byte("bucket")
		for _, now := range []int64{start, start + second} { // a new bucket, and a stored one
			if _, err := c.owner.DecideAll([]Ask{test.ask}, test.req, now, make([]limit.Decision, 1)); err != nil {
				t.Fatal(err)
			}
			if copies := c.replicate(now); copies != test.copies {
				t.Errorf("%s: %d records, want %d", name, copies, test.copies)
			}
		}
	}
}

// A handover and a snapshot use Records, and a new replica a resync.
func TestWholeSlotHasBriefCharges(t *testing.T) {
	c, slot := newCopied(t, true), Slot([]byte("key"))
	mustDecide(t, c.owner, "key", briefSpecs()[0], take(1), start)
	inRecords := 0
	c.owner.Records(slot, start, func(_ int64, records []Record) { inRecords += len(records) })
	c.owner.Changes.Anew(ForReplica, slot)
	c.replicate(start)
	if d := mustDecide(t, c.replica, "key", briefSpecs()[0], take(0), start); inRecords != 1 || d.Remaining != 99 {
		t.Errorf("%d records, and %d units remain on the replica", inRecords, d.Remaining)
	}
}
