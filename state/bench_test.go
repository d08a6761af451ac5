package state

import (
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/base/cpucache"
	"github.com/rlserver/rlserver/limit"
)

const benchKeys = 1_000_000

// benchStore is a store filled with keys, like that of a server that has run for a while.
type benchStore struct {
	*Store
	bytes int64 // heap memory used by the store
}

// filled returns the store that the benchmarks share. They charge its buckets but add no keys.
var filled = sync.OnceValue(func() benchStore { return newBenchStore(benchKeys, 2) })

// newBenchStore returns a store with the given number of keys, each charged the given number of
// times.
func newBenchStore(keys, times int) benchStore {
	before := heap()
	seed := maphash.MakeSeed()
	s, err := New(Config{
		MaxMemory: 2 << 30,
		Hash:      func(k []byte) uint64 { return maphash.Bytes(seed, k) },
		Rand:      rand.Uint64,
	})
	if err != nil {
		panic(err)
	}
	for range times {
		for i := range keys {
			key := testKey(i)
			if _, err := s.Decide(key[:], perMinute, take(1), start); err != nil {
				panic(err)
			}
		}
		s.Sweep(start, Slots)
	}
	return benchStore{s, heap() - before}
}

// BenchmarkHeap reports the heap per 16-byte key, including the 4 MB of an empty store. The floor
// is the theoretical minimum: the key, two numbers, a spec ID and the time of the last charge.
func BenchmarkHeap(b *testing.B) {
	const floor = 16 + 2*8 + 2*4
	for _, keys := range []int{1_000_000, 10_000_000} {
		b.Run(fmt.Sprintf("%dM", keys/1_000_000), func(b *testing.B) {
			var bytes int64
			for b.Loop() {
				s := newBenchStore(keys, 1)
				bytes = s.bytes
				runtime.KeepAlive(s)
			}
			b.ReportMetric(float64(bytes)/float64(keys), "heap-bytes/key")
			b.ReportMetric(floor, "floor-bytes/key")
		})
	}
}

// uniform returns the i-th key index of a uniform pseudo-random sequence.
func uniform(i int) int { return int(mix(uint64(i)) % benchKeys) }

// decide sends request number i at a simulated rate of 100,000 per second.
func (s benchStore) decide(key []byte, i int) {
	if _, err := s.Decide(key, perMinute, take(1), start+int64(i)*10_000); err != nil {
		panic(err)
	}
}

// BenchmarkDecideUniform1M decides on random keys out of a million, and compares that with updates
// through a Go map. The two measurements alternate, because memory speed on shared machines varies
// by a third between minutes.
func BenchmarkDecideUniform1M(b *testing.B) {
	s := filled()
	type bucket struct{ a, _ int64 }
	m := make(map[string]*bucket, benchKeys)
	for i := range benchKeys {
		key := testKey(i)
		m[string(key[:])] = new(bucket)
	}
	const round = 10_000
	var key [16]byte
	var inMap time.Duration
	b.ReportAllocs()
	b.ResetTimer()
	for done := 0; done < b.N; done += round {
		n := min(round, b.N-done)
		for i := range n {
			key = testKey(uniform(done + i))
			s.decide(key[:], done+i)
		}
		b.StopTimer()
		began := time.Now()
		for i := range n {
			key = testKey(uniform(done + i + b.N))
			m[string(key[:])].a++
		}
		inMap += time.Since(began)
		b.StartTimer()
	}
	b.StopTimer()
	runtime.KeepAlive(m)
	b.ReportMetric(float64(inMap.Nanoseconds())/float64(b.N), "map-ns/op")
	b.ReportMetric(float64(b.Elapsed())/float64(inMap), "x-map")
	b.ReportMetric(float64(s.bytes)/benchKeys, "bytes/key")
}

// BenchmarkGoMapUniform1M is the baseline: random updates through a Go map with a million keys.
func BenchmarkGoMapUniform1M(b *testing.B) {
	type bucket struct{ a, _ int64 }
	m := make(map[string]*bucket, benchKeys)
	for i := range benchKeys {
		key := testKey(i)
		m[string(key[:])] = new(bucket)
	}
	var key [16]byte
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		key = testKey(uniform(i))
		m[string(key[:])].a++
	}
}

func BenchmarkDecideZipf1M(b *testing.B) {
	s := filled()
	zipf := rand.NewZipf(rand.New(rand.NewPCG(1, 2)), 1.05, 1, benchKeys-1)
	order := make([]int, 1<<20)
	for i := range order {
		order[i] = uniform(int(zipf.Uint64()))
	}
	var key [16]byte
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		key = testKey(order[i%len(order)])
		s.decide(key[:], i)
	}
}

func BenchmarkDecideOneKey(b *testing.B) {
	s := filled()
	key := testKey(0)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		s.decide(key[:], i)
	}
}

// BenchmarkDecideAll measures requests that charge 1 to 16 policy buckets at once.
func BenchmarkDecideAll(b *testing.B) {
	for _, scopes := range []int{1, 2, 4, 8, 16} {
		b.Run(fmt.Sprint(scopes), func(b *testing.B) {
			s, asks, out := newStore(b), asksInSlots(scopes), make([]limit.Decision, scopes)
			now := start
			b.ReportAllocs()
			for b.Loop() {
				now += second
				if allowed, err := s.DecideAll(asks, take(1), now, out); !allowed || err != nil {
					b.Fatal(allowed, err)
				}
			}
		})
	}
}

// BenchmarkDecideNewKeys measures new keys at the memory limit, where each causes an eviction.
func BenchmarkDecideNewKeys(b *testing.B) {
	s := newStore(b, maxMemory(16<<20))
	i := 0
	for ; s.Stats().EvictedNotFull == 0; i++ {
		key := testKey(i)
		mustDecide(b, s, string(key[:]), perYear, take(1), start)
	}
	var key [16]byte
	b.ReportAllocs()
	for ; b.Loop(); i++ {
		key = testKey(i)
		if _, err := s.Decide(key[:], perYear, take(1), start); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkDecideParallelUniform1M(b *testing.B) {
	s := filled()
	var seeds testingSeeds
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		var key [16]byte
		seed := seeds.next()
		for i := 0; pb.Next(); i++ { // all goroutines start at the same simulated time
			key = testKey(uniform(seed + i))
			s.decide(key[:], i)
		}
	})
}

func BenchmarkDecideParallelOneKey(b *testing.B) {
	s := filled()
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		key := testKey(0)
		for i := 0; pb.Next(); i++ {
			s.decide(key[:], i)
		}
	})
}

// testingSeeds gives each benchmark goroutine a different offset into the key sequence.
type testingSeeds struct {
	mu sync.Mutex
	n  int
}

func (s *testingSeeds) next() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.n += 100_000_007
	return s.n
}

// BenchmarkSweep1M examines a million keys that are not idle. The slowest slot gives an upper
// bound on how long a lock is held.
func BenchmarkSweep1M(b *testing.B) {
	s := filled()
	var longest time.Duration
	keys := 0
	b.ResetTimer()
	for range b.N {
		for range Slots {
			s.slots[s.sweepNext.Load()%Slots].sweepSoon()
			began := b.Elapsed()
			keys += s.Sweep(start, 1).Keys
			longest = max(longest, b.Elapsed()-began)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(keys), "ns/key")
	b.ReportMetric(float64(longest.Microseconds()), "longest-µs")
}

// BenchmarkSweepOneSlot deletes 100,000 keys from one slot. It reports the slowest batch, which is
// how long a request could wait for the slot's lock.
func BenchmarkSweepOneSlot(b *testing.B) {
	const keys = 100_000
	var longest time.Duration
	for range b.N {
		b.StopTimer()
		s := newStore(b)
		for i := range keys {
			key := testKey(i)
			mustDecide(b, s, "{tag}"+string(key[:]), perMinute, take(1), start)
		}
		sl := &s.slots[Slot([]byte("{tag}"))]
		b.StartTimer()
		for pos, more := uint64(0), true; more; {
			began := b.Elapsed()
			pos, more = sl.walk(pos, walkBatch, func(h uint64, e *entry) { s.deleteEntry(sl, h, e) })
			longest = max(longest, b.Elapsed()-began)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/keys, "ns/key")
	b.ReportMetric(float64(longest.Microseconds()), "longest-hold-µs")
}

func BenchmarkSlot(b *testing.B) {
	key := testKey(12345)
	for b.Loop() {
		Slot(key[:])
	}
}

// BenchmarkDecideExpected1M preloads each group of keys before deciding, as for a pipeline.
func BenchmarkDecideExpected1M(b *testing.B) {
	s := filled()
	var buf [cpucache.Batch][16]byte
	keys := make([][]byte, cpucache.Batch)
	b.ReportAllocs()
	b.ResetTimer()
	for done := 0; done < b.N; done += len(keys) {
		for i := range keys {
			buf[i] = testKey(uniform(done + i))
			keys[i] = buf[i][:]
		}
		s.Expect(keys)
		for i, key := range keys {
			s.decide(key, done+i)
		}
	}
}

// BenchmarkDecideIDs makes 1,000 requests with ONCE in each simulated second, and sweeps once a second.
func BenchmarkDecideIDs(b *testing.B) {
	for _, keys := range []int{1, 1000} {
		b.Run(fmt.Sprint(keys, " keys"), func(b *testing.B) {
			s, spec := newStore(b), limit.Spec{Limit: 1e12, Window: day, Burst: 1e12, Algorithm: limit.FixedWindow}
			var names [][]byte
			for i := range keys {
				names = append(names, fmt.Append(nil, "k", i))
			}
			for i := int64(1); b.Loop(); i++ {
				now := start + i*1e6
				if _, err := s.Decide(names[i%int64(keys)], spec, limit.Request{Cost: 1, ID: uint64(i), Once: true}, now); err != nil {
					b.Fatal(err)
				}
				if i%1000 == 0 {
					s.Sweep(now, Slots)
				}
			}
		})
	}
}
