package state

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

func collect(w Collector) func(*Config) { return func(c *Config) { c.Collect = w } }

// replicate applies the collector's unread changes to mirror, and returns the number of records.
func replicate(s, mirror *Store, w Collector, now int64) (records int) {
	s.Changes.ChangedSlots(w, func(slot uint16) {
		s.Changes.Changed(w, slot, now, func(lossAt int64, batch []Record) {
			records += len(batch)
			mirror.Lose(slot, lossAt)
			mirror.Install(slot, batch, now, 0)
		})
	})
	return records
}

// Changed reports each dirty bucket exactly once, in one batch or in several.
func TestManyOrFewChanged(t *testing.T) {
	slot := Slot([]byte("{t}"))
	for _, w := range []Collector{ForDisk, ForReplica} {
		s, mirror := newStore(t, collect(anyCollector)), newStore(t)
		for _, changed := range []int{40, 1, batchWork, batchWork + 1, 2000, 25} {
			for range 2 {
				for i := range changed {
					mustDecide(t, s, fmt.Sprint("{t}", i), perMinute, take(1), start)
				}
			}
			s.Changes.Expect(w, []uint16{slot, slot + 1})
			if n := replicate(s, mirror, w, start); n != changed {
				t.Errorf("collector %d: %d records of %d buckets that changed", w, n, changed)
			}
			sameContent(t, "mirror", mirror, s, []uint16{slot}, start)
		}
	}
}

// copyOf returns a new store with the buckets that s has in the given slots.
func copyOf(tb testing.TB, s *Store, slots []uint16, now int64) *Store {
	tb.Helper()
	c := newStore(tb)
	for _, slot := range slots {
		s.Records(slot, now, func(lossAt int64, batch []Record) {
			c.Lose(slot, lossAt)
			if left, _ := c.Install(slot, batch, now, 0); left > 0 {
				tb.Errorf("slot %d: %d records did not fit", slot, left)
			}
		})
	}
	return c
}

// content returns the slots' buckets as text, omitting those equivalent to a missing bucket.
func content(s *Store, slots []uint16, now int64) map[string]string {
	all := map[string]string{}
	for _, i := range slots {
		sl := &s.slots[i]
		sl.ascend(func(_ uint64, e *entry) bool {
			spec := *s.specs.at(e.bits)
			state := bucketText(spec, sl.bucket(e), now)
			isNew := s.specs.fullIn(sl, e, now) == 0
			if e.strict() && sl.lossAt != 0 {
				missing := limit.Spent(spec, sl.lossAt)
				bothFull := isNew && limit.FullIn(spec, &missing, now) == 0
				isNew = bothFull || state == bucketText(spec, missing, now)
			}
			if !isNew {
				all[fmt.Sprintf("%d %q %t %t", i, e.key(), e.policy(), e.strict())] = state
			}
			return true
		})
	}
	return all
}

func bucketText(spec limit.Spec, b limit.Bucket, now int64) string {
	text := fmt.Sprintf("%+v %d %d %d", spec, b.A, b.B, b.C)
	for at, units := range b.Log.All() {
		if now-at < spec.Window {
			text += fmt.Sprintf(" %d:%d", at, units)
		}
	}
	return text
}

// sameContent checks that two stores have the same buckets and loss times in the given slots.
func sameContent(tb rapid.TB, what string, got, want *Store, slots []uint16, now int64) {
	tb.Helper()
	g, w := content(got, slots, now), content(want, slots, now)
	for key, text := range w {
		if g[key] != text {
			tb.Errorf("%s: %s is %q, want %q", what, key, g[key], text)
		}
	}
	for key := range g {
		if w[key] == "" {
			tb.Errorf("%s: unexpected bucket %s", what, key)
		}
	}
	for _, slot := range slots {
		if got.LossAt(slot) != want.LossAt(slot) {
			tb.Errorf("%s: slot %d lost at %d, want %d", what, slot, got.LossAt(slot), want.LossAt(slot))
		}
	}
}

// After random operations, three copies must equal the store: two updated independently through
// Changed, and one built from Records.
func TestRecordsReproduceStore(t *testing.T) {
	test := t
	rapid.Check(t, func(t *rapid.T) {
		small := rapid.Bool().Draw(t, "small")
		s := newStore(test, collect(ForDisk|ForReplica), func(c *Config) {
			if small { // a small memory limit forces evictions
				c.MaxMemory = memoryFor(6, 3)
			}
			if rapid.Bool().Draw(t, "collide") {
				c.Hash = func([]byte) uint64 { return 42 }
			}
		})
		disk, replica := newStore(test), newStore(test)
		now := start
		names := []string{"{t}a", "{t}b", "{t}c", "d", "e", "f", "g", "h"}
		keys := rapid.SampledFrom(names)
		specs := rapid.SampledFrom([]limit.Spec{
			perMinute,
			{Limit: 5, Window: 10 * second, Burst: 5, Algorithm: limit.SlidingLog},
			{Limit: 5, Window: 10 * second, Burst: 5, Algorithm: limit.SlidingWindow},
			{Limit: 5, Window: 10 * second, Burst: 5, Algorithm: limit.FixedWindow},
			{Limit: 5, Window: 10 * second, Burst: 3, Algorithm: limit.LeakyBucket},
		})
		request := func() limit.Request { return take(rapid.Int64Range(0, 3).Draw(t, "cost")) }
		drawAsk := func(i int) Ask {
			key := keys.Draw(t, "key")
			a := ask(key, specs.Draw(t, "spec"))
			a.Slot, a.Key = Slot([]byte(key)), append(a.Key, byte(i))
			a.Strict = rapid.Bool().Draw(t, "strict")
			return a
		}
		t.Repeat(map[string]func(*rapid.T){
			"decide": func(t *rapid.T) {
				_, _ = s.Decide([]byte(keys.Draw(t, "key")), specs.Draw(t, "spec"), request(), now)
			},
			"policies": func(t *rapid.T) {
				var asks []Ask
				for i := range rapid.IntRange(1, 3).Draw(t, "asks") {
					asks = append(asks, drawAsk(i))
				}
				_, _ = s.DecideAll(asks, request(), now, make([]limit.Decision, len(asks)))
			},
			"wait":   func(t *rapid.T) { now += rapid.Int64Range(0, 4*second).Draw(t, "wait") },
			"refund": func(t *rapid.T) { _, _, _, _ = s.Refund([]byte(keys.Draw(t, "key")), 1, now) },
			"reset":  func(t *rapid.T) { s.Reset([]byte(keys.Draw(t, "key")), now) },
			"reset policy": func(t *rapid.T) {
				a := drawAsk(0)
				s.ResetPolicy(a, now)
			},
			"lose":  func(t *rapid.T) { s.Lose(Slot([]byte(keys.Draw(t, "key"))), now) },
			"flush": func(*rapid.T) { s.Flush() },
			"sweep": func(*rapid.T) { s.Sweep(now, Slots) },
			"whole": func(t *rapid.T) {
				slot := Slot([]byte(keys.Draw(t, "key")))
				s.Install(slot, []Record{{Gone: true, All: true}}, now, 0)
			},
			"resync":     func(t *rapid.T) { s.Changes.Anew(ForReplica, Slot([]byte(keys.Draw(t, "key")))) },
			"copy":       func(t *rapid.T) { s.SetCopy(Slot([]byte(keys.Draw(t, "key"))), rapid.Bool().Draw(t, "replica")) },
			"to disk":    func(*rapid.T) { replicate(s, disk, ForDisk, now) },
			"to replica": func(*rapid.T) { replicate(s, replica, ForReplica, now) },
			"": func(t *rapid.T) {
				checkStore(t, s)
			},
		})
		replicate(s, disk, ForDisk, now)
		replicate(s, replica, ForReplica, now)
		var slots []uint16
		for _, name := range names[2:] {
			slots = append(slots, Slot([]byte(name)))
		}
		sameContent(t, "disk", disk, s, slots, now)
		sameContent(t, "replica", replica, s, slots, now)
		sameContent(t, "copy", copyOf(test, s, slots, now), s, slots, now)
		if n := replicate(s, disk, ForDisk, now); n > 0 {
			t.Errorf("%d records were reported twice", n)
		}
		if s.Changes.bytes.Load() != 0 {
			t.Errorf("unread deletions use %d bytes", s.Changes.bytes.Load())
		}
		checkStore(t, disk)
	})
}

func TestDenialsAndPeeksAreNotChanges(t *testing.T) {
	s, mirror := newStore(t, collect(ForDisk)), newStore(t)
	strictAsk := strict(ask("p", perMinute))
	mustDecide(t, s, "k", perMinute, take(100), start)
	decideAll(t, s, take(100), start, strictAsk)
	if n := replicate(s, mirror, ForDisk, start); n != 2 {
		t.Errorf("%d records, want 2", n)
	}
	for _, req := range []limit.Request{take(1), take(0), {Cost: 1, Peek: true}} {
		mustDecide(t, s, "k", perMinute, req, start+1)
		mustDecide(t, s, "new", perMinute, limit.Request{Cost: req.Cost, Peek: true}, start+1)
		decideAll(t, s, req, start, strictAsk)
	}
	if _, _, _, err := s.Refund([]byte("k"), 0, start); err != nil {
		t.Fatal(err)
	}
	s.Changes.ChangedSlots(ForDisk, func(slot uint16) { t.Errorf("slot %d changed", slot) })
}

func TestNoTrackingWithoutCollectors(t *testing.T) {
	s := newStore(t, maxMemory(memoryFor(4, 1)))
	for i := range 100 {
		key := testKey(i)
		mustDecide(t, s, string(key[:]), perMinute, take(1), start)
		s.Reset(key[:], start)
	}
	s.Changes.ChangedSlots(anyCollector, func(slot uint16) { t.Errorf("slot %d changed", slot) })
	if s.Changes.bytes.Load() != 0 {
		t.Errorf("deleted keys use %d bytes", s.Changes.bytes.Load())
	}
}

// Unread deletions use at most maxDeletedBytes. Beyond that, a resync keeps the copy correct.
func TestManyDeletionsAreBounded(t *testing.T) {
	s, mirror := newStore(t, collect(ForDisk)), newStore(t)
	key := func(i int) []byte { return fmt.Appendf(nil, "{t}%d%s", i, strings.Repeat("k", 4000)) }
	n := int(maxDeletedBytes/4000 + 100)
	for i := range n {
		mustDecide(t, s, string(key(i)), perMinute, take(1), start)
	}
	mustDecide(t, s, "{t}stays", perMinute, take(1), start)
	replicate(s, mirror, ForDisk, start)
	for i := range n {
		s.Reset(key(i), start)
	}
	if s.Changes.bytes.Load() > maxDeletedBytes {
		t.Errorf("deleted keys use %d bytes", s.Changes.bytes.Load())
	}
	replicate(s, mirror, ForDisk, start)
	sameContent(t, "mirror", mirror, s, []uint16{Slot(key(0))}, start)
	if mirror.Len() != 1 || s.Changes.bytes.Load() != 0 {
		t.Errorf("%d keys, %d bytes", mirror.Len(), s.Changes.bytes.Load())
	}
}

// If a bucket is refunded and swept before the collector reads the refund, the deletion must reach
// the copy, even if the list of deleted keys is full.
func TestSweptRefundIsReported(t *testing.T) {
	s, mirror := newStore(t, collect(ForDisk)), newStore(t)
	yearly := limit.Spec{Limit: 10, Window: 366 * day, Burst: 10, Algorithm: limit.TokenBucket}
	mustDecide(t, s, "k", yearly, take(10), start)
	replicate(s, mirror, ForDisk, start)
	if refunded, _, _, err := s.Refund([]byte("k"), 10, start); refunded != 10 || err != nil {
		t.Fatalf("%d refunded: %v", refunded, err)
	}
	s.Changes.bytes.Store(maxDeletedBytes)
	if r := s.Sweep(start+day, Slots); r.Deleted != 1 {
		t.Fatalf("%d swept", r.Deleted)
	}
	replicate(s, mirror, ForDisk, start+day)
	if info, known := mirror.Inspect([]byte("k"), start+day); known {
		t.Errorf("the mirror still has %+v", info)
	}
}

// Records splits a slot with many keys or long logs into small batches, which keeps lock times
// short.
func TestBatchesAreBounded(t *testing.T) {
	s := newStore(t)
	log := limit.Spec{Limit: 10_000, Window: day, Burst: 10_000, Algorithm: limit.SlidingLog}
	for i := range 1000 {
		mustDecide(t, s, fmt.Sprintf("{t}%d", i), perMinute, take(1), start)
	}
	for i := range 10 {
		for n := range 3000 {
			mustDecide(t, s, fmt.Sprintf("{t}log%d", i), log, take(1), start+int64(n))
		}
	}
	all, batches := 0, 0
	s.Records(Slot([]byte("{t}")), start+3000, func(_ int64, batch []Record) {
		entries := 0
		for i := range batch {
			for range batch[i].Bucket.Log.All() {
				entries++
			}
		}
		if len(batch) > batchWork || entries > 3000+batchWork*logPerWork {
			t.Errorf("a batch of %d with %d entries", len(batch), entries)
		}
		all += len(batch)
		batches++
	})
	if all != 1010 || batches < 12 {
		t.Errorf("%d records in %d batches", all, batches)
	}
}

func TestRecordsAreCopies(t *testing.T) {
	s := newStore(t)
	log := limit.Spec{Limit: 10, Window: day, Burst: 10, Algorithm: limit.SlidingLog}
	mustDecide(t, s, "k", log, take(1), start)
	s.Records(Slot([]byte("k")), start, func(_ int64, batch []Record) {
		batch[0].Key[0] = 'x'
		batch[0].Bucket.Log.Add(start, 9)
	})
	if d := mustDecide(t, s, "k", log, take(0), start); d.Remaining != 9 {
		t.Errorf("%d remain, want 9", d.Remaining)
	}
}

func TestInstallOutOfMemory(t *testing.T) {
	s := newStore(t, maxMemory(memoryFor(2, 1)))
	slot := Slot([]byte("k"))
	debt := limit.Bucket{A: start + 30*second}
	records := []Record{
		{Key: []byte("p1"), Policy: true, Strict: true, Spec: perMinute, Bucket: debt},
		{Key: []byte("p2"), Policy: true, Strict: true, Spec: perMinute, Bucket: debt},
		{Key: []byte("p3"), Policy: true, Strict: true, Spec: perMinute, Bucket: debt},
		{Key: []byte("full"), Policy: true, Spec: perMinute},
	}
	if left, _ := s.Install(slot, records, start, 0); left == 0 || s.LossAt(slot) != start {
		t.Errorf("%d records did not fit, loss time %d", left, s.LossAt(slot))
	}
	checkStore(t, s)
	if _, ok := s.InspectPolicy(slot, []byte("full"), start); ok {
		t.Error("a full bucket was made")
	}
	if info, ok := s.InspectPolicy(slot, []byte("p1"), start); !ok || info.Remaining != 0 {
		t.Errorf("p1: %+v, %t", info, ok)
	}
}

func TestMarkingDoesNotAllocate(t *testing.T) {
	s, mirror := newStore(t, collect(ForDisk|ForReplica)), newStore(t)
	key := []byte("k")
	decide := func() {
		if _, err := s.Decide(key, perYear, take(1), start); err != nil {
			t.Fatal(err)
		}
	}
	decide()
	for range 3 {
		replicate(s, mirror, ForDisk, start)
		if n := testing.AllocsPerRun(50, decide); n > 0 {
			t.Errorf("%v allocations", n)
		}
	}
}

// Changes that are read during concurrent decisions reproduce the store's final state.
func TestChangesConcurrently(t *testing.T) {
	s := newStore(t, collect(ForDisk|ForReplica))
	disk, replica := newStore(t), newStore(t)
	spec := limit.Spec{Limit: 50, Window: day, Burst: 50, Algorithm: limit.SlidingLog}
	name := func(r *rand.Rand) []byte { return fmt.Appendf(nil, "{%d}%d", r.IntN(4), r.IntN(100)) }
	inParallel(func(_ int, r *rand.Rand) {
		for range 500 {
			key := name(r)
			switch r.IntN(10) {
			case 0:
				if r.IntN(20) == 0 {
					s.Evictor.evict(start, requester{})
				}
				s.Reset(key, start)
			case 1:
				_, _, _, _ = s.Refund(key, 1, start)
			case 2:
				_, _ = s.DecideAll([]Ask{ask(string(key), perYear), strict(ask("{0}s", perYear))}, take(1), start, make([]limit.Decision, 2))
			case 3:
				_, _ = s.Decide(key, spec, take(1), start)
			default:
				_, _ = s.Decide(key, perYear, take(1), start)
			}
		}
	}, func(*rand.Rand) { replicate(s, disk, ForDisk, start) }, func(*rand.Rand) { replicate(s, replica, ForReplica, start) })
	replicate(s, disk, ForDisk, start)
	replicate(s, replica, ForReplica, start)
	var slots []uint16
	for i := range 4 {
		slots = append(slots, Slot(fmt.Appendf(nil, "{%d}", i)))
	}
	sameContent(t, "disk", disk, s, slots, start)
	sameContent(t, "replica", replica, s, slots, start)
	checkStore(t, s)
	checkStore(t, disk)
	if s.Stats().EvictedNotFull == 0 {
		t.Error("nothing was evicted")
	}
}

// Install reports by how many units the records reduced the available units.
func TestInstallReportsUnits(t *testing.T) {
	s, mirror := newStore(t, collect(ForReplica)), newStore(t)
	spec := limit.Spec{Limit: 10, Window: second, Burst: 10}
	slot := Slot([]byte("a"))
	now := start
	for _, row := range []struct {
		after int64 // nanoseconds since the previous row
		spec  limit.Spec
		cost  int64
		units int64
	}{
		{0, spec, 4, 4},            // the key is new
		{0, spec, 3, 3},            // 7 units are now used, 3 of them new
		{second / 5, spec, 1, 1},   // both stores have refilled 2 units
		{100 * second, spec, 0, 0}, // a cost of 0 produces no record
		{0, spec, 2, 2},
		{0, limit.Spec{Limit: 6, Window: second, Burst: 6}, 1, 1},   // lower limit; the 2 used units are not new
		{0, limit.Spec{Limit: 11, Window: second, Burst: 11}, 1, 1}, // higher limit; the 3 used units are not new
	} {
		now += row.after
		mustDecide(t, s, "a", row.spec, take(row.cost), now)
		got := int64(0)
		s.Changes.Changed(ForReplica, slot, now, func(_ int64, batch []Record) {
			_, units := mirror.Install(slot, batch, now, 0)
			got += units
		})
		if got != row.units {
			t.Errorf("%+v: %d units", row, got)
		}
	}
}
