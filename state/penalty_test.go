package state

import (
	"fmt"
	"testing"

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
}
