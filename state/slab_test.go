package state

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

// checkSlab verifies a slot's slab and lookup cache against its tree.
func checkSlab(sl *slot) error {
	if sl.keys == 0 && len(sl.chunks)+len(sl.cache) == 0 && sl.live+sl.dead == 0 {
		return nil
	}
	stored := map[uint64]bool{}
	want := make([]chunk, len(sl.chunks)) // live bytes, all dirty bits that may be set, and the covered places
	sl.ascend(func(h uint64, e *entry) bool {
		stored[item(h).number()] = sl.numberOf(e) == item(h).number()
		_, place := sl.placeOf(e)
		want[e.chunk].live += entrySize(int(e.keyLen))
		want[e.chunk].vacant |= places(uint32(place)*placeBytes, entrySize(int(e.keyLen)))
		want[e.chunk].dirty[0] |= 1 << place
		return true
	})
	for _, cell := range sl.cache {
		if cell != 0 && !stored[cell.number()] {
			return fmt.Errorf("the lookup cache holds the deleted entry %d", cell.number())
		}
	}
	var live, dead int64
	var free uint32
	for i, c := range sl.chunks {
		live, dead = live+int64(c.live), dead+int64(c.top-c.live)
		if c.memory == nil {
			free++
		}
		if c.live != want[i].live || (c.memory == nil) != (c.live == 0) || c.memory == nil && uint32(i) < sl.firstFree ||
			(c.dirty[0]|c.dirty[1])&^want[i].dirty[0] != 0 || (c.vacant^want[i].vacant)&places(0, c.top) != places(0, c.top) {
			return fmt.Errorf("chunk %d is %+v, want %+v", i, c, want[i])
		}
	}
	if live != sl.live || dead != sl.dead || free != sl.free || len(stored) != int(sl.keys) || sl.readers != 0 {
		return errors.New("the slab's counters differ from its chunks")
	}
	return nil
}

func TestSlabCopiesKeys(t *testing.T) {
	var s slab
	var entries []*entry
	for n := range 2 * chunkBytes {
		key := bytes.Repeat([]byte{byte(n)}, n)
		entries = append(entries, s.allocate(key))
		clear(key)
	}
	for n, e := range entries {
		if !bytes.Equal(e.key(), bytes.Repeat([]byte{byte(n)}, n)) || s.at(s.numberOf(e)) != e {
			t.Fatalf("a key of %d bytes became %q", n, e.key())
		}
	}
}

// One slot grows and shrinks with keys of all sizes. Moving entries changes no decision and loses no
// change, and deleted entries never keep much memory.
func TestCompaction(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	specs := modelSpecs()
	s, mirror := newStore(t, func(c *Config) { c.Collect = ForDisk }), newStore(t)
	m := &model{keys: map[string]*modelKey{}}
	slot := Slot([]byte("tag"))
	sl := &s.slots[slot]
	for round := range 12 {
		resets := []int{1, 5, 10, 10}[round%4] // out of ten operations
		for range 5000 {
			n := r.IntN(3000)
			key := fmt.Sprint("{tag}", n, strings.Repeat("x", n%7*n%300))
			if r.IntN(10) < resets {
				s.Reset([]byte(key), start)
				delete(m.keys, key)
			} else if spec := specs[(n+r.IntN(2))%len(specs)]; spec.Algorithm != limit.Concurrency {
				if got, want := mustDecide(t, s, key, spec, take(1), start), m.decide(key, spec, take(1), start); got != want {
					t.Fatalf("%s: %+v, want %+v", key, got, want)
				}
			}
			if sl.dead > sl.live/2+chunkBytes || len(sl.chunks) > 5*int(sl.keys)+16 {
				t.Fatalf("%d keys in %d chunks: %d bytes are live, %d dead", sl.keys, len(sl.chunks), sl.live, sl.dead)
			}
		}
		replicate(s, mirror, ForDisk, start)
		sameContent(t, "mirror", mirror, s, []uint16{slot}, start)
		checkStore(t, s)
	}
}

// A reader sees every bucket of a large slot, although other keys are deleted between its batches.
func TestReadersMissNoMovedEntry(t *testing.T) {
	const keys = 20 * walkBatch
	slot := Slot([]byte("tag"))
	for name, read := range map[string]func(*Store, Visit){
		"Records": func(s *Store, visit Visit) { s.Records(slot, start, visit) },
		"Changed": func(s *Store, visit Visit) { s.Changes.Changed(ForDisk, slot, start, visit) },
		"resync": func(s *Store, visit Visit) {
			s.Changes.Anew(ForDisk, slot)
			s.Changes.Changed(ForDisk, slot, start, visit)
		},
	} {
		s := newStore(t, func(c *Config) { c.Collect = ForDisk })
		for i := range keys {
			mustDecide(t, s, fmt.Sprint("{tag}", i), perYear, take(1), start)
		}
		kept := func(i int) bool { return i >= keys/4 && i%5 == 0 }
		seen := map[string]bool{}
		read(s, func(_ int64, records []Record) {
			for _, r := range records {
				seen[string(r.Key)] = !r.Gone
			}
			for i := range keys {
				if !kept(i) {
					s.Reset(fmt.Append(nil, "{tag}", i), start)
				}
			}
		})
		for i := range keys {
			if kept(i) && !seen[fmt.Sprint("{tag}", i)] {
				t.Fatalf("%s missed key %d", name, i)
			}
		}
		if s.Sweep(start, Slots); s.slots[slot].wasteful() {
			t.Errorf("%s: the sweep did not compact the slot afterwards", name)
		}
		checkStore(t, s)
	}
}

func TestGiveBackFollowsAMovedEntry(t *testing.T) {
	s := newStore(t)
	ask, id := Ask{Slot: Slot([]byte("tag")), Key: []byte("bucket"), Spec: perYear}, TakeID{By: 1}
	at := s.locatePolicy(ask.Slot, ask.Key)
	for i := range 100 {
		if mustDecide(t, s, fmt.Sprint("{tag}", i), perYear, take(1), start); i == 50 {
			if _, err := s.Take(id, []Ask{ask}, take(7), start, make([]limit.Decision, 1)); err != nil {
				t.Fatal(err)
			}
		}
	}
	old := at.slot.find(&at)
	if s.Flush(); at.slot.find(&at) == old {
		t.Fatal("the entry did not move")
	}
	if !s.GiveBack(id, ask.Slot, ask.Key, start) {
		t.Error("the charge was not found")
	}
	if info, used := s.InspectPolicy(ask.Slot, ask.Key, start); used {
		t.Errorf("after the give-back: %+v", info)
	}
	checkStore(t, s)
}

// A new bucket takes the memory of a deleted one, but not its charges.
func TestGiveBackIgnoresReusedMemory(t *testing.T) {
	s := newStore(t)
	ask, id := Ask{Slot: Slot([]byte("tag")), Key: []byte("bucket"), Spec: perYear}, TakeID{By: 1}
	at := s.locatePolicy(ask.Slot, ask.Key)
	mustDecide(t, s, "tag", perYear, take(1), start) // keeps the chunk
	if _, err := s.Take(id, []Ask{ask}, take(7), start, make([]limit.Decision, 1)); err != nil {
		t.Fatal(err)
	}
	old := at.slot.find(&at)
	s.ResetPolicy(ask, start)
	if decideAll(t, s, take(7), start, ask); at.slot.find(&at) != old {
		t.Fatal("the hole was not reused")
	}
	if !s.GiveBack(id, ask.Slot, ask.Key, start) {
		t.Error("the charge was not found")
	}
	if info, _ := s.InspectPolicy(ask.Slot, ask.Key, start); info.Remaining != perYear.Burst-7 {
		t.Errorf("after the give-back: %+v", info)
	}
}

func TestScanIgnoresReusedMemory(t *testing.T) {
	s := newStore(t)
	for i := range 5 {
		mustDecide(t, s, fmt.Sprint("{tag}old", i), perYear, take(1), start)
	}
	s.Scan(0, 100, start, func(key []byte) {
		for i := range 5 {
			s.Reset(fmt.Append(nil, "{tag}old", i), start)
			mustDecide(t, s, fmt.Sprint("{tag}new", i), perYear, take(1), start)
		}
		if !bytes.HasPrefix(key, []byte("{tag}old")) {
			t.Errorf("visited %q", key)
		}
	})
}
