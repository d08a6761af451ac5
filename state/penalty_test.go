package state

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

func withPenalty(a Ask) Ask {
	a.Penalty = 900 * second
	return a
}

// exceed empties the bucket of a, and returns the decision of one more request.
func exceed(t *testing.T, s *Store, a Ask, now int64) limit.Decision {
	t.Helper()
	decideAll(t, s, take(a.Spec.Burst), now, a)
	_, out := decideAll(t, s, take(1), now, a)
	return out[0]
}

func TestPenaltyWithEveryAlgorithm(t *testing.T) {
	for algorithm := range limit.Concurrency {
		s, mirror := newStore(t, collect(ForReplica)), newStore(t)
		a := withPenalty(ask("k", limit.Spec{Algorithm: algorithm, Limit: 3, Window: second, Burst: 3}))
		if d := exceed(t, s, a, start); d != (limit.Decision{Limit: 3, WaitMS: 900_000, ResetMS: 900_000}) {
			t.Errorf("%v: the first denial is %+v", algorithm, d)
		}
		replicate(s, mirror, ForReplica, start)
		for _, s := range []*Store{s, mirror} {
			if allowed, out := decideAll(t, s, take(1), start+a.Penalty-1, a); allowed || out[0] != (limit.Decision{Limit: 3, WaitMS: 1, ResetMS: 1}) {
				t.Errorf("%v: just before the end: %+v", algorithm, out[0])
			}
			if d := exceed(t, s, a, start+a.Penalty); d.WaitMS != 900_000 {
				t.Errorf("%v: the second penalty begins with %+v", algorithm, d)
			}
			checkStore(t, s)
		}
		now := start + a.Penalty + 10*second
		if !s.ResetPolicy(a, now) || s.ResetPolicy(a, now) {
			t.Errorf("%v: only the first reset must find a penalty", algorithm)
		}
		replicate(s, mirror, ForReplica, now)
		if allowed, out := decideAll(t, mirror, take(1), now, a); !allowed {
			t.Errorf("%v: the replica missed the reset: %+v", algorithm, out[0])
		}
		checkStore(t, s)
	}
}

// Each key of the flood is empty for longer than the penalty runs.
func TestFloodKeepsPenalty(t *testing.T) {
	s := newStore(t, maxMemory(memoryFor(200, 4)))
	a := withPenalty(ask("mallory", perMinute))
	exceed(t, s, a, start)
	for i := range 2000 {
		decideAll(t, s, take(perYear.Burst), start+second, ask(fmt.Sprint(i), perYear))
	}
	if allowed, _ := decideAll(t, s, take(1), start+600*second, a); allowed {
		t.Error("the flood evicted the penalty")
	}
	checkStore(t, s)
}

func TestPenaltiesStayWithinMemory(t *testing.T) {
	most := memoryFor(200, 4)
	s := newStore(t, maxMemory(most))
	for i := range 1000 {
		decideAll(t, s, take(perMinute.Burst+1), start, withPenalty(ask(fmt.Sprint(i), perMinute)))
	}
	if used := s.memory.used.Load(); used > most || used < most/2 {
		t.Errorf("penalties use %d of %d bytes", used, most)
	}
	checkStore(t, s)
}

// After a data loss, strict buckets deny clients that never exceeded their limit.
func TestLossStartsNoPenalty(t *testing.T) {
	s := newStore(t)
	a := withPenalty(strict(ask("k", perMinute)))
	s.Lose(a.Slot, start)
	if _, out := decideAll(t, s, take(1), start, a); out[0].WaitMS != 600 {
		t.Errorf("after the loss: %+v", out[0])
	}
	if d := exceed(t, s, a, start+60*second); d.WaitMS != 900_000 {
		t.Errorf("after the refill: %+v", d)
	}
}

func TestPenaltyDoesNotAllocate(t *testing.T) {
	if raceDetector {
		t.Skip("the race detector empties pools")
	}
	s := newStore(t)
	asks, out := []Ask{withPenalty(ask("k", perMinute))}, make([]limit.Decision, 1)
	exceed(t, s, asks[0], start)
	if n := testing.AllocsPerRun(100, func() { _, _ = s.DecideAll(asks, take(1), start, out) }); n != 0 {
		t.Errorf("a penalized request makes %v allocations", n)
	}
	asks[0] = withPenalty(ask("reserved", perMinute))
	decideAll(t, s, reserving(1, perMinute.Burst), start, asks[0])
	if n := testing.AllocsPerRun(100, func() { _, _ = s.DecideAll(asks, take(1), start, out) }); n != 0 {
		t.Errorf("a denial by reserved units makes %v allocations", n)
	}
}

// forEachReservingLimit runs test with a new store and a limit of 5 units, for each algorithm with IDs and penalties.
func forEachReservingLimit(t *testing.T, window int64, test func(*testing.T, *Store, Ask)) {
	t.Helper()
	for _, algorithm := range []limit.Algorithm{limit.TokenBucket, limit.SlidingLog, limit.SlidingWindow, limit.FixedWindow} {
		t.Run(fmt.Sprint(algorithm, " ", time.Duration(window)), func(t *testing.T) {
			s := newStore(t)
			test(t, s, withPenalty(ask("k", limit.Spec{Algorithm: algorithm, Limit: 5, Window: window, Burst: 5})))
			checkStore(t, s)
		})
	}
}

func reserving(id uint64, cost int64) limit.Request { return limit.Request{ID: id, Cost: cost} }
func settling(id uint64, cost int64) limit.Request {
	return limit.Request{ID: id, Cost: cost, End: true}
}

// isPenalized asks with a cost of 0, which only a penalty denies.
func isPenalized(t rapid.TB, s *Store, a Ask, now int64) bool {
	t.Helper()
	allowed, _ := decideAll(t, s, take(0), now, a)
	return !allowed
}

func TestReservedUnitsStartNoPenalty(t *testing.T) {
	type call struct {
		after int64
		req   limit.Request
	}
	all := call{req: reserving(1, 5)}
	for name, tc := range map[string]struct {
		calls     []call // only the last is denied
		penalized bool
	}{
		"all reserved":           {calls: []call{all, {req: reserving(2, 1)}}},
		"without an ID":          {calls: []call{all, {req: take(5)}}},
		"at most":                {calls: []call{{req: take(4)}, {req: reserving(1, 1)}, {req: limit.Request{Cost: 9, AtMost: true}}}},
		"spent later":            {calls: []call{{req: reserving(1, 2)}, {req: take(3)}, {req: take(2)}}},
		"reserved debt":          {calls: []call{all, {req: reserving(1, 50)}, {req: take(5)}}},
		"almost overdue":         {calls: []call{all, {60*second - 1, take(1)}}},
		"renewed":                {calls: []call{all, {59 * second, all.req}, {59 * second, take(1)}}},
		"few are overdue":        {calls: []call{{req: reserving(1, 2)}, {60 * second, reserving(2, 3)}, {req: take(3)}}},
		"expired":                {calls: []call{{req: reserving(1, 4)}, {limit.InFlightTTL, reserving(2, 1)}, {req: take(1)}}},
		"settled":                {[]call{all, {req: settling(1, 5)}, {req: reserving(2, 1)}}, true},
		"too few are reserved":   {[]call{{req: take(3)}, {req: reserving(1, 2)}, {req: take(3)}}, true},
		"settled debt":           {[]call{{req: reserving(1, 1)}, {req: settling(2, 5)}, {req: take(1)}}, true},
		"more than the capacity": {[]call{all, {req: take(6)}}, true},
		"overdue":                {[]call{all, {60 * second, take(1)}}, true},
		"half are overdue":       {[]call{{req: take(1)}, {req: reserving(1, 2)}, {60 * second, reserving(2, 2)}, {req: take(1)}}, true},
	} {
		t.Run(name, func(t *testing.T) {
			forEachReservingLimit(t, day, func(t *testing.T, s *Store, a Ask) {
				now := int64(start)
				var d limit.Decision
				for i, c := range tc.calls {
					now += c.after
					allowed, out := decideAll(t, s, c.req, now, a)
					if d = out[0]; allowed == (i == len(tc.calls)-1) {
						t.Fatalf("call %d: %+v", i, d)
					}
				}
				if isPenalized(t, s, a, now) != tc.penalized || (d.WaitMS == 100) == tc.penalized {
					t.Errorf("got %+v, want a penalty: %t", d, tc.penalized)
				}
			})
		})
	}
}

// A caller that never settles always has new reservations, if its bucket keeps refilling.
func TestFloodThatNeverSettlesGetsPenalty(t *testing.T) {
	for _, window := range []int64{second, 50 * second, 250 * second, day} {
		forEachReservingLimit(t, window, func(t *testing.T, s *Store, a Ask) {
			now := int64(start)
			for id := uint64(1); now <= start+120*second; id++ {
				decideAll(t, s, reserving(id, 1), now, a)
				now += second / 10
			}
			if !isPenalized(t, s, a, now) {
				t.Error("two minutes of a flood have started no penalty")
			}
		})
	}
}

func TestReservedUnitsAfterLimitIsLowered(t *testing.T) {
	forEachReservingLimit(t, day, func(t *testing.T, s *Store, a Ask) {
		decideAll(t, s, take(1), start, a)
		decideAll(t, s, reserving(1, 4), start, a)
		a.Spec.Limit, a.Spec.Burst = 2, 2
		for _, cost := range []int64{1, 2} {
			decideAll(t, s, take(cost), start, a)
			if got := isPenalized(t, s, a, start); got != (cost == 2) {
				t.Errorf("a cost of %d starts a penalty: %t", cost, got)
			}
		}
	})
}

// A denial starts a penalty if a second store, in which all reservations are canceled, denies too.
func TestPenaltyEqualsDenialAfterCanceling(t *testing.T) {
	s, canceled, keys := newStore(t), newStore(t), 0
	rapid.Check(t, func(rt *rapid.T) {
		keys++
		algorithms := []limit.Algorithm{limit.TokenBucket, limit.SlidingLog, limit.SlidingWindow, limit.FixedWindow}
		algorithm := rapid.SampledFrom(algorithms).Draw(rt, "algorithm")
		a := ask(fmt.Sprint(keys), limit.Spec{Algorithm: algorithm, Limit: 10, Window: 4 * second, Burst: 10})
		const ids = 6
		now := int64(start)
		for range 15 { // no reservation becomes overdue
			now += rapid.Int64Range(0, 8).Draw(rt, "pause") * second / 4
			req := reserving(rapid.Uint64Range(0, ids).Draw(rt, "id"), rapid.Int64Range(0, 6).Draw(rt, "cost"))
			req.End = req.ID != 0 && rapid.Bool().Draw(rt, "end")
			decideAll(rt, s, req, now, a)
			decideAll(rt, canceled, req, now, a)
		}
		for id := range uint64(ids) {
			decideAll(rt, canceled, settling(id+1, 0), now, a)
		}
		last := take(rapid.Int64Range(1, 11).Draw(rt, "last"))
		allowed, _ := decideAll(rt, canceled, last, now, a)
		decideAll(rt, s, last, now, withPenalty(a))
		if isPenalized(rt, s, withPenalty(a), now) == allowed {
			rt.Fatalf("there is a penalty: %t, and the second store allows the request: %[1]t", allowed)
		}
	})
}
