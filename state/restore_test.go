package state

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state/account"
)

// restoreSlot restores all buckets of a slot of from into s, and returns the outcomes.
func restoreSlot(t *testing.T, s, from *Store, slot uint16, now int64, o RestoreOptions) (all []account.Outcome) {
	t.Helper()
	from.Records(slot, start, func(_ int64, records []Record) {
		for _, r := range records {
			outcome, err := s.Accounts.Restore(slot, r, now, o)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, outcome)
		}
	})
	checkStore(t, s)
	return all
}

func TestRestoreKeepsTheCopyWithLessLeft(t *testing.T) {
	for algorithm := range limit.Concurrency {
		spec := limit.Spec{Algorithm: algorithm, Limit: 100, Window: 300 * day, Burst: 100}
		larger := limit.Spec{Algorithm: algorithm, Limit: 1000, Window: 300 * day, Burst: 1000}
		for _, c := range []struct {
			live     limit.Spec
			used     int64 // on the server; the backup has 50
			options  RestoreOptions
			want     account.Outcome
			wantUsed int64
		}{
			{spec, 0, RestoreOptions{}, account.Added, 50},
			{spec, 0, RestoreOptions{DryRun: true}, account.Added, 0},
			{spec, 49, RestoreOptions{}, account.Replaced, 50},
			{spec, 50, RestoreOptions{Force: true}, account.Same, 50},
			{spec, 51, RestoreOptions{}, account.Stayed, 51},
			{spec, 51, RestoreOptions{Force: true}, account.Replaced, 50},
			{spec, 51, RestoreOptions{Force: true, DryRun: true}, account.Replaced, 51},
			{larger, 200, RestoreOptions{}, account.Stayed, 200}, // 800 are left, and the backup would leave 950
			{larger, 20, RestoreOptions{}, account.Replaced, 50},
		} {
			backup, s, a := newStore(t), newStore(t, collect(ForDisk)), ask("k", c.live)
			decideAll(t, backup, take(50), start, ask("k", spec))
			decideAll(t, s, take(c.used), start, a)
			got := restoreSlot(t, s, backup, a.Slot, start, c.options)
			_, after := decideAll(t, s, take(0), start, a)
			if used := c.live.Limit - after[0].Remaining; got[0] != c.want || used != c.wantUsed {
				t.Errorf("%v, %+v: outcome %d, and %d are used", algorithm, c, got[0], used)
			}
			mirror := newStore(t)
			replicate(s, mirror, ForDisk, start)
			sameContent(t, "the journal", mirror, s, []uint16{a.Slot}, start)
		}
	}
}

// Under the stored limit, neither copy has anything left. The other one was charged with a grant.
func TestRestoreComparesUnitsBeyondTheLimit(t *testing.T) {
	for algorithm := range limit.Concurrency {
		plain := ask("k", limit.Spec{Algorithm: algorithm, Limit: 100, Window: 300 * day, Burst: 100})
		granted := ask("k", limit.Spec{Algorithm: algorithm, Limit: 200, Window: 300 * day, Burst: 200})
		backup, s := newStore(t), newStore(t)
		decideAll(t, backup, take(180), start, granted)
		decideAll(t, s, take(100), start, plain)
		got := restoreSlot(t, s, backup, plain.Slot, start, RestoreOptions{})
		if _, after := decideAll(t, s, take(0), start, granted); got[0] != account.Replaced || after[0].Remaining != 20 {
			t.Errorf("%v: outcome %d, and %d are left, want 20", algorithm, got[0], after[0].Remaining)
		}
	}
}

func TestRestoreComparesDebts(t *testing.T) {
	for _, algorithm := range []limit.Algorithm{limit.TokenBucket, limit.SlidingLog, limit.SlidingWindow, limit.FixedWindow} {
		a := ask("k", limit.Spec{Algorithm: algorithm, Limit: 100, Window: 300 * day, Burst: 100})
		settled := func(cost int64) *Store {
			s := newStore(t)
			decideAll(t, s, limit.Request{ID: 1, Cost: 1}, start, a)
			decideAll(t, s, limit.Request{ID: 1, Cost: cost}, start, a)
			return s
		}
		for used, want := range map[int64]account.Outcome{149: account.Replaced, 150: account.Same, 151: account.Stayed} {
			if got := restoreSlot(t, settled(used), settled(150), a.Slot, start, RestoreOptions{}); got[0] != want {
				t.Errorf("%v with %d used units, and 150 in the backup: outcome %d, want %d", algorithm, used, got[0], want)
			}
		}
	}
}

func TestRestoreIgnoresARefilledBucket(t *testing.T) {
	backup, s, a := newStore(t), newStore(t), ask("k", perMinute)
	decideAll(t, backup, take(100), start, a)
	decideAll(t, s, take(1), start+day, a)
	got := restoreSlot(t, s, backup, a.Slot, start+day, RestoreOptions{Force: true})
	if left := remaining(s, a, start+day); got[0] != account.Refilled || left != 99 {
		t.Errorf("outcome %d, and %d are left", got[0], left)
	}
}

func TestRestoreEmptiesOnlyItsStrictBuckets(t *testing.T) {
	backup, s := newStore(t), newStore(t)
	restored, neighbor := strict(ask("{a}1", perYear)), strict(ask("{a}2", perYear))
	decideAll(t, backup, take(1), start, restored)
	for _, want := range []account.Outcome{account.Added, account.Same} {
		got := restoreSlot(t, s, backup, restored.Slot, start+day, RestoreOptions{})
		if got[0] != want || remaining(s, restored, start+day) != 0 || remaining(s, neighbor, start+day) != 1000 {
			t.Errorf("outcome %d, want %d, and only the restored bucket empty", got[0], want)
		}
	}
}

// A penalty that has ended stays stored until its bucket would allow again, here for a year.
func TestRestoreEndsNoPenalty(t *testing.T) {
	backup, s, now := newStore(t), newStore(t), start+day
	exceed(t, backup, withPenalty(ask("k", limit.Spec{Limit: 1, Window: 366 * day, Burst: 1})), start)
	a := withPenalty(ask("k", perMinute))
	exceed(t, s, a, now)
	backup.Records(a.Slot, now, func(_ int64, records []Record) {
		for _, r := range records {
			if !bytes.HasPrefix(r.Key, []byte(kinds[penaltyKind].prefix)) {
				continue
			}
			if outcome, err := s.Accounts.Restore(a.Slot, r, now, RestoreOptions{}); outcome != account.Stayed || err != nil {
				t.Errorf("outcome %d, %v", outcome, err)
			}
		}
	})
	if allowed, _ := decideAll(t, s, take(1), now+120*second, a); allowed {
		t.Error("the running penalty has ended")
	}
}

func TestRestoreEvictsNothing(t *testing.T) {
	s := newStore(t, maxMemory(memoryFor(10, 2)))
	restored := int64(0)
	for ; restored < 100; restored++ {
		r := Record{Key: fmt.Append(nil, "k", restored), Spec: perYear, Bucket: limit.Spent(perYear, start)}
		if _, err := s.Accounts.Restore(Slot(r.Key), r, start, RestoreOptions{}); errors.Is(err, ErrNoRoom) {
			break
		}
	}
	if stats := s.Stats(); restored == 0 || restored == 100 || stats.Keys != restored || stats.EvictedNotFull != 0 {
		t.Errorf("%d were restored: %+v", restored, stats)
	}
	checkStore(t, s)
}

func TestRestoreOfANewBucketAgreesWithItsAccount(t *testing.T) {
	for algorithm := range limit.Concurrency {
		for _, age := range []int64{0, day, 400 * day} {
			spec := limit.Spec{Algorithm: algorithm, Limit: 100, Window: 300 * day, Burst: 100}
			for _, r := range []Record{{Key: []byte("k")}, {Key: ask("k", spec).Key, Policy: true}, {Key: []byte("k"), Strict: true}} {
				r.Spec = spec
				limit.Decide(spec, spec, &r.Bucket, start, take(50))
				slot, now := Slot(r.Key), start+age
				short, plain := newStore(t, collect(ForDisk)), newStore(t)
				got, err1 := short.Accounts.Restore(slot, r, now, RestoreOptions{})
				want, err2 := plain.Accounts.restoreAccount(new(plain.locateRecord(slot, &r)), &r, now, RestoreOptions{})
				if err := errors.Join(err1, err2); err != nil || got != want {
					t.Fatalf("%+v after %d ns: outcome %d, want %d (%v)", r, age, got, want, err)
				}
				checkStore(t, short)
				sameContent(t, "the shortcut", short, plain, []uint16{slot}, now)
				mirror := newStore(t)
				replicate(short, mirror, ForDisk, now)
				sameContent(t, "the journal", mirror, plain, []uint16{slot}, now)
			}
		}
	}
}
