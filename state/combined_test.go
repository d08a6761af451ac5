package state

import (
	"bytes"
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

func newDates() map[string]func(o *owner) {
	return map[string]func(o *owner){
		"of the client": func(o *owner) { o.record("pro", soon) },
		"of the policy": func(o *owner) {
			o.record("pro", "")
			o.apply(month + " ANCHOR " + soon)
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

// A gateway that is cut off from the leader still sends the spec from before the mistake.
func TestLaggingSenderEndsNoWindow(t *testing.T) {
	o := newOwner(t, month)
	o.charge(100)
	old := o.view
	id := o.apply("p WINDOW 1s")
	for range 3 {
		o.wait(second * 7 / 10)
		o.decideBy(old, take(10))
	}
	o.undo(id)
	o.expectBoth(130, 0)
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

// A restore follows the reset at once. That must neither happen again, nor count as a reset of the wrong bucket.
func TestRestoreAfterAResetInTheWrongBucket(t *testing.T) {
	const spare = month + "; spare TIER spare WINDOW 1mo"
	t.Run("the note of the reset returns", func(t *testing.T) {
		o := newOwner(t, spare)
		o.charge(100)
		backup := o.backUp()
		id := o.record("spare", "2026-01-20T12:00")
		o.ResetPolicy(o.ask(), o.now)
		failed := o.failOver(o.copy())
		o.restoreAll(backup, RestoreOptions{})
		o.mergeAll(failed)
		o.undo(id)
		o.expectUsed(100)
	})
	t.Run("the note returns after the billing date", func(t *testing.T) {
		o := newOwner(t, spare)
		o.record("pro", soon)
		o.charge(100)
		backup := o.backUp()
		id := o.record("spare", soon)
		o.ResetPolicy(o.ask(), o.now)
		o.wait(10 * minute)
		failed := o.failOver(o.copy())
		o.restoreAll(backup, RestoreOptions{})
		o.mergeAll(failed)
		o.undo(id)
		o.expectBoth(0, 100)
	})
	t.Run("the bucket has not followed a new billing date", func(t *testing.T) {
		o := newOwner(t, month)
		o.charge(100)
		backup := o.backUp()
		o.charge(50)
		o.record("pro", soon)
		id := o.apply(month + " BUCKET wrong")
		o.ResetPolicy(o.ask(), o.now)
		o.wait(10 * minute)
		o.restoreAll(backup, RestoreOptions{})
		o.undo(id)
		o.expectBoth(0, 100)
	})
	t.Run("the mistake is made again", func(t *testing.T) {
		o := newOwner(t, spare)
		id := o.record("spare", "2026-01-20T12:00")
		o.charge(7)
		backup := o.backUp()
		o.undo(id)
		o.ResetPolicy(o.ask(), o.now)
		o.charge(30)
		id = o.record("spare", "2026-01-20T12:00")
		o.restoreAll(backup, RestoreOptions{})
		o.undo(id)
		o.expectUsed(30)
	})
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
		o.record("pro", soon)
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

// The owner has moved the units back, but fails before its replica learns of that. A restore starts another kept count.
func TestUndoIsRepeatedAfterATakeover(t *testing.T) {
	for _, restores := range []bool{false, true} {
		o := newOwner(t, month)
		o.charge(100)
		backup := o.backUp()
		id := o.apply(month + " BUCKET wrong")
		o.charge(30)
		wrong := o.ask().Key
		if restores {
			o.restoreAll(backup, RestoreOptions{})
		}
		replica := o.copy()
		o.undo(id)
		o.expectUsed(130)
		failed := o.failOver(replica)
		o.InspectPolicy(0, wrong, o.now) // the undo begins with this bucket
		o.charge(5)
		o.mergeAll(failed)
		o.expectUsed(135)
	}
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

// The true billing date passes during the mistake. The failed owner has five units that its replica lacks.
func TestCopyFromAMistakeReturns(t *testing.T) {
	for name, m := range mistakes() {
		for _, undoFirst := range []bool{false, true} {
			o := newOwner(t, m.policies)
			if o.ask().Spec.Calendar == nil {
				continue
			}
			o.wait(10*day - minute)
			o.charge(100)
			key := o.ask().Key
			id := m.make(o)
			if string(o.ask().Key) != string(key) {
				continue // the last units before a failure stay in the other bucket
			}
			t.Run(name, func(t *testing.T) {
				o.t = t
				o.charge(1)
				replica := o.copy()
				o.charge(5)
				o.wait(minute)
				o.charge(2)
				failed := o.failOver(replica)
				o.charge(1)
				o.wait(second)
				if !undoFirst {
					o.mergeAll(failed)
				}
				o.undo(id)
				o.mergeAll(failed)
				o.expectBoth(3, 106)
			})
		}
	}
}

func TestResetOfAMovedQuotaReturns(t *testing.T) {
	o, id := mistaken(t, month+" BUCKET b")
	o.ResetPolicy(o.ask(), o.now)
	o.mergeAll(o.failOver(nil))
	o.undo(id)
	o.expectUsed(0)
}

func TestResetReportsTheUnitsOfAKeptCount(t *testing.T) {
	for _, policies := range []string{typo, "q WINDOW 1m"} {
		o, _ := mistaken(t, policies)
		if first, again := o.ResetPolicy(o.ask(), o.now), o.ResetPolicy(o.ask(), o.now); !first || again {
			t.Errorf("%s: the first reset reports %t, and the second %t", policies, first, again)
		}
	}
}

func TestUndoKeepsARestore(t *testing.T) {
	for name, m := range mistakes() {
		t.Run(name, func(t *testing.T) {
			right, wrong := newOwner(t, m.policies), newOwner(t, m.policies)
			var id uint64
			for _, o := range []*owner{right, wrong} {
				o.charge(900)
				backup := o.backUp()
				if o == wrong {
					id = m.make(o)
				}
				o.wait(2 * minute)
				o.ResetPolicy(o.ask(), o.now)
				o.charge(1)
				o.restoreAll(backup, RestoreOptions{})
			}
			if !bytes.Equal(wrong.ask().Key, right.ask().Key) { // the unit in the other bucket is added to the restored ones
				right.charge(1)
			}
			wrong.undo(id)
			if got, want := wrong.charge(0), right.charge(0); got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
			wrong.expectPrevious(right.lastWindow())
		})
	}
}

func TestUndoKeepsTheRestoreOfALaterBackup(t *testing.T) {
	o := newOwner(t, month)
	id := o.apply(month + " ZONE Asia/Tokyo")
	o.charge(900)
	backup := o.backUp()
	o.ResetPolicy(o.ask(), o.now)
	o.restoreAll(backup, RestoreOptions{})
	o.undo(id)
	o.expectUsed(900)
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
	o, _ := mistaken(t, month+" BUCKET b")
	o.Gaps.Set(0, []uint64{5}, o.now)
	o.ResetPolicy(o.ask(), o.now)
	o.charge(1)
	o.Flush()
	other := newOwner(t, month)
	if other.restoreAll(o.copy(), RestoreOptions{}); len(o.copy()) != 6 || len(other.copy()) != 2 {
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

// Each story has a reset or an idle client where a billing date passes during a mistake.
func TestBillingDatesPassAroundAMistake(t *testing.T) {
	stories := map[string]story{
		"reset after the wrong date": during(func(o *owner) {
			o.wait(10 * minute)
			o.ResetPolicy(o.ask(), o.now)
		}),
		"reset before the true date": func(o *owner, err, undo func()) {
			o.wait(10*day - 3*minute)
			during(func(o *owner) {
				o.ResetPolicy(o.ask(), o.now)
				o.charge(23)
				o.wait(5 * minute)
			})(o, err, undo)
		},
		"idle since a new date": func(o *owner, err, undo func()) {
			o.charge(100)
			o.wait(second)
			o.record("pro", "2026-01-10T12:00:30")
			o.wait(second)
			err()
			o.wait(40 * second)
			o.load(o.copy())
			undo()
		},
	}
	for name, m := range mistakes() {
		for title, story := range stories {
			t.Run(name+"/"+title, func(t *testing.T) {
				right, wrong := newOwner(t, m.policies), newOwner(t, m.policies)
				var last uint64
				story(right, func() {}, func() {})
				story(wrong, func() { last = m.make(wrong) }, func() { wrong.undo(last) })
				if got, want := wrong.charge(1), right.charge(1); got != want {
					t.Errorf("got %+v, want %+v", got, want)
				}
				wrong.expectPrevious(right.lastWindow())
			})
		}
	}
}

// The client has been idle since it got its anchor, so its bucket has the same windows as a mistake that removes that.
func TestIdleCopyIsNotTakenForAMistake(t *testing.T) {
	o := newOwner(t, month)
	o.record("pro", "")
	o.wait(2 * day)
	o.charge(100)
	o.record("pro", "2026-01-20T12:00")
	o.wait(2 * day)
	o.undo(o.record("pro", ""))
	o.wait(second)
	o.mergeAll(o.failOver(nil))
	o.expectUsed(100)
}

// A true billing date passes while the copy is away, and then a mistake is made. It is undone after the return.
func TestCopyFromBeforeABillingDateReturnsDuringAMistake(t *testing.T) {
	for name, m := range mistakes() {
		t.Run(name, func(t *testing.T) {
			right, wrong := newOwner(t, m.policies), newOwner(t, m.policies)
			var id uint64
			for _, o := range []*owner{right, wrong} {
				o.charge(100)
				failed := o.failOver(nil)
				o.charge(7)
				o.record("pro", "2026-01-10T12:00:10")
				o.wait(20 * second)
				if o == wrong {
					id = m.make(o)
				}
				o.wait(2 * minute)
				o.mergeAll(failed)
			}
			wrong.undo(id)
			if got, want := wrong.lastWindow().Used, right.lastWindow().Used; got != want {
				t.Errorf("the previous window has %d units, want %d", got, want)
			}
			wrong.expectUsed(1000 - right.charge(0).Remaining)
		})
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
			o.record("pro", soon)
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

// The client's anchor was set during the current window, so the copy could also be one that has been idle since then.
func TestCopyWithBasesReturnsAfterAnUndo(t *testing.T) {
	o := newOwner(t, month)
	o.record("pro", "")
	o.wait(second)
	o.charge(64)
	first := o.failOver(nil)
	o.charge(173)
	id := o.apply(month + " ZONE Asia/Tokyo")
	o.wait(second)
	o.charge(73)
	later := o.copy()
	o.load(later)
	o.Gaps.Set(0, []uint64{5, 9}, o.now)
	o.undo(id)
	o.wait(second)
	o.mergeAll(first)
	for _, r := range later {
		o.must(o.Accounts.Merge(0, 5, &r, o.now))
	}
	o.expectUsed(310)
}

// A node loads a slot at its first use, which may be the backup itself.
func TestBackupOfABucketThatHasJustArrived(t *testing.T) {
	o := newOwner(t, month)
	o.charge(98)
	saved := o.copy()
	o.wait(second)
	o.record("pro", soon)
	o.wait(10 * minute)
	o.load(saved)
	backup := o.backUp()

	other := newOwner(t, month)
	other.now = o.now
	other.record("pro", soon)
	other.restoreAll(backup, RestoreOptions{})
	other.expectBoth(0, 98)
}

func TestUndoneMoveKeepsNoBackupFromARestore(t *testing.T) {
	o, id := mistaken(t, month+" BUCKET b")
	o.undo(id)
	o.charge(1)
	backup := o.backUp()
	o.ResetPolicy(o.ask(), o.now)
	o.record("pro", soon)
	o.charge(1)
	o.restoreAll(backup, RestoreOptions{})
	o.expectUsed(122)
}

// No policy has the bucket any more, so nothing says which windows are its true ones.
func TestUnpaidUnitsOfAMistakeReachABucketWithoutAPolicy(t *testing.T) {
	for _, used := range []int64{100, 0} {
		o := newOwner(t, month)
		o.charge(used)
		short := o.apply("p WINDOW 1m")
		unpaid := o.unpaid(5)
		o.undo(short)
		moved := o.apply(month + " BUCKET b")
		o.must(o.Accounts.Add(0, unpaid, o.now))
		o.undo(moved)
		o.expectUsed(used + 5)
	}
}

func TestUnpaidUnitsOfAnUndoneMistakeArriveDuringTheNext(t *testing.T) {
	o := newOwner(t, month)
	o.charge(100)
	o.record("pro", soon)
	o.wait(10 * minute)
	id := o.record("pro", "2026-01-10T12:15")
	late := o.unpaid(7)
	o.undo(id)
	o.wait(10 * minute)
	id = o.apply(month + " BUCKET b")
	o.must(o.Accounts.Add(0, late, o.now))
	o.undo(id)
	o.expectBoth(7, 100)
}
