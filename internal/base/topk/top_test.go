package topk

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unsafe"

	gocmp "github.com/google/go-cmp/cmp"
)

const start = 30_000_000 * topGeneration

func testHash(key []byte) uint64 {
	sum := sha256.Sum256(key)
	return binary.BigEndian.Uint64(sum[:])
}

// testKey returns the i-th key without allocating.
func testKey(i int) (key [8]byte) {
	binary.BigEndian.PutUint64(key[:], uint64(i))
	return key
}

func heap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestRowsAndShardsFillOneCacheLine(t *testing.T) {
	if row, shard := unsafe.Sizeof([sketchCells]cell{}), unsafe.Sizeof(topShard{}); row != 64 || shard != 64 {
		t.Errorf("a row has %d bytes and a shard %d, want 64", row, shard)
	}
}

// The top lists cover only the current and the previous minute.
func TestTopCountsExpire(t *testing.T) {
	const minute = topGeneration
	begin := start / minute * minute
	top := New(MaxShards, 1)
	asked := func(key string, at int64) { top.Count(testHash([]byte(key)), []byte(key), false, at) }
	for i, step := range []struct {
		at   int64
		key  string // the key to count before reading the list; empty for none
		want []Key
	}{
		{begin, "a", []Key{{"a", 1}}},
		{begin + minute - 1, "a", []Key{{"a", 2}}},
		{begin + minute, "a", []Key{{"a", 3}}},
		{begin + minute, "b", []Key{{"a", 3}, {"b", 1}}},
		{begin + minute - 1, "b", []Key{{"a", 3}, {"b", 2}}}, // a slightly late time counts as current
		{begin + 2*minute, "b", []Key{{"b", 3}, {"a", 1}}},
		{begin + 4*minute, "c", []Key{{"c", 1}}},
		{begin + 5*minute, "", []Key{{"c", 1}}},
		{begin + 6*minute, "", nil},
		{begin + 7*minute, "d", []Key{{"d", 1}}},
		{begin - 100*minute, "e", []Key{{"e", 1}}}, // the clock was set back
	} {
		if step.key != "" {
			asked(step.key, step.at)
		}
		if diff := gocmp.Diff(step.want, top.List(Asked, 10, step.at)); diff != "" {
			t.Errorf("step %d (-want +got):\n%s", i, diff)
		}
	}
}

// Among a million Zipf-distributed keys, the ten most frequent are found in order, with counts at
// most 2% too low.
func TestTopFindsTheTrueTop(t *testing.T) {
	const requests = 200_000
	top := New(MaxShards, 1)
	zipf := rand.NewZipf(rand.New(rand.NewPCG(1, 2)), 1.05, 1, 999_999)
	times := map[string]int64{}
	for range requests {
		key := testKey(int(zipf.Uint64()))
		times[string(key[:])]++
		top.Count(testHash(key[:]), key[:], false, start)
	}
	want := make([]Key, 0, len(times))
	for key, n := range times {
		want = append(want, Key{key, n})
	}
	slices.SortFunc(want, func(a, b Key) int { return cmp.Compare(b.Count, a.Count) })
	got := top.List(Asked, 10, start)
	for i := range got {
		if got[i].Key != want[i].Key || got[i].Count > want[i].Count || got[i].Count < want[i].Count*98/100 {
			t.Errorf("place %d: %+v, want %+v", i+1, got[i], want[i])
		}
	}
}

// The memory of the top lists does not grow with the number of distinct keys.
func TestTopIsBounded(t *testing.T) {
	before := heap()
	top := New(MaxShards, 1)
	base := heap() - before
	const keyLen = 512
	key := []byte(strings.Repeat("k", keyLen))
	for minute := range int64(3) {
		for i := range 20_000 {
			copy(key, fmt.Sprint(minute, i))
			top.Count(testHash(key), key, true, start+minute*topGeneration)
		}
	}
	grown := heap() - before - base
	most := int64(MaxShards * 2 * int(topKinds) * sketchListed * (keyLen + 48))
	if grown > most {
		t.Errorf("the top lists grew by %d bytes, want at most %d", grown, most)
	}
	if base > 200_000 {
		t.Errorf("the empty top lists take %d bytes", base)
	}
	for i := range top.shards {
		for k := range topKinds {
			checkSketch(t, top.shards[i].current[k])
			checkSketch(t, top.shards[i].last[k])
		}
	}
}

func TestTopDoesNotAllocateForListedKeys(t *testing.T) {
	top := New(MaxShards, 1)
	key := []byte("key")
	h := testHash(key)
	top.Count(h, key, true, start)
	if n := testing.AllocsPerRun(100, func() { top.Count(h, key, true, start) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// BenchmarkTopOneOff counts keys that never repeat, the worst case for the sketch.
func BenchmarkTopOneOff(b *testing.B) {
	t := New(MaxShards, 1)
	key := testKey(0)
	b.ReportAllocs()
	for i := uint64(0); b.Loop(); i++ {
		t.Count(i*0x9e3779b97f4a7c15, key[:], false, start)
	}
}

func BenchmarkTopOneKey(b *testing.B) {
	t := New(MaxShards, 1)
	key := testKey(0)
	b.ReportAllocs()
	for b.Loop() {
		t.Count(12345, key[:], false, start)
	}
}
