package state

import (
	"fmt"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

// A flood has the same effect whether it is fast enough to evict neighbors or searches each time: half of
// the memory keeps its limited keys, the rest stays full, and the journal learns of every eviction.
func TestNeighborsAndSearchesKeepTheSameKeys(t *testing.T) {
	const fit, tags = 8000, 100
	key := func(kind string, i int) string { return fmt.Sprintf("{%d}%s%d", i%tags, kind, i) }
	var slots []uint16
	for i := range tags {
		slots = append(slots, Slot([]byte(key("", i))))
	}
	for name, tt := range map[string]struct {
		pause, cost int64
		neighbors   bool
	}{
		"fast":                       {10_000, 1, true},
		"slow":                       {2 * priceLifetime, 1, false},
		"fast, nearly at its limits": {10_000, 950, false},
	} {
		t.Run(name, func(t *testing.T) {
			s, mirror := newStore(t, maxMemory(memoryFor(fit, 1)), collect(ForDisk)), newStore(t)
			for i := range fit / 2 {
				mustDecide(t, s, key("spent", i), perYear, take(1000), start)
			}
			now, searches := start, 0
			for i := range 3 * fit {
				now += tt.pause
				s.Expect([][]byte{[]byte(key("new", i))})
				if mustDecide(t, s, key("new", i), perYear, take(tt.cost), now); s.Evictor.price.at.Load() == now {
					searches++
				}
				if i%1000 == 999 {
					replicate(s, mirror, ForDisk, now)
				}
			}
			for i := range fit / 2 {
				if d := mustDecide(t, s, key("spent", i), perYear, limit.Request{}, now); d.Remaining != 0 {
					t.Fatalf("key %d: %+v", i, d)
				}
			}
			got := s.Stats()
			if got.Keys < fit-maxEvicted || (got.EvictedNotFull > int64(searches*maxEvicted)) != tt.neighbors {
				t.Errorf("after %d searches: %+v", searches, got)
			}
			sameContent(t, "mirror", mirror, s, slots, now)
			checkStore(t, s)
		})
	}
}

// With memory full, new keys of any length take the holes of the evicted ones.
func TestFloodReusesHoles(t *testing.T) {
	const memory = 4 << 20
	for _, lengths := range []int{1, 200} {
		s := newStore(t, maxMemory(memory))
		before := heap()
		for i := 0; s.Stats().EvictedNotFull <= s.Len(); i++ {
			key := fmt.Sprintf("{%d}%*d", i%50, mix(uint64(i))%uint64(lengths), i)
			mustDecide(t, s, key, perYear, take(1), start+int64(i)*10_000)
		}
		if held := heap() - before; held > memory*5/4 {
			t.Errorf("%d lengths: %d bytes are held", lengths, held)
		}
		checkStore(t, s)
	}
}
