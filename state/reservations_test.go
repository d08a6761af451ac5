package state

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

// A store decides like a single limit.Bucket, even if it is swept or replaced by its replica.
func TestIDsSurviveSweepsAndCopies(t *testing.T) {
	stores := [2]*Store{newStore(t, collect(ForReplica)), newStore(t, collect(ForReplica))}
	keys := 0
	rapid.Check(t, func(t *rapid.T) {
		keys++
		key, now := fmt.Sprint("{k}", keys), start
		slot := Slot([]byte(key))
		algorithms := []limit.Algorithm{limit.TokenBucket, limit.SlidingLog, limit.SlidingWindow, limit.FixedWindow, limit.Concurrency}
		spec := limit.Spec{Limit: 20, Window: 30 * second, Burst: 20, Algorithm: rapid.SampledFrom(algorithms).Draw(t, "algorithm")}
		var model limit.Bucket
		send := func() {
			stores[0].Changes.Changed(ForReplica, slot, now, func(_ int64, batch []Record) { stores[1].Install(slot, batch, now, ForReplica) })
		}
		for range 100 {
			switch rapid.IntRange(0, 9).Draw(t, "step") {
			case 6:
				now += rapid.SampledFrom([]int64{1, 4, 10, 70, 600}).Draw(t, "seconds") * second
			case 7:
				stores[0].sweepNext.Store(uint64(slot))
				stores[0].Sweep(now, 1)
			case 8:
				send()
			case 9:
				send()
				stores[0], stores[1] = stores[1], stores[0]
			default:
				req := limit.Request{Cost: rapid.Int64Range(0, 12).Draw(t, "cost"), ID: rapid.Uint64Range(0, 12).Draw(t, "id")}
				req.End = req.ID != 0 && rapid.Bool().Draw(t, "end")
				want, _ := limit.Decide(spec, spec, &model, now, req)
				if got := mustDecide(t, stores[0], key, spec, req, now); got != want {
					t.Fatalf("%+v: got %+v, want %+v", req, got, want)
				}
			}
		}
	})
	for _, s := range stores {
		checkStore(t, s)
		if s.Sweep(start+day, Slots); s.memory.used.Load() != 0 {
			t.Errorf("%d bytes are used after all IDs have expired", s.memory.used.Load())
		}
	}
}

func TestEndedIDsAreCopiedOnce(t *testing.T) {
	s, copied := newStore(t, collect(ForReplica)), 0
	for id := range uint64(100) {
		mustDecide(t, s, "k", perYear, limit.Request{Cost: 1, ID: id + 1, End: true}, start)
		s.Changes.Changed(ForReplica, Slot([]byte("k")), start, func(_ int64, batch []Record) {
			copied += len(batch[0].Bucket.Reservations.Ended())
		})
	}
	if copied != 100 {
		t.Errorf("100 ended IDs were copied %d times", copied)
	}
}

// MaxIDs counts only the IDs in flight. A concurrency limit refuses only new ones.
func TestMaxIDs(t *testing.T) {
	leases := limit.Spec{Limit: 1000, Burst: 1000, Window: limit.InFlightTTL, Algorithm: limit.Concurrency}
	s := newStore(t, func(c *Config) { c.MaxIDs = 2 })
	for i, step := range []struct {
		id    uint64
		end   bool
		after int64
		want  error
	}{
		{id: 1},
		{id: 2},
		{id: 3, want: limit.ErrTooManyIDs},
		{id: 2},
		{id: 9, end: true},
		{id: 1, end: true},
		{id: 3},
		{id: 4, after: limit.InFlightTTL - 1, want: limit.ErrTooManyIDs},
		{id: 4, after: limit.InFlightTTL},
	} {
		_, err := s.Decide([]byte("k"), leases, limit.Request{Cost: 1, ID: step.id, End: step.end}, start+step.after)
		if !errors.Is(err, step.want) {
			t.Errorf("step %d: got %v, want %v", i, err, step.want)
		}
	}
	checkStore(t, s)
}

// IDs that never end get no error. Those with the oldest calls give way.
func TestOldestIDsInFlightGiveWay(t *testing.T) {
	for name, configure := range map[string]func(*Config){"MaxIDs": func(c *Config) { c.MaxIDs = 100 }, "memory": maxMemory(64 << 10)} {
		s, spec := newStore(t, configure), limit.Spec{Limit: 1e6, Window: day, Burst: 1e6, Algorithm: limit.FixedWindow}
		const requests, renewed = 5000, 1
		for id := range int64(requests) {
			mustDecide(t, s, "k", spec, limit.Request{Cost: 10, ID: uint64(id + 2)}, start+id)
			mustDecide(t, s, "k", spec, limit.Request{Cost: 10, ID: renewed}, start+id)
		}
		mustDecide(t, s, "k", spec, limit.Request{ID: renewed, End: true}, start+requests)
		if d := mustDecide(t, s, "k", spec, limit.Request{ID: requests - 50, End: true}, start+requests); d.Remaining != 1e6-10*(requests-1) {
			t.Errorf("%s: after two requests were canceled: %+v", name, d)
		}
		checkStore(t, s)
	}
}

// A quota knows a batch of reservations for a day.
func TestQuotaKnowsIDsForADay(t *testing.T) {
	s, spec := newStore(t), limit.Spec{Limit: 1e9, Window: 366 * day, Burst: 1e9, Algorithm: limit.FixedWindow}
	const batch = 5000
	for id := range uint64(batch) {
		mustDecide(t, s, "batch", spec, limit.Request{Cost: 4000, ID: id + 1}, start+int64(id))
	}
	for range 2 { // the second time, each END is a retry
		for id := range uint64(batch) {
			if id%100 == 0 {
				s.Sweep(start+day-1, Slots)
			}
			mustDecide(t, s, "batch", spec, limit.Request{Cost: 1530, ID: id + 1, End: true}, start+day-1)
		}
	}
	if d := mustDecide(t, s, "batch", spec, take(0), start+day); d.Remaining != 1e9-batch*1530 {
		t.Errorf("after the settlements: %+v", d)
	}
}

func TestIDLastsForItsWindow(t *testing.T) {
	for _, window := range []int64{day / 24, day / 2, 30 * day} {
		s, spec := newStore(t), limit.Spec{Limit: 1e9, Window: window, Burst: 1e9, Algorithm: limit.FixedWindow}
		begin, _ := spec.WindowAt(start)
		lasts := min(window, day)
		once := limit.Request{Cost: 100, ID: 1, Once: true}
		mustDecide(t, s, "k", spec, once, begin)
		mustDecide(t, s, "k", spec, limit.Request{Cost: 7000, ID: 2}, begin)
		const others = 4000
		for i := range int64(others) {
			mustDecide(t, s, "k", spec, limit.Request{Cost: 1, ID: uint64(i + 3), Once: i%2 == 0}, begin+lasts/2+i)
		}
		last := begin + lasts - 1
		s.Sweep(last, Slots)
		mustDecide(t, s, "k", spec, once, last)
		d := mustDecide(t, s, "k", spec, limit.Request{Cost: 2222, ID: 2, End: true}, last)
		if used := 1e9 - d.Remaining; used != 100+2222+others {
			t.Errorf("with a window of %d ns, %d units are used", window, used)
		}
		checkStore(t, s)
	}
}

// The counts fill half of the memory, so the IDs must give way: the oldest first, and a reservation last.
func TestIDsEvictNoCount(t *testing.T) {
	const requests = 100_000
	spec := limit.Spec{Limit: 1e6, Window: day, Burst: 1e6, Algorithm: limit.FixedWindow}
	for _, keys := range []int{4, 100, 7000} {
		s := newStore(t, maxMemory(1<<20))
		mustDecide(t, s, "reserved", spec, limit.Request{Cost: 100, ID: 1}, start+requests*9/10*1e3)
		for i := range requests {
			for _, n := range []int{i, max(i-10, 0)} { // the second is a retry
				mustDecide(t, s, fmt.Sprint("k", n%keys), spec, limit.Request{Cost: 1, ID: uint64(n + 1), Once: true}, start+int64(i)*1e3)
			}
		}
		var used int64
		for key := range keys {
			used += 1e6 - mustDecide(t, s, fmt.Sprint("k", key), spec, take(0), start+1e9).Remaining
		}
		canceled := mustDecide(t, s, "reserved", spec, limit.Request{ID: 1, End: true}, start+1e9)
		if evicted := s.Evictor.evictedNotFull.Load(); evicted > 0 || used != requests || canceled.Remaining != 1e6 {
			t.Errorf("%d keys: %d were evicted, %d units are used, and the reservation ends with %+v", keys, evicted, used, canceled)
		}
		checkStore(t, s)
	}
}

// A flood of keys without IDs leaves a reservation its ID.
func TestFloodOfKeysLeavesIDs(t *testing.T) {
	s := newStore(t, maxMemory(256<<10))
	mustDecide(t, s, "reserved", perYear, limit.Request{Cost: 900, ID: 1}, start)
	for i := range 20_000 {
		mustDecide(t, s, fmt.Sprint("k", i), perYear, take(1), start)
	}
	if d := mustDecide(t, s, "reserved", perYear, limit.Request{Cost: 100, ID: 1, End: true}, start); d.Remaining != 900 {
		t.Errorf("the settlement got %+v", d)
	}
}

// IDs with Once get a decision at any rate and in little memory. They displace no reservation.
func TestOnceAtAnyRate(t *testing.T) {
	const requests = 20_000
	s := newStore(t, maxMemory(256<<10), func(c *Config) { c.MaxIDs = 1 })
	spec := limit.Spec{Limit: requests, Window: day, Burst: requests}
	mustDecide(t, s, "k", spec, limit.Request{Cost: 100, ID: 1}, start)
	var allowed int64
	for id := range uint64(requests) {
		first := mustDecide(t, s, "k", spec, limit.Request{Cost: 1, ID: id + 2, Once: true}, start)
		if retry := mustDecide(t, s, "k", spec, limit.Request{Cost: 1, ID: id + 2, Once: true}, start); retry != first {
			t.Fatalf("request %d got %+v, and its retry %+v", id, first, retry)
		}
		allowed += first.Allowed
	}
	if d := mustDecide(t, s, "k", spec, limit.Request{Cost: 40, ID: 1, End: true}, start); allowed != requests-100 || d.Remaining != 60 {
		t.Errorf("%d requests were allowed, and the settlement got %+v", allowed, d)
	}
	checkStore(t, s)
}

// A flood of IDs stays within the memory limit, and does not evict a key that is being limited.
func TestFloodOfIDs(t *testing.T) {
	const memory = 256 << 10
	plenty := limit.Spec{Limit: 1e9, Window: day, Burst: 1e9}
	for _, keys := range []int{1, 100, 10_000} {
		for mode := range 4 {
			s, out := newStore(t, maxMemory(memory)), make([]limit.Decision, 1)
			mustDecide(t, s, "limited", perYear, take(1000), start)
			for i := range 10_000 {
				bucket := ask(fmt.Sprint("{flood}", i%keys), plenty)
				bucket.Strict = mode&1 != 0
				_, err := s.DecideAll([]Ask{bucket}, limit.Request{Cost: 1, ID: uint64(i + 1), End: mode&2 != 0}, start, out)
				if used := s.memory.used.Load(); used > memory || err != nil && !errors.Is(err, ErrNoRoom) {
					t.Fatalf("%d keys, mode %d, ID %d: %d bytes used, error %v", keys, mode, i, used, err)
				}
				if err != nil || out[0].Allowed == 0 || s.Evictor.evictedNotFull.Load() > 50 {
					break // the store has no memory for more request IDs
				}
			}
			if mode&1 == 0 && mustDecide(t, s, "limited", perYear, take(1), start).Allowed != 0 {
				t.Errorf("%d keys, mode %d: the limited key was evicted", keys, mode)
			}
			checkStore(t, s)
		}
	}
}

// GiveBack undoes the charge of a request with an ID, unless a retry with the same ID has been
// allowed in between: the client may rely on the reply to that retry.
func TestGiveBackOfReservation(t *testing.T) {
	for calls, want := range map[uint64]int64{1: 1000, 2: 990} {
		s, bucket := newStore(t), ask("a", perYear)
		for n := range calls {
			if allowed, err := s.Take(TakeID{1, n}, []Ask{bucket}, limit.Request{Cost: 10, ID: 7}, start, make([]limit.Decision, 1)); !allowed {
				t.Fatalf("call %d was not allowed: %v", n, err)
			}
		}
		s.GiveBack(TakeID{1, 0}, bucket.Slot, bucket.Key, start)
		if got := remaining(s, bucket, start); got != want {
			t.Errorf("after %d calls: %d units remain, want %d", calls, got, want)
		}
		checkStore(t, s)
	}
}

// A charge stays until all calls with its ID are given back, in any order. They leave other requests' charges alone.
func TestGiveBackOfRepeatedCalls(t *testing.T) {
	for _, once := range []bool{true, false} {
		for _, order := range [][]uint64{{0, 1, 2}, {2, 1, 0}, {1, 0, 2}} {
			s, out := newStore(t), make([]limit.Decision, 1)
			bucket := ask("a", limit.Spec{Limit: 1000, Window: day, Burst: 1000, Algorithm: limit.FixedWindow})
			for n, id := range []uint64{7, 7, 7, 8, 8} {
				if _, err := s.Take(TakeID{1, uint64(n)}, []Ask{bucket}, limit.Request{Cost: 10, ID: id, Once: once}, start, out); err != nil {
					t.Fatal(err)
				}
			}
			var got []int64
			for _, n := range append(order, 4, 3) {
				s.GiveBack(TakeID{1, n}, bucket.Slot, bucket.Key, start)
				got = append(got, remaining(s, bucket, start))
			}
			if !slices.Equal(got, []int64{980, 980, 990, 990, 1000}) {
				t.Errorf("once %t, order %v: %v units remain", once, order, got)
			}
		}
	}
}

// The sweep frees the empty ID table of a key that still gets requests without an ID.
func TestUnusedIDTableIsFreed(t *testing.T) {
	s := newStore(t)
	mustDecide(t, s, "k", perYear, take(1), start)
	plain := s.memory.used.Load()
	mustDecide(t, s, "k", perYear, limit.Request{Cost: 1, ID: 1, End: true}, start)
	later := start + limit.QuotaTTL + int64(defaultSweepIdle)
	mustDecide(t, s, "k", perYear, take(1), later)
	if s.Sweep(later, Slots); s.memory.used.Load() != plain {
		t.Errorf("%d bytes are used, want %d", s.memory.used.Load(), plain)
	}
}
