package state

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

// These tests combine what is counted elsewhere (a returning copy, a fallback's units, a backup) with changes of the
// bucket's windows.

const soon = "2026-01-10T12:05" // an anchor that passes five minutes after an owner's start

// failOver begins a gap, and goes on from a copy. It returns that of the failed owner.
func (o *owner) failOver(from []Record) []Record {
	failed := o.copy()
	o.load(from)
	o.Gaps.Set(0, []uint64{5}, o.now)
	return failed
}

func (o *owner) mergeAll(records []Record) {
	for range 2 {
		for _, r := range records {
			o.must(o.Accounts.Merge(0, 4, &r, o.now))
		}
	}
}

func (o *owner) backUp() (all []Record) {
	o.RecordsAt(0, 0, o.now, func(_ int64, records []Record) {
		for _, r := range records {
			r.Key = bytes.Clone(r.Key)
			all = append(all, *r.clone(o.now))
		}
	})
	return all
}

// unpaid returns units that a fallback allows now.
func (o *owner) unpaid(units int64) *Record {
	r := &Record{Key: o.ask().Key, Policy: true, Spec: o.ask().Spec}
	limit.Count(r.Spec, &r.Bucket, o.now, units)
	return r
}

func (o *owner) expectBoth(current, previous int64) {
	o.t.Helper()
	o.expectUsed(current)
	if got := o.lastWindow().Used; got != previous {
		o.t.Errorf("the previous window has %d units, want %d", got, previous)
	}
}

// newDates returns the ways in which the window of an owner's client comes to end at the anchor soon.
func newDates() map[string]func(o *owner) {
	return map[string]func(o *owner){
		"of a new record": func(o *owner) { o.recordAnew(soon) },
		"of a new record, which gets another": func(o *owner) {
			o.recordAnew(soon)
			o.record("pro", "2026-01-15T12:00")
		},
	}
}

func TestCopyReturnsAfterANewBillingDate(t *testing.T) {
	for name, change := range newDates() {
		for title, test := range map[string]struct{ replicated, before, after int64 }{
			"no copy":           {0, 0, 3},
			"no copy, idle":     {0, 0, 0},
			"no copy, busy":     {0, 7, 3},
			"an old copy":       {60, 7, 3},
			"an old copy, idle": {60, 0, 0},
		} {
			t.Run(name+"/"+title, func(t *testing.T) {
				o := newOwner(t, month)
				o.charge(test.replicated)
				replica := o.copy()
				o.charge(100 - test.replicated)
				failed := o.failOver(replica)
				o.wait(second)
				change(o)
				o.wait(minute)
				o.charge(test.before)
				o.wait(10 * minute)
				o.charge(test.after)
				o.mergeAll(failed)
				o.expectBoth(test.after, 100+test.before)
			})
		}
	}
}

func TestUnitsOfAFallbackFindTheirWindow(t *testing.T) {
	for name, change := range newDates() {
		t.Run(name, func(t *testing.T) {
			o := newOwner(t, month)
			o.charge(100)
			early := o.unpaid(500)
			o.wait(second)
			change(o)
			o.wait(10 * minute)
			o.must(o.Accounts.Add(0, o.unpaid(3), o.now))
			o.must(o.Accounts.Add(0, early, o.now))
			o.expectBoth(3, 600)
		})
	}
	t.Run("after an undo", func(t *testing.T) {
		o := newOwner(t, month)
		o.charge(100)
		id := o.record("pro", soon)
		during, late := o.unpaid(20), o.unpaid(3)
		o.wait(10 * minute)
		o.must(o.Accounts.Add(0, during, o.now))
		o.undo(id)
		o.must(o.Accounts.Add(0, late, o.now))
		o.expectBoth(123, 0)
	})
}

// The bucket has been idle since before the new billing date, so it has the windows that the sender knows.
func TestLaggingSenderMissesNoBillingDate(t *testing.T) {
	for name, change := range newDates() {
		t.Run(name, func(t *testing.T) {
			o := newOwner(t, month)
			o.charge(100)
			old := o.view
			o.wait(second)
			change(o)
			o.wait(10 * minute)
			o.decideBy(old, take(13))
			o.expectBoth(13, 100)
		})
	}
}

// The returning copy has only units that the owner knew before the refund.
func TestRestoreAfterARefundDuringAGap(t *testing.T) {
	o := newOwner(t, month)
	o.charge(100)
	backup := o.backUp()
	o.charge(6)
	failed := o.failOver(o.copy())
	_, _, _, err := o.RefundPolicy(0, o.ask().Key, 50, o.now)
	o.must(err)
	o.restoreAll(backup, RestoreOptions{})
	o.mergeAll(failed)
	o.expectUsed(100)
}

// The second owner fails with units that its replica has too, and a backup from before a reset covers them all.
func TestRestoreBetweenTwoGaps(t *testing.T) {
	o := newOwner(t, month)
	o.charge(500)
	backup := o.backUp()
	o.ResetPolicy(o.ask(), o.now)
	o.Gaps.Set(0, []uint64{2}, o.now)
	o.charge(77)
	failed := o.copy()
	o.Gaps.Set(0, []uint64{2, 3}, o.now)
	o.charge(30)
	o.restoreAll(backup, RestoreOptions{})
	o.charge(5)
	for i := range failed {
		o.must(o.Accounts.Merge(0, 2, &failed[i], o.now))
	}
	o.expectUsed(505)
}

// No policy charges the bucket during the mistake, so it takes the backup's windows, from before the billing date.
func TestRestoredCopyWithEarlierWindowsReturns(t *testing.T) {
	for _, beforeTheGap := range []int64{0, 200} {
		o := newOwner(t, month)
		o.charge(300)
		backup := o.backUp()
		o.charge(beforeTheGap)
		o.Gaps.Set(0, []uint64{2}, o.now)
		o.recordAnew(soon)
		o.charge(1)
		o.wait(10 * minute)
		o.charge(20)
		id := o.apply(month + " BUCKET wrong")
		o.restoreAll(backup, RestoreOptions{})
		failed := o.copy()
		o.Gaps.Set(0, []uint64{2, 3}, o.now)
		o.undo(id)
		o.charge(1)
		for i := range failed {
			o.must(o.Accounts.Merge(0, 2, &failed[i], o.now))
		}
		o.expectBoth(21, 301+beforeTheGap)
	}
}

// A reset that a copy has repeated can leave a previous window without units and without dates.
func TestEmptyPreviousWindowReturns(t *testing.T) {
	for _, units := range []int64{0, 5} {
		o := newOwner(t, month)
		o.failOver(nil)
		empty := Record{Key: o.locateKind(&o.slots[0], closedKind, o.ask().Key).key, Policy: true, Spec: o.ask().Spec, Bucket: limit.Bucket{B: units}}
		o.mergeAll([]Record{empty})
		o.restoreAll([]Record{empty}, RestoreOptions{})
		o.expectBoth(0, 0)
	}
}

func TestRestoreWithoutACopy(t *testing.T) {
	for _, c := range []struct {
		meanwhile, want int64
		options         RestoreOptions
	}{
		{10, 115, RestoreOptions{}},
		{50, 155, RestoreOptions{}},
		{50, 105, RestoreOptions{Force: true}},
	} {
		o := newOwner(t, month)
		o.charge(40)
		backup := o.backUp()
		o.charge(60)
		failed := o.failOver(nil)
		o.charge(c.meanwhile)
		o.restoreAll(backup, c.options)
		o.charge(5)
		o.mergeAll(failed)
		o.expectUsed(c.want)
	}
}

// A former replica has been away since the mistake.
func TestOldCopyReturnsLongAfterAnUndo(t *testing.T) {
	o := newOwner(t, month)
	o.charge(100)
	id := o.record("pro", soon)
	o.wait(10 * minute)
	o.charge(10)
	old := o.copy()
	o.undo(id)
	o.wait(minute)
	o.mergeAll(append(old, o.failOver(nil)...))
	o.expectBoth(110, 0)
}

func TestOutageLeavesNoDebt(t *testing.T) {
	for algorithm := range limit.Concurrency {
		spec := limit.Spec{Algorithm: algorithm, Limit: 5, Burst: 5, Window: 15 * minute}
		g := newGapTest(t, newStore(t))
		mustDecide(t, g.Store, "k", spec, take(5), start)
		failed := g.takeOver(slotCopy{})
		for range 400 {
			if err := g.Accounts.Add(g.slot, &Record{Key: []byte("k"), Spec: spec, Bucket: limit.Spent(spec, start)}, start); err != nil {
				t.Fatal(err)
			}
		}
		g.merge(failed)
		want := int64(5)
		if algorithm == limit.FixedWindow {
			want = 2005
		}
		if r := g.copy().records[0]; limit.Used(spec, &r.Bucket, start) != want {
			t.Errorf("%v: %d units are used, want %d", algorithm, limit.Used(spec, &r.Bucket, start), want)
		}
	}
}

func TestRestoreAfterANewBillingDate(t *testing.T) {
	for name, change := range newDates() {
		t.Run(name, func(t *testing.T) {
			o := newOwner(t, month)
			o.charge(900)
			backup := o.backUp()
			o.ResetPolicy(o.ask(), o.now)
			change(o)
			o.wait(10 * minute)
			o.charge(3)
			o.restoreAll(backup, RestoreOptions{})
			o.expectBoth(3, 900)
		})
	}
}

func TestRestoreAfterManyWrongDates(t *testing.T) {
	for name, change := range map[string]func(o *owner){
		"of a new record": func(o *owner) { o.recordAnew(soon) },
		"of an existing record": func(o *owner) {
			o.record("pro", "2026-01-25T12:00")
			o.wait(10 * day)
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := newOwner(t, month)
			o.charge(900)
			backup := o.backUp()
			change(o)
			o.wait(10 * minute)
			o.charge(5)
			for wrong := range 6 {
				o.undo(o.record("pro", fmt.Sprint("2026-01-2", wrong)))
			}
			o.restoreAll(backup, RestoreOptions{})
			o.expectBoth(5, 900)
		})
	}
}

// The owner and its replica fail, and their copies return on both sides of the window's end.
func TestCopiesCountOnceAfterALaterDate(t *testing.T) {
	const later = "2026-01-25T12:00"
	for name, change := range map[string]func(o *owner){
		"of an existing record": func(o *owner) { o.record("pro", later) },
		"of a new record":       func(o *owner) { o.recordAnew(later) },
	} {
		t.Run(name, func(t *testing.T) {
			o := newOwner(t, month)
			o.charge(100)
			change(o)
			failed := o.failOver(nil)
			o.charge(2)
			o.mergeAll(failed)
			o.expectBoth(102, 0)
			o.wait(11 * day)
			o.mergeAll(failed)
			o.expectBoth(0, 102)
		})
	}
}

// The sender's clock is a moment behind the owner's, so it still names the former date.
func TestWindowAfterTheWaitFollowsTheNewDate(t *testing.T) {
	o := newOwner(t, month)
	o.charge(100)
	o.record("pro", "2026-01-25T12:00")
	o.wait(january(20) - 1 - o.now)
	early := o.ask()
	o.now++
	_, err := o.DecideAll([]Ask{early}, take(7), o.now, make([]limit.Decision, 1))
	o.must(err)
	failed := o.failOver(nil)
	o.wait(6 * day)
	o.mergeAll(failed)
	o.expectBoth(0, 7)
}

func TestSendersWithOtherPoliciesEndNoCount(t *testing.T) {
	o := newOwner(t, month)
	other := o.view.Set(o.rules("p WINDOW 1s")...)
	for range 3 {
		o.decideBy(other, take(10))
		o.wait(2 * second)
	}
	o.expectBoth(30, 0)
}

func TestRestoreRepeatsNoUndoneMistake(t *testing.T) {
	o := newOwner(t, month)
	o.charge(100)
	id := o.record("pro", soon)
	o.wait(10 * minute)
	o.charge(3)
	backup := o.backUp()
	o.undo(id)
	o.restoreAll(backup, RestoreOptions{})
	o.expectBoth(103, 0)
}

func TestOnlyBucketsPenaltiesAndPreviousWindowsAreRestored(t *testing.T) {
	o := newOwner(t, month)
	o.charge(100)
	o.apply(month + " BUCKET b")
	o.Gaps.Set(0, []uint64{5}, o.now)
	o.ResetPolicy(o.ask(), o.now)
	o.charge(1)
	o.Flush()
	other := newOwner(t, month)
	if other.restoreAll(o.copy(), RestoreOptions{}); len(o.copy()) != 4 || len(other.copy()) != 2 {
		t.Errorf("%d of %d entries were restored, want the two buckets", len(other.copy()), len(o.copy()))
	}
}

func TestEveryKindIsFoundByItsPrefix(t *testing.T) {
	for k := bucketKind; k < kindCount; k++ {
		if got := kindOf([]byte(kinds[k].prefix + "\x01p")); got != k {
			t.Errorf("kind %d is read as %d, or lacks a row", k, got)
		}
	}
}

// No policy has the bucket during the mistake, and its owner fails before it has followed the undo.
func TestBucketThatAQuotaHasLeftKeepsItsBillingDate(t *testing.T) {
	for name, bringOldUnits := range map[string]func(o *owner, old []Record){
		"a returning copy": (*owner).mergeAll,
		"a restore":        func(o *owner, old []Record) { o.restoreAll(old, RestoreOptions{}) },
	} {
		t.Run(name, func(t *testing.T) {
			o := newOwner(t, month)
			o.charge(100)
			old := o.failOver(nil)
			o.recordAnew(soon)
			o.wait(10 * minute)
			o.charge(7)
			id := o.apply(month + " BUCKET b")
			bringOldUnits(o, old)
			o.Gaps.Set(0, nil, o.now)
			o.undo(id)
			o.mergeAll(o.failOver(nil))
			o.expectBoth(7, 100)
		})
	}
}

// A node loads a slot at its first use, which may be the backup itself.
func TestBackupOfABucketThatHasJustArrived(t *testing.T) {
	o := newOwner(t, month)
	o.charge(98)
	saved := o.copy()
	o.wait(second)
	o.recordAnew(soon)
	o.wait(10 * minute)
	o.load(saved)
	backup := o.backUp()

	other := newOwner(t, month)
	other.now = o.now
	other.recordAnew(soon)
	other.restoreAll(backup, RestoreOptions{})
	other.expectBoth(0, 98)
}

// The owner has not learned of the undo yet, so it has no policy for the bucket that another node charges.
func TestLeftBucketEndsAtItsClientsDate(t *testing.T) {
	o := newOwner(t, month)
	o.charge(100)
	id := o.apply(month + " BUCKET other")
	o.record("", "")
	o.wait(second)
	o.record("pro", soon)
	o.now += 2 * day
	o.Schedules.Follow(o.view, o.now)
	lagging := o.view
	o.undo(id)
	undone := o.view
	o.view = lagging
	o.decideBy(undone, take(5))
	o.view = undone
	o.expectBoth(5, 100)
}

// The failed owner has charged a request with ONCE in the previous window, and a fallback has allowed it too.
func TestRetryIsTakenFromItsOwnWindow(t *testing.T) {
	o := newOwner(t, month)
	o.wait(10*day - minute)
	request, unpaid := limit.Request{ID: 1, Cost: 11, Once: true}, Record{Key: o.ask().Key, Policy: true, Spec: o.ask().Spec}
	limit.Decide(unpaid.Spec, unpaid.Spec, &unpaid.Bucket, o.now, limit.Request{ID: request.ID, Cost: request.Cost})
	o.charge(100)
	replica := o.copy()
	o.decideBy(o.view, request)
	o.wait(2 * minute)
	o.charge(50)
	failed := o.failOver(replica)
	o.must(o.Accounts.Add(0, &unpaid, o.now))
	o.mergeAll(failed)
	o.expectBoth(50, 111)
}

// The failed owner's copy returns before the retry of a request that the replica has missed.
func TestRetryAfterTheReturnCountsOnce(t *testing.T) {
	o := newOwner(t, month)
	o.charge(100)
	replica, request := o.copy(), limit.Request{ID: 1, Cost: 11, Once: true}
	o.decideBy(o.view, request)
	failed := o.failOver(replica)
	o.mergeAll(failed)
	o.decideBy(o.view, request)
	o.mergeAll(failed)
	o.expectUsed(111)
}
