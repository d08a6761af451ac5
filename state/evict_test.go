package state

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/limit"
)

// memoryFor returns a memory limit that fits the given numbers of short keys and specs, plus the
// spec that a new key reserves.
func memoryFor(keys, specs int64) int64 {
	return keys*(entryBytes+indexBytes+16) + (specs+1)*specBytes
}

// After a search finds only protected strict buckets, new keys start no further eviction search
// until searchBackoff has passed.
func TestEvictionBacksOff(t *testing.T) {
	randCalls := 0 // calls of Rand; eviction makes one per sampled slot
	s := newStore(t, maxMemory(memoryFor(2*maxExamined, 1)), func(c *Config) {
		random := c.Rand
		c.Rand = func() uint64 {
			randCalls++
			return random()
		}
	})
	admits := func(name string, i int, now int64) bool {
		allowed, _ := decideAll(t, s, take(100), now, strict(ask(fmt.Sprint(name, i), perMinute)))
		return allowed
	}
	filled := 0
	for admits("k", filled, start) {
		filled++
	}
	if filled < maxExamined {
		t.Fatalf("only %d buckets fit", filled)
	}
	randCalls = 0
	for i := range 1000 {
		if admits("more", i, start+1) {
			t.Fatal("a strict bucket was evicted")
		}
	}
	if randCalls > 0 {
		t.Errorf("%d slots were sampled during the backoff", randCalls)
	}
	if admits("more", 0, start+searchBackoff); randCalls == 0 || randCalls > maxExamined+1 {
		t.Errorf("%d slots were sampled after the backoff", randCalls)
	}
	if !admits("more", 0, start+60*second) {
		t.Error("full strict buckets were not deleted for a new key")
	}
	checkStore(t, s)
}

func TestEvictsFullBucketsFirst(t *testing.T) {
	s := newStore(t, maxMemory(memoryFor(10, 2)))
	for i := range 10 {
		key := fmt.Sprint("full", i)
		if i%2 == 0 {
			key = fmt.Sprint("used", i)
		}
		spec := perMinute
		if i%2 == 0 {
			spec.Burst = 99 // the used keys have a second spec
			mustDecide(t, s, key, spec, take(99), start+29*second)
			continue
		}
		mustDecide(t, s, key, spec, take(50), start)
	}
	for i := range 5 {
		mustDecide(t, s, fmt.Sprint("new", i), perMinute, take(100), start+30*second)
	}
	if got := s.Stats(); got.EvictedFull != 5 || got.EvictedNotFull != 0 {
		t.Errorf("%+v: want all 5 full ones evicted and no other", got)
	}
	for i := 0; i < 10; i += 2 {
		if _, ok := s.FullIn([]byte(fmt.Sprint("used", i)), start+30*second); !ok {
			t.Errorf("used%d was evicted", i)
		}
	}
	checkStore(t, s)
}

func TestEvictsLowestCostFirst(t *testing.T) {
	s := newStore(t, maxMemory(memoryFor(10, 1)))
	for i := range int64(10) {
		mustDecide(t, s, fmt.Sprint(i), perMinute, take(10+i), start)
	}
	// Each sample includes all ten keys, so they are evicted exactly in order: 0, 1, 2, ...
	for i := range 5 {
		mustDecide(t, s, fmt.Sprint("new", i), perMinute, take(100), start)
		for old := range 10 {
			if _, ok := s.FullIn([]byte(fmt.Sprint(old)), start); ok != (old > i) {
				t.Errorf("after %d evictions key %d exists: %v", i+1, old, ok)
			}
		}
	}
	if got := s.Stats(); got.EvictedFull != 0 || got.EvictedNotFull != 5 || got.MemoryBytes > got.MaxMemory {
		t.Errorf("%+v", got)
	}
	checkStore(t, s)
}

// Denials, peeks and charges of existing token buckets cause no eviction.
func TestEvictsOnlyForNewState(t *testing.T) {
	s := newStore(t, maxMemory(memoryFor(10, 1)))
	for i := range 10 {
		mustDecide(t, s, fmt.Sprint(i), perMinute, take(1), start)
	}
	mustDecide(t, s, "new", perMinute, take(101), start)
	mustDecide(t, s, "new", perMinute, limit.Request{Cost: 1, Peek: true}, start)
	mustDecide(t, s, "new", perMinute, limit.Request{}, start)
	mustDecide(t, s, "5", perMinute, take(10), start)
	if got := s.Stats(); got.Keys != 10 || got.EvictedFull+got.EvictedNotFull != 0 {
		t.Errorf("%+v", got)
	}
}

// A growing sliding log evicts other buckets but never itself, even if it is the cheapest to evict.
func TestLogGrowthEvictsOthers(t *testing.T) {
	s := newStore(t, maxMemory(100_000))
	log := limit.Spec{Limit: 1500, Window: second, Burst: 1500, Algorithm: limit.SlidingLog}
	for i := range 1200 {
		mustDecide(t, s, fmt.Sprint(i), perYear, take(100), start)
	}
	for i := range int64(1500) {
		d := mustDecide(t, s, "log", log, take(1), start+i)
		if d.Allowed != 1 || d.Remaining != 1499-i {
			t.Fatalf("request %d: %+v", i, d)
		}
		if got := s.Stats(); got.MemoryBytes > got.MaxMemory {
			t.Fatalf("request %d: %+v", i, got)
		}
	}
	if d := mustDecide(t, s, "log", log, take(1), start+1500); d.Allowed != 0 {
		t.Errorf("%+v: more than the limit", d)
	}
	if got := s.Stats(); got.EvictedNotFull == 0 {
		t.Errorf("%+v: the log caused no eviction", got)
	}
	checkStore(t, s)
}

// Eviction rechecks its candidate, which may be charged or deleted while the slot is unlocked.
func TestEvictionRechecksCandidate(t *testing.T) {
	s := newStore(t)
	mustDecide(t, s, "k", perMinute, take(10), start)
	at := s.locate([]byte("k"))
	h, sl := at.hash, at.slot
	choose := func(req requester) []candidate {
		p := sample{store: s, now: start, req: req, from: &s.Evictor.pools[ownStrangers]}
		p.addSlot(sl, maxEvicted)
		return p.cheapest(1, 0)
	}
	chosen := choose(requester{})[0]
	mustDecide(t, s, "k", perMinute, take(1), start)
	if s.Evictor.evictCandidate(chosen, start); s.Len() != 1 {
		t.Error("a bucket was evicted that was charged since it was chosen")
	}
	if len(choose(requester{slot: sl, hash: h})) > 0 {
		t.Error("the requester's own bucket was chosen")
	}
	s.Reset([]byte("k"), start)
	mustDecide(t, s, "{k}other", perMinute, take(10), start)
	if s.Evictor.evictCandidate(chosen, start); s.Len() != 1 {
		t.Error("the bucket in the place of the deleted candidate was evicted")
	}
	checkStore(t, s)
}

// A flood of keys with one hash tag evicts its own keys, not those of other slots.
func TestFloodWithOneHashTag(t *testing.T) {
	s := newStore(t, maxMemory(memoryFor(20_000, 1)))
	for i := range 10_000 {
		mustDecide(t, s, fmt.Sprint(i), perMinute, take(10), start)
	}
	flood := 100_000
	if quick() {
		flood = 30_000
	}
	for i := range flood {
		mustDecide(t, s, fmt.Sprint("{tag}", i), perMinute, take(1), start)
	}
	left := 0
	for i := range 10_000 {
		if _, ok := s.FullIn([]byte(fmt.Sprint(i)), start); ok {
			left++
		}
	}
	if left != 10_000 {
		t.Errorf("%d of 10,000 keys are left", left)
	}
	checkStore(t, s)
}

// Under every algorithm, an exhausted bucket survives a flood of keys that use one unit each, even
// if the flood's spec refills more slowly.
func TestFloodUnderEveryAlgorithm(t *testing.T) {
	servertest.Long(t)
	flood := 60_000
	if quick() {
		flood = 20_000
	}
	type floodCase struct{ spent, flood limit.Spec }
	cases := map[string]floodCase{
		"a slower spec": {
			limit.Spec{Limit: 3, Window: 60 * second, Burst: 3},
			limit.Spec{Limit: 100, Window: day, Burst: 100},
		},
	}
	for _, a := range rateAlgorithms() {
		spec := limit.Spec{Algorithm: a, Limit: 3, Window: 3600 * second, Burst: 3}
		cases[a.String()] = floodCase{spec, spec}
	}
	for name, tt := range cases {
		t.Run(name, func(t *testing.T) {
			s := newStore(t, maxMemory(1<<20))
			now := start
			for i := range 100 {
				mustDecide(t, s, fmt.Sprint("spent", i), tt.spent, take(3), now)
			}
			for i := range flood {
				now += 10_000
				mustDecide(t, s, fmt.Sprint("new", i), tt.flood, take(1), now)
			}
			if s.Stats().EvictedNotFull == 0 {
				t.Fatal("the flood caused no eviction")
			}
			for i := range 100 {
				if d := mustDecide(t, s, fmt.Sprint("spent", i), tt.spent, limit.Request{Cost: 1, Peek: true}, now); d.Allowed != 0 {
					t.Fatalf("exhausted key %d was allowed: %+v", i, d)
				}
			}
		})
	}
}

// Limited keys stay limited during a flood of many more keys than fit in memory. Set
// STATE_FLOOD_KEYS=5000000 for a larger run with 64 MB.
func TestFlood(t *testing.T) {
	flood, memory := 250_000, int64(8<<20)
	if quick() {
		flood, memory = 50_000, 2<<20
	}
	if n, err := strconv.Atoi(os.Getenv("STATE_FLOOD_KEYS")); err == nil {
		flood, memory = n, 64<<20
	}
	for _, tt := range []struct {
		name string
		cost int64 // units charged to each new key; one unit refills in 600 ms
	}{
		{"of keys that are full soon", 1},
		{"of keys that stay used", 80},
	} {
		t.Run(tt.name, func(t *testing.T) { checkFlood(t, flood, memory, tt.cost) })
	}
}

func checkFlood(t *testing.T, flood int, memory, cost int64) {
	t.Helper()
	s := newStore(t, maxMemory(memory))
	const limited = 20
	reference := [limited]limit.Bucket{} // reference buckets, unaffected by eviction
	denied := 0
	now := start
	ask := func(i int) {
		want, _ := limit.Decide(perMinute, perMinute, &reference[i], now, take(1))
		if got := mustDecide(t, s, fmt.Sprint("limited", i), perMinute, take(1), now); got != want {
			t.Fatalf("limited key %d at +%d: got %+v, want %+v", i, now-start, got, want)
		}
		if want.Allowed == 0 {
			denied++
		}
	}
	for i := range limited {
		for range 101 {
			ask(i)
		}
	}
	for i := range flood {
		now += 20_000 // 50,000 new keys a second
		key := testKey(i)
		mustDecide(t, s, string(key[:]), perMinute, take(cost), now)
		if i%100 == 0 {
			ask(i / 100 % limited)
		}
		if got := s.memory.used.Load(); got > memory {
			t.Fatalf("%d bytes are in use, the bound is %d", got, memory)
		}
	}
	got := s.Stats()
	if denied < flood/1000 || got.EvictedFull+got.EvictedNotFull < int64(flood)/4 {
		t.Errorf("%d denied, %+v: too few denials or evictions for a meaningful test", denied, got)
	}
	checkStore(t, s)
}

func TestLoweredMaxMemory(t *testing.T) {
	s := newStore(t)
	for i := range 5000 {
		mustDecide(t, s, fmt.Sprint(i), perMinute, take(int64(1+i%100)), start)
	}
	before := s.Stats()
	bound := before.MemoryBytes / 2
	s.SetMaxMemory(bound)
	if got := s.Stats(); got.Keys != 5000 || got.MaxMemory != bound {
		t.Errorf("%+v: nothing but the bound should have changed", got)
	}
	// New keys are still accepted, but memory use does not grow.
	for i := range 100 {
		mustDecide(t, s, fmt.Sprint("new", i), perMinute, take(100), start)
	}
	if got := s.Stats(); got.MemoryBytes > before.MemoryBytes || got.MemoryBytes < before.MemoryBytes*9/10 {
		t.Errorf("memory use grew, or requests evicted more than they needed: %+v", got)
	}
	// Sweeps reduce memory use to the new limit in small steps.
	last := s.Stats().MemoryBytes
	for sweeps := 0; s.Stats().MemoryBytes > bound; sweeps++ {
		s.Sweep(start, 1)
		now := s.Stats().MemoryBytes
		if now >= last || last-now > evictPerSlot*200 {
			t.Fatalf("one slot's sweep went from %d to %d bytes", last, now)
		}
		last = now
	}
	mustDecide(t, s, "another", perMinute, take(100), start)
	if got := s.Stats(); got.MemoryBytes > bound {
		t.Errorf("above the new bound: %+v", got)
	}
	// Raising the limit stops evictions at once.
	evicted := s.Stats().EvictedNotFull
	s.SetMaxMemory(0)
	for i := range 5000 {
		mustDecide(t, s, fmt.Sprint("more", i), perMinute, take(1), start)
	}
	if got := s.Stats(); got.EvictedNotFull != evicted || got.MaxMemory != defaultMaxMemory {
		t.Errorf("evicted below the bound: %+v", got)
	}
	checkStore(t, s)
}

func TestMaxMemoryTooSmallForAnything(t *testing.T) {
	s := newStore(t, maxMemory(1))
	if _, err := s.Decide([]byte("k"), perMinute, take(1), start); !errors.Is(err, ErrNoRoom) {
		t.Errorf("error %v", err)
	}
	if d := mustDecide(t, s, "k", perMinute, limit.Request{}, start); d.Remaining != 100 {
		t.Errorf("%+v", d)
	}
	checkStore(t, s)
}

// An ordinary new key does not see a flood in another slot, and may evict a costly bucket. It must not
// evict a batch of them, whose room the flood would take.
func TestNewKeyEvictsOneCostlierBucketAtMost(t *testing.T) {
	const costly, ordinary = 5000, 50
	for name, add := range map[string]func(s *Store, key string){
		"key": func(s *Store, key string) { mustDecide(t, s, key, perMinute, take(1), start) },
		"policy": func(s *Store, key string) {
			a := ask(key, perMinute)
			a.Penalty = second
			decideAll(t, s, take(1), start, a)
		},
		"record": func(s *Store, key string) {
			r := Record{Key: []byte(key), Spec: perMinute}
			limit.Decide(perMinute, perMinute, &r.Bucket, start, take(1))
			s.Install(Slot(r.Key), []Record{r}, start, 0)
		},
	} {
		s := newStore(t, maxMemory(memoryFor(2*costly, 1)))
		for i := range costly {
			mustDecide(t, s, fmt.Sprint(i), perMinute, take(30), start)
		}
		batches := false
		for i := range 2 * costly {
			before := s.Stats().EvictedNotFull
			if add(s, fmt.Sprint("{tag}", i)); i >= costly && i%(costly/ordinary) == 0 {
				add(s, fmt.Sprint("ordinary", i))
			}
			batches = batches || s.Stats().EvictedNotFull-before >= maxEvicted
		}
		lost := 0
		for i := range costly {
			if _, ok := s.FullIn(fmt.Append(nil, i), start); !ok {
				lost++
			}
		}
		if lost > ordinary || !batches {
			t.Errorf("%s: %d costly keys were lost; batches: %t", name, lost, batches)
		}
	}
}
