package state

import (
	"errors"
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

// takeAll charges n units with Take, and fails the test unless the request is allowed.
func takeAll(t *testing.T, s *Store, id TakeID, n, now int64, asks ...Ask) {
	t.Helper()
	out := make([]limit.Decision, len(asks))
	if allowed, err := s.Take(id, asks, take(n), now, out); err != nil || !allowed {
		t.Fatalf("%+v: %t, %v: %+v", id, allowed, err, out)
	}
}

func remaining(s *Store, a Ask, now int64) int64 {
	if info, found := s.InspectPolicy(a.Slot, a.Key, now); found {
		return info.Remaining
	}
	return a.Spec.Capacity()
}

// GiveBack undoes only the charge with the given ID, and only once.
func TestTakesAreGivenBack(t *testing.T) {
	s := newStore(t)
	a, b := ask("{tag}a", perYear), ask("{tag}b", perYear)
	first, second := TakeID{1, 1}, TakeID{1, 2}
	takeAll(t, s, first, 3, start, a, b)
	takeAll(t, s, second, 5, start, a)
	give := func(id TakeID, bucket Ask, want bool, left int64) {
		t.Helper()
		if got := s.GiveBack(id, bucket.Slot, bucket.Key, start); got != want {
			t.Errorf("%v of %s: given back %t", id, bucket.Key, got)
		}
		if got := remaining(s, bucket, start); got != left {
			t.Errorf("%d remain of %s, want %d", got, bucket.Key, left)
		}
	}
	give(TakeID{2, 1}, a, false, 992)
	give(second, b, false, 997)
	give(first, a, true, 995)
	give(first, a, false, 995)
	give(first, b, true, 1000)
	give(second, a, true, 1000)
	if _, err := s.Take(TakeID{}, []Ask{a}, take(1), start, make([]limit.Decision, 1)); !errors.Is(err, errNoTakeID) {
		t.Errorf("units were taken without an id: %v", err)
	}
}

// If a request charged two buckets in one slot and one was deleted, GiveBack does not confuse them.
func TestTakesOfOneRequest(t *testing.T) {
	s := newStore(t)
	stays, deleted := ask("{tag}stays", perYear), ask("{tag}goes", perYear)
	id := TakeID{1, 1}
	takeAll(t, s, id, 3, start, stays, deleted)
	s.ResetPolicy(deleted, start)
	for _, a := range []Ask{stays, deleted} {
		if !s.GiveBack(id, a.Slot, a.Key, start) || remaining(s, a, start) != a.Spec.Capacity() {
			t.Errorf("%d remain of %s", remaining(s, a, start), a.Key)
		}
	}
}

// After any sequence of Take and GiveBack, no bucket has more units than if the undone charges had
// never happened. If no time passes, it has exactly as many, except for a leaky-bucket.
func TestGiveBackCreatesNoUnits(t *testing.T) {
	type charge struct {
		id        TakeID
		at, cost  int64
		givenBack bool
	}
	rapid.Check(t, func(t *rapid.T) {
		s, err := New(Config{Hash: testHash, Rand: testRand(1)})
		if err != nil {
			t.Fatal(err)
		}
		var asks []Ask
		for i, a := range rateAlgorithms() {
			asks = append(asks, ask(fmt.Sprintf("{%d}%d", i%2, i), limit.Spec{Limit: 6, Window: 6 * second, Burst: 6, Algorithm: a}))
		}
		all, now := make([][]*charge, len(asks)), start
		step := rapid.SampledFrom([]int64{0, second / 10, second}).Draw(t, "longest step")
		for n := range rapid.Uint64Range(1, 40).Draw(t, "steps") {
			now += rapid.Int64Range(0, step).Draw(t, "step")
			indexes := rapid.Permutation([]int{0, 1, 2, 3, 4}).Draw(t, "buckets")[:rapid.IntRange(1, 3).Draw(t, "count")]
			if i := indexes[0]; len(all[i]) > 0 && rapid.Bool().Draw(t, "give back") {
				k := rapid.SampledFrom(all[i]).Draw(t, "charge")
				if s.GiveBack(k.id, asks[i].Slot, asks[i].Key, now) {
					if k.givenBack {
						t.Fatalf("%+v was given back twice", *k)
					}
					k.givenBack = true
				}
				continue
			}
			id, cost, group := TakeID{1, n + 1}, rapid.Int64Range(1, 3).Draw(t, "cost"), make([]Ask, len(indexes))
			for k, i := range indexes {
				group[k] = asks[i]
			}
			allowed, err := s.Take(id, group, take(cost), now, make([]limit.Decision, len(indexes)))
			if err != nil {
				t.Fatal(err)
			}
			for _, i := range indexes {
				if allowed {
					all[i] = append(all[i], &charge{id: id, at: now, cost: cost})
				}
			}
		}
		for i, a := range asks {
			var without limit.Bucket
			for _, k := range all[i] {
				if !k.givenBack {
					limit.Decide(a.Spec, a.Spec, &without, k.at, take(k.cost))
				}
			}
			got, want := remaining(s, a, now), limit.Remaining(a.Spec, &without, now)
			if got > want || got < want && step == 0 && a.Spec.Algorithm != limit.LeakyBucket {
				t.Fatalf("%v: %d remain, want %d", a.Spec.Algorithm, got, want)
			}
		}
		checkStore(t, s)
	})
}

// A charge cannot be given back after a change of spec, even if the old spec returns. Its units may
// have refilled already, so GiveBack would return the units of other requests.
func TestSpecChangePreventsGiveBack(t *testing.T) {
	for name, also := range map[string][]Ask{"alone": nil, "together": {ask("{a}b", perYear)}} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t)
			slow, fast := ask("a", perYear), ask("a", limit.Spec{Limit: 1000, Window: second, Burst: 1000})
			id := TakeID{1, 1}
			takeAll(t, s, id, 5, start, slow)
			decideAll(t, s, take(1), start, append(also, fast)...)
			const later = start + second
			decideAll(t, s, take(3), later, append(also, slow)...)
			if s.GiveBack(id, slow.Slot, slow.Key, later) || remaining(s, slow, later) != 997 {
				t.Errorf("%d remain, want 997", remaining(s, slow, later))
			}
		})
	}
}

// A recorded charge returns no units after a reset or a data loss. The records are also limited in
// age and number.
func TestTakeRecordsExpire(t *testing.T) {
	s := newStore(t)
	a := strict(ask("a", perYear))
	id := TakeID{1, 1}
	sl := &s.slots[a.Slot]

	takeAll(t, s, id, 3, start, a)
	s.ResetPolicy(a, start)
	decideAll(t, s, take(7), start, a)
	if !s.GiveBack(id, a.Slot, a.Key, start) || remaining(s, a, start) != 993 {
		t.Errorf("%d remain after a reset, want 993", remaining(s, a, start))
	}

	takeAll(t, s, id, 3, start, a)
	s.Lose(a.Slot, start)
	if s.GiveBack(id, a.Slot, a.Key, start) || remaining(s, a, start) != 0 {
		t.Errorf("%d units remain in a strict bucket after a data loss", remaining(s, a, start))
	}

	b := ask("b", perMinute)
	for i := range int64(3 * maxTakes) {
		takeAll(t, s, TakeID{1, uint64(i) + 1}, 1, start+i*second, b)
		if got := s.slots[b.Slot].takeRecords(); len(got) > 6 {
			t.Fatalf("%d takes are remembered, the first %d ns old", len(got), start+i*second-got[0].at)
		}
	}
	for i := range uint64(2 * maxTakes) {
		takeAll(t, s, TakeID{2, i + 1}, 1, start, ask("c", limit.Spec{Limit: 1e6, Window: day, Burst: 1e6}))
	}
	if got := len(s.slots[Slot([]byte("c"))].takeRecords()); got > maxTakes {
		t.Errorf("%d takes are remembered", got)
	}
	s.Sweep(start+4*maxTakes*second, Slots)
	if sl.takes != nil || s.slots[b.Slot].takes != nil {
		t.Error("expired take records survived a sweep")
	}
}
