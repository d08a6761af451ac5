package state

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state/account"
)

// endedWindow is a fixed window that has ended.
type endedWindow struct {
	Start, End int64
	Limit      int64 // the included units, with any grant
	Overage    int64
	Used       int64
}

// previousOf returns the newest ended window of a bill. Its Used is 0 if there is none.
func previousOf(bill account.Bill) endedWindow {
	if len(bill.Ended) == 0 {
		return endedWindow{}
	}
	w := bill.Ended[0]
	return endedWindow{Start: w.Start, End: w.End, Limit: w.Terms.Included(), Overage: w.Terms.Overage(), Used: w.Used}
}

// The client of an owner starts on January 10, and has its billing date on the 20th.
func untilJanuary(used int64) endedWindow {
	return endedWindow{Start: january(20) - 31*day, End: january(20), Limit: 1000, Used: used}
}

func (o *owner) lastWindow() endedWindow { return previousOf(o.Accounts.Bill(0, o.ask().Key, o.now)) }

// expectPrevious checks the previous window, and that a scan finds it once.
func (o *owner) expectPrevious(want endedWindow) {
	o.t.Helper()
	var listed int64
	o.ScanPrevious(0, 0, o.ask().Key, o.now, func([]byte, limit.Spec) { listed++ })
	if got := o.lastWindow(); got != want || listed != min(want.Used, 1) {
		o.t.Errorf("got the previous window %+v, listed %d times; want %+v", got, listed, want)
	}
}

func (o *owner) restoreAll(records []Record, options RestoreOptions) {
	for _, r := range records {
		_, err := o.Accounts.Restore(0, r, o.now, options)
		o.must(err)
	}
}

func TestPreviousWindowOutlasts(t *testing.T) {
	events := map[string]func(o *owner){
		"idleness": func(o *owner) { o.wait(day) },
		"charge":   func(o *owner) { o.charge(500) },
		"reset":    func(o *owner) { o.ResetPolicy(o.ask(), o.now) },
		"loss":     func(o *owner) { o.Lose(0, o.now) },
		"move":     func(o *owner) { o.load(o.copy()) },
		"refund":   func(o *owner) { _, _, _, _ = o.RefundPolicy(0, o.ask().Key, 5, o.now) },
		"settling": func(o *owner) { o.decideBy(o.view, limit.Request{ID: 1, Cost: 101, End: true}) },
		"new date": func(o *owner) { o.record("pro", "2026-01-19T12:00") },
		"take": func(o *owner) {
			_, _ = o.Take(TakeID{By: 1}, []Ask{o.ask()}, take(9), o.now, make([]limit.Decision, 1))
		},
		"fallback": func(o *owner) {
			ask := o.ask()
			o.must(o.Accounts.Add(0, &Record{Key: ask.Key, Policy: true, Spec: ask.Spec, Bucket: limit.Spent(ask.Spec, o.now)}, o.now))
		},
		"backup": func(o *owner) {
			o.wait(second)
			o.RecordsAt(0, 0, o.now, func(_ int64, records []Record) {
				o.load(nil)
				o.restoreAll(records, RestoreOptions{})
			})
		},
	}
	for _, onLoss := range []string{"keep", "empty"} {
		for first := range events {
			t.Run(onLoss+"/"+first, func(t *testing.T) {
				o := newOwner(t, month+" ONLOSS "+onLoss)
				o.wait(10*day - minute)
				o.decideBy(o.view, limit.Request{ID: 1, Cost: 100})
				o.expectPrevious(endedWindow{})
				o.wait(2 * minute)
				events[first](o)
				for _, event := range events {
					o.expectPrevious(untilJanuary(100))
					event(o)
				}
				o.expectPrevious(untilJanuary(100))
			})
		}
	}
}

// A fallback has allowed a request with ONCE, and the owner has charged its retry. The unpaid units and a further retry
// arrive after the window has ended, and after an operator has replaced the count.
func TestOnceOutlastsItsCount(t *testing.T) {
	restore := func(o *owner, options RestoreOptions) {
		backup := Record{Key: o.ask().Key, Policy: true, Spec: o.ask().Spec}
		limit.Decide(backup.Spec, backup.Spec, &backup.Bucket, o.now, limit.Request{ID: 2, Cost: 50})
		o.restoreAll([]Record{backup}, options)
	}
	events := map[string]struct {
		replace func(*owner)
		used    int64
	}{
		"reset": {func(o *owner) { o.ResetPolicy(o.ask(), o.now) }, 0},
		"reset after a loss": {func(o *owner) {
			o.Lose(0, o.now)
			o.ResetPolicy(o.ask(), o.now)
		}, 0},
		"restore": {func(o *owner) { restore(o, RestoreOptions{}) }, 50},
		"forced restore": {func(o *owner) {
			o.charge(70)
			restore(o, RestoreOptions{Force: true})
		}, 50},
	}
	for _, onLoss := range []string{"keep", "empty"} {
		for name, event := range events {
			t.Run(onLoss+"/"+name, func(t *testing.T) {
				o := newOwner(t, month+" ONLOSS "+onLoss)
				o.wait(10*day - minute)
				request, unpaid := limit.Request{ID: 1, Cost: 11, Once: true}, Record{Key: o.ask().Key, Policy: true, Spec: o.ask().Spec}
				limit.Decide(unpaid.Spec, unpaid.Spec, &unpaid.Bucket, o.now, limit.Request{ID: request.ID, Cost: request.Cost})
				o.decideBy(o.view, request)
				journal := o.changes()
				o.wait(2 * minute)
				event.replace(o)
				o.wait(minute)
				journal = append(journal, o.changes()...)

				for range 2 { // on the owner, and after a takeover
					o.must(o.Accounts.Add(0, unpaid.clone(o.now), o.now))
					o.decideBy(o.view, request)
					o.expectBoth(event.used, 11)
					o.load(journal)
				}
			})
		}
	}
}

func TestPreviousWindowEndsWithTheNext(t *testing.T) {
	for _, window := range []string{"1mo", "1y", "1d", "7d", "36h", "1d ZONE Europe/Berlin", "3mo ZONE America/New_York"} {
		t.Run(window, func(t *testing.T) {
			o := newOwner(t, "p WINDOW "+window)
			var want endedWindow
			for i, used := range []int64{7, 1500, 3, 0, 0, 5, 0, 0} {
				spec := o.ask().Spec
				current := limit.Spent(spec, o.now)
				end := current.A + spec.Window
				o.expectPrevious(want)
				o.decideBy(o.view, limit.Request{ID: uint64(i + 1), Cost: used, End: true})
				o.wait(end - 1 - o.now)
				o.expectPrevious(want)
				o.now++
				if want = (endedWindow{}); used > 0 {
					want = endedWindow{Start: limit.WindowStart(spec, current), End: end, Limit: 1000, Used: used}
				}
			}
			o.wait(limit.QuotaTTL) // for the last ID
			if left := o.Stats().MemoryBytes; left != 0 {
				t.Errorf("%d bytes are left", left)
			}
		})
	}
}

func TestNewRecordEndsTheWindowOfAnIdleClient(t *testing.T) {
	o := newOwner(t, month)
	o.charge(100)
	o.wait(minute)
	o.recordAnew("2026-01-15T12:00")
	o.wait(6 * day)
	for range 2 {
		o.expectPrevious(endedWindow{Start: january(15) - 31*day, End: january(15), Limit: 1000, Used: 100})
		o.charge(1)
	}
}

func TestRestoreOfAPreviousWindow(t *testing.T) {
	o := newOwner(t, month)
	o.charge(60)
	early := o.copy()
	o.charge(40)
	late := o.copy()
	o.wait(11 * day)
	o.restoreAll(early, RestoreOptions{})
	o.restoreAll(early, RestoreOptions{Force: true, DryRun: true})
	o.expectPrevious(untilJanuary(100))
	o.restoreAll(early, RestoreOptions{Force: true})
	o.expectPrevious(untilJanuary(60))
	o.restoreAll(late, RestoreOptions{})
	o.expectPrevious(untilJanuary(100))
}

func TestCountsReturnToThePreviousWindow(t *testing.T) {
	for _, next := range []int64{0, 9} {
		o := newOwner(t, month)
		o.charge(60)
		replica := o.copy()
		o.charge(40)
		returning := o.copy()
		o.load(replica)
		o.Gaps.Set(0, []uint64{5}, o.now)
		o.charge(7)
		o.wait(11 * day)
		o.charge(next)
		o.expectPrevious(untilJanuary(67))
		for range 2 {
			for _, r := range returning {
				o.must(o.Accounts.Merge(0, 4, &r, o.now))
			}
			o.expectPrevious(untilJanuary(107))
			o.expectUsed(next)
		}
	}
}

func TestCrashBetweenABucketAndItsClosedWindow(t *testing.T) {
	o := newOwner(t, month)
	o.charge(100)
	journal := o.copy()
	o.wait(11 * day)
	o.charge(1)
	o.load(slices.DeleteFunc(append(journal, o.copy()...), func(r Record) bool { return r.kind() == closedKind }))
	o.expectPrevious(untilJanuary(100))
}

func TestLossCountsAsTheLimitOfAStrictBucket(t *testing.T) {
	o := newOwner(t, month+" ONLOSS empty")
	o.charge(1)
	o.Lose(0, o.now)
	o.wait(11 * day)
	o.Lose(0, o.now)
	o.expectPrevious(untilJanuary(1000))
	o.wait(31 * day)
	o.expectPrevious(endedWindow{}) // it was idle in the window of the second loss
}

func TestEvictionOfAPreviousWindow(t *testing.T) {
	for _, next := range []int64{0, 1} {
		o := newOwner(t, month)
		o.charge(100)
		o.wait(11 * day)
		o.charge(next)
		o.SetMaxMemory(64 << 10)
		for i := range 5000 {
			stranger := Ask{Key: fmt.Append(o.ask().Key, i), Spec: o.ask().Spec}
			_, err := o.DecideAll([]Ask{stranger}, take(1), o.now, make([]limit.Decision, 1))
			o.must(err)
		}
		if got := o.lastWindow(); got != untilJanuary(100) {
			t.Errorf("a flood of lighter clients left %+v", got)
		}
		before := o.Stats()
		o.SetMaxMemory(1)
		o.Sweep(o.now, Slots)
		o.expectPrevious(endedWindow{})
		if got := o.Stats().EvictedNotFull - before.EvictedNotFull; got != before.PolicyKeys {
			t.Errorf("%d of %d evictions were counted as losses", got, before.PolicyKeys)
		}
	}
}

func TestScanFindsWindowsThatCloseMeanwhile(t *testing.T) {
	o := newOwner(t, month)
	var asks []Ask
	for i := range 1000 {
		asks = append(asks, Ask{Key: fmt.Append(o.ask().Key, i), Spec: o.ask().Spec})
		_, err := o.DecideAll(asks[i:], take(1), o.now, make([]limit.Decision, 1))
		o.must(err)
	}
	o.wait(11 * day)
	var found []string
	add := func(key []byte, _ limit.Spec) { found = append(found, string(key)) }
	for pos, more := uint64(0), true; more; {
		pos, more, _ = o.ScanPrevious(0, pos, nil, o.now, add)
		for _, ask := range asks {
			o.ResetPolicy(ask, o.now)
		}
	}
	if slices.Sort(found); len(found) != len(asks) || len(slices.Compact(found)) != len(asks) {
		t.Errorf("want each of %d buckets once, got %d", len(asks), len(found))
	}
}

func TestOtherBucketsKeepNothing(t *testing.T) {
	o := newOwner(t, "p WINDOW 1d")
	daily := o.ask().Spec
	asks := []Ask{
		{Key: []byte("\x00domain"), Spec: daily},
		{Key: []byte("short"), Spec: o.rules("p WINDOW 23h")[0].Spec},
		{Key: []byte("tokens"), Spec: o.rules("p WINDOW 1d ALGO token-bucket")[0].Spec},
	}
	for range 3 {
		_, err := o.DecideAll(asks, take(1), o.now, make([]limit.Decision, len(asks)))
		o.must(err)
		_, err = o.Decide([]byte("key"), daily, take(1), o.now)
		o.must(err)
		if got, want := o.Stats().MemoryBytes, int64(4*72+3*specBytes); got != want {
			t.Errorf("got %d bytes, want %d", got, want)
		}
		o.now += day
	}
	if got := o.Sweep(o.now, Slots).Deleted; got != 4 {
		t.Errorf("the sweep deleted %d buckets, want all", got)
	}
}

// Loading makes a closed window, deletes it with its slot, and then gets it again. The next journal must not delete it.
func TestPreviousWindowOutlastsTwoRestarts(t *testing.T) {
	o := newOwner(t, month)
	o.charge(100)
	journal := o.copy()
	o.wait(11 * day)
	o.charge(3)
	bucket := slices.DeleteFunc(o.copy(), func(r Record) bool { return r.Bucket.B != 3 })
	journal = slices.Concat(journal, bucket, []Record{{Gone: true, All: true}}, o.copy())
	for range 2 {
		restarted := newStore(t, func(c *Config) { c.Collect = ForDisk })
		restarted.Install(0, journal, o.now, ForDisk)
		if got := previousOf(restarted.Accounts.Bill(0, o.ask().Key, o.now)).Used; got != 100 {
			t.Fatalf("the previous window has %d units, want 100", got)
		}
		restarted.Changes.Changed(ForDisk, 0, o.now, func(_ int64, records []Record) {
			for _, r := range records {
				r.Key = slices.Clone(r.Key)
				journal = append(journal, r)
			}
		})
	}
}

// The fallback's node knows a wrong billing date, which has passed. The owner learns of it and of its undo only later.
func TestUnpaidUnitsArriveBeforeTheirMistake(t *testing.T) {
	for _, age := range []int64{minute, 2 * day} {
		o := newOwner(t, month)
		o.charge(100)
		o.recordAnew(soon)
		o.wait(5*minute + age)
		o.charge(3)

		known := o.view
		mistake := o.record("pro", time.Unix(0, o.now+2*second).UTC().Format("2006-01-02T15:04:05"))
		unpaid := Record{Key: o.ask().Key, Policy: true, Spec: o.ask().Spec}
		limit.Count(unpaid.Spec, &unpaid.Bucket, o.now, 20)
		o.now += 3 * second
		o.undo(mistake)
		latest := o.view

		o.view = known
		o.must(o.Accounts.Add(0, &unpaid, o.now))
		o.view = latest
		o.wait(second)
		o.expectBoth(23, 100)
	}
}

// A request in flight keeps a backup's bucket in use after its window has ended.
func TestRestoreOfAnEndedWindowWithARequestInFlight(t *testing.T) {
	settlement := limit.Request{ID: 1, Cost: 70, End: true}
	begin := func(t *testing.T) (*owner, []Record) {
		t.Helper()
		o := newOwner(t, month)
		o.wait(10*day - 3*second)
		o.decideBy(o.view, limit.Request{ID: 1, Cost: 100})
		backup := o.backUp()
		o.wait(3 * second)
		return o, backup
	}
	t.Run("a returning copy adds nothing", func(t *testing.T) {
		o, backup := begin(t)
		o.decideBy(o.view, settlement)
		o.ResetPolicy(o.ask(), o.now)
		awaited := o.failOver(o.copy())
		o.restoreAll(backup, RestoreOptions{})
		o.charge(3)
		o.mergeAll(awaited)
		o.expectBoth(3, 100)
	})
	t.Run("force leaves the next window alone", func(t *testing.T) {
		o, backup := begin(t)
		o.charge(3)
		o.restoreAll(backup, RestoreOptions{Force: true})
		o.expectBoth(3, 100)
	})
	t.Run("the request can be settled", func(t *testing.T) {
		o, backup := begin(t)
		o.load(nil)
		o.restoreAll(backup, RestoreOptions{})
		o.decideBy(o.view, settlement)
		o.expectBoth(0, 70)
	})
}

// The journal and the replica may see neither that a window was emptied just before its end, nor any closed window.
func TestEmptiedWindowIsNotClosedByACopy(t *testing.T) {
	events := map[string]func(o *owner){
		"reset":      func(o *owner) { o.ResetPolicy(o.ask(), o.now) },
		"refund":     func(o *owner) { _, _, _, _ = o.RefundPolicy(0, o.ask().Key, 100, o.now) },
		"settlement": func(o *owner) { o.decideBy(o.view, limit.Request{ID: 1, End: true}) },
	}
	for name, empty := range events {
		t.Run(name, func(t *testing.T) {
			o := newOwner(t, month)
			o.wait(10*day - 3*second)
			o.decideBy(o.view, limit.Request{ID: 1, Cost: 100})
			journal := o.changes()
			empty(o)
			o.wait(3 * second)
			o.charge(3)
			o.load(append(journal, o.changes()...))
			o.expectBoth(3, 0)
		})
	}
}

// A deletion would make the copy forget the request IDs that have ended.
func TestChargesSendNoDeletions(t *testing.T) {
	for algorithm := range limit.Concurrency + 1 {
		o := newOwner(t, "p WINDOW 1d ALGO "+algorithm.String())
		for id := range uint64(3) {
			o.decideBy(o.view, limit.Request{ID: id + 1, Cost: 1})
			o.decideBy(o.view, limit.Request{ID: id + 1, End: true})
		}
		if slices.ContainsFunc(o.changes(), func(r Record) bool { return r.Gone }) {
			t.Errorf("the replica of a %s gets a deletion", algorithm)
		}
	}
}
