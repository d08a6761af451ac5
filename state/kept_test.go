package state

import (
	"fmt"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

const (
	minute = 60 * second
	month  = "p WINDOW 1mo"
	typo   = "p WINDOW 1m"
)

type mistake struct {
	policies string // before the mistake
	make     func(o *owner) uint64
}

func mistakes() map[string]mistake {
	applying := func(policies string) func(*owner) uint64 { return func(o *owner) uint64 { return o.apply(policies) } }
	deletion := func(o *owner) uint64 { return o.record("", "") }
	all := map[string]mistake{
		"a minute":                     {month, applying(typo)},
		"another algorithm":            {month, applying("p WINDOW 1s ALGO token-bucket")},
		"another zone":                 {month, applying(month + " ZONE Asia/Tokyo")},
		"another bucket":               {month, applying(month + " BUCKET b")},
		"another name and a minute":    {month, applying("q WINDOW 1m")},
		"no anchor":                    {month, func(o *owner) uint64 { return o.record("pro", "") }},
		"an anchor that comes soon":    {month, func(o *owner) uint64 { return o.record("pro", "2026-01-10T12:01") }},
		"no record, a shared bucket":   {month + " TIER pro; free WINDOW 1mo LIMIT 500 BUCKET p", deletion},
		"no record, separate buckets":  {month + " TIER pro; free WINDOW 1mo LIMIT 500", deletion},
		"no record, a limit by minute": {month + " TIER pro SCOPE s; free WINDOW 1m SCOPE s", deletion},
	}
	for algorithm := range limit.Concurrency {
		all[algorithm.String()] = mistake{"p WINDOW 30d ALGO " + algorithm.String(), applying(typo)}
	}
	return all
}

func traffic(o *owner) {
	for range 3 {
		o.charge(7)
		o.wait(70 * second)
	}
}

// story is the life of a client. It calls err to make a mistake, and undo to undo the last change.
type story func(o *owner, err, undo func())

func during(mistake func(o *owner)) story {
	return func(o *owner, err, undo func()) {
		o.charge(100)
		err()
		mistake(o)
		undo()
	}
}

func stories() map[string]story {
	return map[string]story{
		"busy": during(traffic),
		"idle": during(func(o *owner) { o.wait(5 * minute) }),
		"restart": during(func(o *owner) {
			traffic(o)
			o.load(o.copy())
			traffic(o)
		}),
		"refund": during(func(o *owner) {
			traffic(o)
			if o.before[1].Get("p").Algorithm != limit.LeakyBucket {
				_, _, _, err := o.RefundPolicy(0, o.ask().Key, 5, o.now)
				o.must(err)
			}
		}),
		"reset": during(func(o *owner) {
			traffic(o)
			o.ResetPolicy(o.ask(), o.now)
			o.charge(3)
		}),
		"denied by another owner": during(func(o *owner) {
			_, err := o.Take(TakeID{By: 1}, []Ask{o.ask()}, take(9), o.now, make([]limit.Decision, 1))
			o.must(err)
			o.GiveBack(TakeID{By: 1}, 0, o.ask().Key, o.now)
		}),
		"allowed by a fallback": during(func(o *owner) {
			unpaid := Record{Key: o.ask().Key, Policy: true, Spec: o.ask().Spec}
			limit.Decide(unpaid.Spec, unpaid.Spec, &unpaid.Bucket, o.now, take(9))
			o.must(o.Accounts.Add(0, &unpaid, o.now))
		}),
		"new": func(o *owner, err, undo func()) {
			err()
			traffic(o)
			undo()
		},
		"billing date": func(o *owner, err, undo func()) {
			o.wait(10*day - minute)
			during(traffic)(o, err, undo)
		},
		"idle after the billing date": func(o *owner, err, undo func()) {
			o.wait(10*day - 3*minute)
			during(func(o *owner) {
				traffic(o)
				o.load(o.copy())
			})(o, err, undo)
		},
		"undo of the undo": func(o *owner, err, undo func()) {
			during(traffic)(o, err, undo)
			for range 2 {
				traffic(o)
				undo()
			}
		},
	}
}

func TestUndoEqualsARunWithoutTheMistake(t *testing.T) {
	for name, m := range mistakes() {
		for title, story := range stories() {
			t.Run(name+"/"+title, func(t *testing.T) {
				right, wrong := newOwner(t, m.policies), newOwner(t, m.policies)
				var last uint64
				story(right, func() {}, func() {})
				story(wrong, func() { last = m.make(wrong) }, func() { last = wrong.undo(last) })
				for _, cost := range []int64{0, 1, 0} {
					if got, want := wrong.charge(cost), right.charge(cost); got != want {
						t.Fatalf("cost %d: got %+v, want %+v", cost, got, want)
					}
					wrong.expectPrevious(right.lastWindow())
					right.wait(2 * day)
					wrong.wait(2 * day)
				}
				if got, want := len(wrong.copy()), len(right.copy()); got != want {
					t.Errorf("%d buckets are in use, want %d", got, want)
				}
			})
		}
	}
}

func TestTwoMistakesUndoneInAnyOrder(t *testing.T) {
	for _, names := range [][2]string{
		{"a minute", "an anchor that comes soon"},
		{"an anchor that comes soon", "a minute"},
		{"another bucket", "no anchor"},
		{"no anchor", "another bucket"},
	} {
		for first := range 2 {
			t.Run(fmt.Sprint(names, first), func(t *testing.T) {
				o := newOwner(t, month)
				o.charge(100)
				var ids [2]uint64
				for i, name := range names {
					ids[i] = mistakes()[name].make(o)
					traffic(o)
				}
				for _, id := range []uint64{ids[first], ids[1-first]} {
					o.undo(id)
					traffic(o)
				}
				if d := o.charge(0); d.Remaining != 900-4*21 || o.now+d.ResetMS*1e6 != january(20) {
					t.Errorf("got %+v, want 184 units used until January 20", d)
				}
			})
		}
	}
}

// mistaken returns an owner whose client has used 100 units before a mistake, and 21 since.
func mistaken(t *testing.T, policies string) (*owner, uint64) {
	t.Helper()
	o := newOwner(t, month)
	o.charge(100)
	id := o.apply(policies)
	traffic(o)
	return o, id
}

func TestOnlyAnUndoBringsCountsBack(t *testing.T) {
	o, id := mistaken(t, typo)
	o.apply(month)
	o.charge(1)
	o.expectUsed(1)
	for range 2 {
		o.undo(id)
		o.expectUsed(122)
	}
}

func TestCountsAreKeptForADay(t *testing.T) {
	for wait, want := range map[int64]int64{day - 4*minute: 121, day: 0} {
		o, id := mistaken(t, typo)
		o.wait(wait)
		o.undo(id)
		o.expectUsed(want)
	}
}

func TestUndoneMoveIsMadeAgain(t *testing.T) {
	o, id := mistaken(t, month+" BUCKET b")
	id = o.undo(id)
	o.charge(1)
	o.undo(id)
	o.expectUsed(22)
}

func TestSendersWithOtherPoliciesEndNoCount(t *testing.T) {
	o := newOwner(t, month)
	wrong := o.view.Set(o.rules("p WINDOW 1s")...)
	o.charge(100)
	o.decideBy(wrong, take(1)) // ahead of the owner
	o.wait(2 * second)
	id := o.apply("p WINDOW 1s")
	traffic(o)
	o.undo(id)
	o.decideBy(wrong, take(1)) // lagging
	o.wait(minute)
	o.expectUsed(123)
}

func TestSenderThatIsAheadStartsNoBucketInItsWindows(t *testing.T) {
	mistakes := map[string]func(o *owner) uint64{
		"window": func(o *owner) uint64 { return o.apply(typo) },
		"day":    func(o *owner) uint64 { return o.apply("p WINDOW 1d") },
		"anchor": func(o *owner) uint64 { return o.record("pro", "2026-01-10T12:30") },
	}
	requests := map[string]limit.Request{"plain": take(41), "with an ID": {ID: 1, Cost: 41, End: true}}
	for mistake, commit := range mistakes {
		for request, req := range requests {
			t.Run(mistake+"/"+request, func(t *testing.T) {
				o := newOwner(t, month)
				lagging := o.view
				id := commit(o)
				ahead := o.view
				o.view = lagging
				o.decideBy(ahead, req)
				o.view = ahead
				o.wait(day - minute)
				o.charge(5)
				o.undo(id)
				o.expectBoth(46, 0)
			})
		}
	}
}

func TestReservationsSettleAcrossAMistake(t *testing.T) {
	o := newOwner(t, month)
	o.decideBy(o.view, limit.Request{ID: 1, Cost: 50})
	id := o.apply(typo)
	o.wait(70 * second)
	for range 2 {
		o.decideBy(o.view, limit.Request{ID: 1, Cost: 30, End: true})
		o.decideBy(o.view, limit.Request{ID: 2, Cost: 8})
	}
	o.undo(id)
	o.expectUsed(38)
	o.decideBy(o.view, limit.Request{ID: 2, Cost: 5, End: true})
	o.expectUsed(35)
}

func TestMistakeLeavesNoLastingDebt(t *testing.T) {
	o := newOwner(t, "p WINDOW 1d ALGO token-bucket")
	id := o.apply(typo)
	for range 5 {
		o.decideBy(o.view, limit.Request{Cost: 5000, AtMost: true})
		o.wait(minute)
	}
	o.undo(id)
	o.expectUsed(999) // one unit has refilled
	o.wait(day)
	o.expectUsed(0)
}

func TestLossEmptiesAStrictKeptCount(t *testing.T) {
	o := newOwner(t, month+" ONLOSS empty")
	id := o.apply(typo + " ONLOSS empty")
	o.charge(1)
	o.Lose(0, o.now)
	o.undo(id)
	o.expectUsed(1000)
}

// The replica lacks the last 5 units of a failed owner, whose copy returns later.
func TestReturningCopyAddsToKeptCounts(t *testing.T) {
	for _, order := range []string{"fmru", "fmur", "mfru", "mfur"} { // failure, mistake, return, undo
		t.Run(order, func(t *testing.T) {
			o := newOwner(t, month)
			o.charge(100)
			var id uint64
			var failed []Record
			for _, step := range order {
				switch step {
				case 'f':
					replica := o.copy()
					o.charge(5)
					failed = o.copy()
					o.load(replica)
					o.Gaps.Set(0, []uint64{2}, o.now)
				case 'm':
					id = o.apply(typo)
				case 'r':
					for _, r := range append(failed, failed...) {
						o.must(o.Accounts.Merge(0, 1, &r, o.now))
					}
				case 'u':
					o.undo(id)
				}
				traffic(o)
			}
			o.expectUsed(105 + 4*21)
		})
	}
}

func TestListingsShowKeptCountsOnlyAfterTheUndo(t *testing.T) {
	for name, count := range map[string]func(o *owner) int{
		"usage": func(o *owner) (n int) {
			o.ScanPolicies(0, 0, o.ask().Key, o.now, func([]byte, limit.Spec) { n++ })
			return n
		},
		"backup": func(o *owner) (n int) {
			o.RecordsAt(0, 0, o.now, func(_ int64, records []Record) { n += len(records) })
			return n
		},
	} {
		o, id := mistaken(t, typo)
		before := count(o)
		o.undo(id)
		if after := count(o); before != 0 || after != 1 {
			t.Errorf("%s: %d buckets before the undo and %d after it, want 0 and 1", name, before, after)
		}
	}
}

func TestKeptCountsGiveWayToBuckets(t *testing.T) {
	o := newOwner(t, month)
	o.record("", "") // a customer's kept count stays
	o.wait(2 * day)
	o.apply(typo)
	o.charge(1)
	o.SetMaxMemory(o.Stats().MemoryBytes)
	mustDecide(t, o.Store, "k", perYear, take(1), o.now)
	o.charge(1)
	o.expectUsed(2)
	if o.Kept.has(0) || o.Len() != 1 {
		t.Errorf("a kept count has stayed or has displaced a key: %+v", o.Stats())
	}
}
