package state

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

func numberedSpec(i int) limit.Spec {
	return limit.Spec{Limit: int64(i + 1), Window: second, Burst: int64(i + 1)}
}

// The spec table behaves like a map of reference counts.
func TestSpecTable(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table := newSpecTable()
		refs := map[limit.Spec]int{}
		ids := map[limit.Spec]uint32{}
		t.Repeat(map[string]func(*rapid.T){
			"acquire": func(t *rapid.T) {
				spec := numberedSpec(rapid.IntRange(0, 9).Draw(t, "spec"))
				id, added, ok := table.acquire(specKey{spec: spec})
				if !ok || added > 0 != (refs[spec] == 0) {
					t.Fatalf("acquire: added %v, ok %v with %d references", added, ok, refs[spec])
				}
				if refs[spec] > 0 && ids[spec] != id {
					t.Fatalf("the id of a spec in use changed from %d to %d", ids[spec], id)
				}
				refs[spec]++
				ids[spec] = id
			},
			"release": func(t *rapid.T) {
				spec := numberedSpec(rapid.IntRange(0, 9).Draw(t, "spec"))
				if refs[spec] == 0 {
					return
				}
				refs[spec]--
				if removed := table.release(ids[spec]) > 0; removed != (refs[spec] == 0) {
					t.Fatalf("release: removed %v with %d references", removed, refs[spec])
				}
			},
			"compact": func(*rapid.T) { table.compact() },
			"": func(t *rapid.T) {
				used := 0
				for spec, n := range refs {
					if n == 0 {
						continue
					}
					used++
					if got := *table.at(ids[spec]); got != spec {
						t.Fatalf("at(%d) = %+v, want %+v", ids[spec], got, spec)
					}
				}
				if int(table.count.Load()) != used {
					t.Fatalf("len = %d, want %d", int(table.count.Load()), used)
				}
			},
		})
	})
}

// Released IDs are reused, so the table's size depends only on the number of specs in use at once.
func TestSpecTableReusesIDs(t *testing.T) {
	table := newSpecTable()
	for i := range 10_000 {
		id, _, _ := table.acquire(specKey{spec: numberedSpec(i)})
		if id != 0 {
			t.Fatalf("spec %d has id %d", i, id)
		}
		table.release(id)
	}
	for i := range 5000 {
		if id, _, _ := table.acquire(specKey{spec: numberedSpec(i)}); id != uint32(i) {
			t.Fatalf("spec %d has id %d", i, id)
		}
	}
	for i := range 4990 {
		table.release(uint32(i))
	}
	table.compact()
	if table.peak != 10 || int(table.count.Load()) != 10 {
		t.Errorf("after compact: peak = %d, len = %d", table.peak, int(table.count.Load()))
	}
	for i := 4990; i < 5000; i++ {
		if got := *table.at(uint32(i)); got != numberedSpec(i) {
			t.Errorf("at(%d) = %+v", i, got)
		}
	}
}

// Many goroutines acquire and release the same three specs, so that most releases race with an
// acquire.
func TestSpecTableConcurrently(t *testing.T) {
	table := newSpecTable()
	var added, removed atomic.Int64
	var wg sync.WaitGroup
	for g := range 16 {
		wg.Go(func() {
			for i := range 3000 {
				spec := numberedSpec((g*31 + i*7) % 3)
				id, bytes, ok := table.acquire(specKey{spec: spec})
				if !ok {
					t.Error("the table is full")
					return
				}
				if bytes > 0 {
					added.Add(1)
				}
				if got := *table.at(id); got != spec {
					t.Errorf("at(%d) = %+v, want %+v", id, got, spec)
					return
				}
				if table.release(id) > 0 {
					removed.Add(1)
				}
			}
		})
	}
	wg.Wait()
	if added.Load() != removed.Load() || int(table.count.Load()) != 0 {
		t.Errorf("%d specs were added and %d removed, %d are left", added.Load(), removed.Load(), int(table.count.Load()))
	}
}

// Specs count towards the memory limit, so many distinct specs cannot exhaust memory.
func TestManySpecsAreBounded(t *testing.T) {
	const memory = 1 << 20
	s := newStore(t, maxMemory(memory))
	for i := range 20_000 {
		mustDecide(t, s, fmt.Sprint(i), numberedSpec(i+100), take(90), start)
		if got := s.Stats(); got.MemoryBytes > memory || got.Specs > memory/specBytes {
			t.Fatalf("after %d: %+v", i, got)
		}
	}
	// A key that changes its spec with every request keeps only the latest spec in the table.
	s.Flush()
	for i := range 1000 {
		mustDecide(t, s, "k", numberedSpec(i+5000), take(1), start)
	}
	if got := s.Stats(); got.Specs != 1 || got.Conversions != 999 {
		t.Errorf("%+v", got)
	}
	checkStore(t, s)
}

// specBytes is within 25% of the heap that a spec really uses.
func TestSpecBytes(t *testing.T) {
	const n = 200_000
	before := heap()
	table := newSpecTable()
	base := heap() - before
	for i := range n {
		table.acquire(specKey{spec: numberedSpec(i)})
	}
	perSpec := float64(heap()-before-base) / n
	t.Logf("%.1f bytes a spec", perSpec)
	if perSpec > specBytes*1.25 || perSpec < specBytes*0.75 {
		t.Errorf("a spec takes %.1f bytes, %d are accounted", perSpec, specBytes)
	}
	table.acquire(specKey{spec: numberedSpec(0)})
}
