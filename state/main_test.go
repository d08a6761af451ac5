package state

import (
	"hash/fnv"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	second = int64(1e9)
	day    = 24 * 3600 * second
	start  = 1_800_000_000 * second // the initial simulated time, in Unix nanoseconds
)

// perMinute allows 100 units per minute. perYear refills too slowly to matter in most tests.
var (
	perMinute = limit.Spec{Limit: 100, Window: 60 * second, Burst: 100}
	perYear   = limit.Spec{Limit: 1000, Window: 366 * day, Burst: 1000}
)

// take returns a request for n units.
func take(n int64) limit.Request { return limit.Request{Cost: n} }

// testHash is a well-distributed, deterministic hash.
func testHash(key []byte) uint64 {
	h := fnv.New64a()
	h.Write(key)
	return mix(h.Sum64())
}

// mix scrambles the bits of x with the finalizer of splitmix64.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// testRand returns a deterministic random source that is safe for concurrent use.
func testRand(seed uint64) func() uint64 {
	var state atomic.Uint64
	state.Store(seed)
	return func() uint64 { return mix(state.Add(0x9e3779b97f4a7c15)) }
}

// newStore returns a deterministic store, with the given changes applied to its Config.
func newStore(tb testing.TB, change ...func(*Config)) *Store {
	tb.Helper()
	c := Config{Hash: testHash, Rand: testRand(1)}
	for _, f := range change {
		f(&c)
	}
	s, err := New(c)
	if err != nil {
		tb.Fatal(err)
	}
	return s
}

func maxMemory(n int64) func(*Config) { return func(c *Config) { c.MaxMemory = n } }

// mustDecide calls Decide and fails the test on an error.
func mustDecide(tb rapid.TB, s *Store, key string, spec limit.Spec, req limit.Request, now int64) limit.Decision {
	tb.Helper()
	d, err := s.Decide([]byte(key), spec, req, now)
	if err != nil {
		tb.Fatalf("Decide(%q): %v", key, err)
	}
	return d
}

// checkStore verifies the trees, slabs, lookup caches, counters, spec references and memory account. No
// other goroutine may use the store meanwhile.
func checkStore(tb rapid.TB, s *Store) {
	tb.Helper()
	var keys, policies, copies, memory, ids int64
	refs := map[specKey]int64{}
	for i := range s.slots {
		sl := &s.slots[i]
		var inSlot, policiesInSlot int32
		sl.ascend(func(h uint64, e *entry) bool {
			inSlot++
			memory += sl.bytes(e)
			ids += s.ids.bytesOf(sl, e)
			refs[s.specs.record(e.bits).specKey]++
			at := s.locate(e.key())
			var all siblings
			if e.kind().ofKey() {
				all = sl.siblings(h, e.kind().trim(e.key()), nil)
			}
			if flagged := e.bits&siblingFlag != 0; flagged != (len(all) > 1) {
				tb.Errorf("slot %d: %q is one of %d buckets, and its flag is %t", i, e.key(), len(all), flagged)
			}
			if all == nil || all[0] != e {
				policiesInSlot++
			}
			if e.policy() {
				at = s.locatePolicy(uint16(i), e.key())
			}
			if at.slot != sl || at.hash>>posShift != h>>posShift {
				tb.Errorf("slot %d: %q does not belong here", i, e.key())
			}
			if got := sl.find(&at); got != e {
				tb.Errorf("slot %d: %q is not found", i, e.key())
			}
			return true
		})
		if inSlot != sl.keys || policiesInSlot != sl.policies || min(inSlot, maxPeak) > int32(sl.peak) {
			tb.Errorf("slot %d: keys = %d, policies = %d, peak = %d, want %d and %d", i, sl.keys, sl.policies, sl.peak, inSlot, policiesInSlot)
		}
		ranks := []rank{strangerRank, planDetailRank, planRank, detailRank, customerRank}
		listed := func(r rank) bool { return s.Evictor.pools[sl.level(r)].has(uint16(i)) }
		if inSlot == 0 && listed(strangerRank) || inSlot > 0 && !slices.ContainsFunc(ranks, listed) {
			tb.Errorf("slot %d has %d keys, but is in the wrong pools", i, inSlot)
		}
		if err := checkSlab(sl); err != nil {
			tb.Errorf("slot %d: %v", i, err)
		}
		if sl.replica {
			copies += int64(inSlot)
			continue
		}
		keys += int64(inSlot - policiesInSlot)
		policies += int64(policiesInSlot)
	}
	if got := s.Stats(); s.Len() != keys || got.PolicyKeys != policies || got.Copies != copies {
		tb.Errorf("Len = %d, %d policy buckets, %d replicas, want %d, %d and %d", s.Len(), got.PolicyKeys, got.Copies, keys, policies, copies)
	}
	if got := s.ids.bytes.Load(); got != ids {
		tb.Errorf("the IDs are counted as %d bytes, want %d", got, ids)
	}
	if len(s.specs.ids) != len(refs) {
		tb.Errorf("%d specs are interned, want %d", len(s.specs.ids), len(refs))
	}
	for spec, id := range s.specs.ids {
		memory += spec.bytes()
		if got := s.specs.record(id).refs.Load(); got != refs[spec] || *s.specs.at(id) != spec.spec {
			tb.Errorf("spec %+v: %d references, want %d", spec, got, refs[spec])
		}
	}
	if got := s.Stats().MemoryBytes; got != memory {
		tb.Errorf("MemoryBytes = %d, want %d", got, memory)
	}
}

// heap returns the live heap in bytes, after a garbage collection.
func heap() int64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// testKey returns the i-th 16-byte key without allocating.
func testKey(i int) (key [16]byte) {
	copy(key[:], "user:")
	for p := len(key) - 1; p >= 5; p-- {
		key[p] = "0123456789abcdef"[i&15]
		i >>= 4
	}
	return key
}

// quick reports whether tests should use small inputs, because the race detector is ten times
// slower.
func quick() bool { return raceDetector }

// ascend visits the entries in hash order, until visit returns false. visit must neither add nor delete
// entries.
func (sl *slot) ascend(visit func(h uint64, e *entry) bool) {
	sl.tree.Scan(func(it item, _ struct{}) bool { return visit(uint64(it), sl.at(it.number())) })
}

// rateAlgorithms returns the algorithms that limit a rate, which are all except Concurrency.
func rateAlgorithms() []limit.Algorithm {
	return slices.DeleteFunc(limit.AllAlgorithms(), func(a limit.Algorithm) bool { return a == limit.Concurrency })
}
