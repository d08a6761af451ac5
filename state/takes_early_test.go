package state

import (
	"testing"

	"github.com/rlserver/rlserver/limit"
)

// takeEarly asks for an early charge of one unit, and reports whether it was made. The request must be allowed.
func takeEarly(t *testing.T, s *Store, n uint64, now int64, asks ...Ask) bool {
	t.Helper()
	out := make([]limit.Decision, len(asks))
	charged, err := s.TakeEarly(TakeID{1, n}, asks, limit.Request{Cost: 1, Peek: true}, now, out)
	if err != nil || out[0].Allowed == 0 {
		t.Fatalf("%v: %+v", err, out)
	}
	return charged
}

// Early charges take an eighth of a bucket's units at most, until they can no longer be given back.
func TestEarlyChargesLeaveAmpleRoom(t *testing.T) {
	s := newStore(t)
	a, roomy := ask("{tag}a", perYear), ask("{tag}b", limit.Spec{Limit: 1e6, Window: day, Burst: 1e6})
	n := uint64(0)
	for _, step := range []struct{ after, left int64 }{{0, 875}, {takeTTL, 875}, {2 * takeTTL, 766}} {
		for n++; takeEarly(t, s, n, start+step.after, roomy, a); n++ {
		}
		if got := remaining(s, a, start+step.after); got != step.left {
			t.Errorf("%d units remain after %d ns, want %d", got, step.after, step.left)
		}
	}
	checkStore(t, s)
}

// A request that may be denied elsewhere gets no memory at the expense of other buckets.
func TestEarlyChargeEvictsNothing(t *testing.T) {
	s := newStore(t)
	old := ask("old", perYear)
	decideAll(t, s, take(1), start, old)
	s.SetMaxMemory(1)
	if takeEarly(t, s, 1, start, ask("new", perYear)) || !takeEarly(t, s, 2, start, old) || remaining(s, old, start) != 998 {
		t.Errorf("%d units remain in the stored bucket, want an early charge for it alone", remaining(s, old, start))
	}
	checkStore(t, s)
}

// While counts from before a takeover can still return, the bucket may have less room than it shows.
func TestNoEarlyChargeDuringAGap(t *testing.T) {
	s := newStore(t)
	a := ask("a", perYear)
	s.Gaps.Set(a.Slot, []uint64{2}, start)
	if takeEarly(t, s, 1, start, a) || remaining(s, a, start) != 1000 {
		t.Errorf("%d units remain during the gap, want only a peek", remaining(s, a, start))
	}
	s.Gaps.Set(a.Slot, nil, start)
	if !takeEarly(t, s, 2, start, a) || remaining(s, a, start) != 999 {
		t.Errorf("%d units remain after the gap, want an early charge", remaining(s, a, start))
	}
}

// A busy slot keeps the record of an early charge for all of takeTTL.
func TestEarlyChargeOutlastsMaxTakes(t *testing.T) {
	s := newStore(t)
	a := ask("a", limit.Spec{Limit: 1e9, Window: day, Burst: 1e9})
	const count = 3 * maxTakes
	for i := range int64(count) {
		if !takeEarly(t, s, uint64(i)+1, start+i*takeTTL/count, a) {
			t.Fatalf("request %d was not charged", i)
		}
	}
	if !s.GiveBack(TakeID{1, 1}, a.Slot, a.Key, start+takeTTL) {
		t.Error("the first charge cannot be given back")
	}
}
