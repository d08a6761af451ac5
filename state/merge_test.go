package state

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state/account"
)

// gapTest plays all owners of the slot of one key, one after the other, on one store.
type gapTest struct {
	rapid.TB
	*Store

	slot     uint16
	now      int64
	versions []uint64
}

type slotCopy struct {
	version uint64
	records []Record
}

func newGapTest(tb rapid.TB, s *Store) *gapTest {
	g := &gapTest{TB: tb, Store: s, slot: Slot([]byte("k")), now: start}
	s.Install(g.slot, []Record{{Gone: true, All: true}}, start, 0)
	s.Gaps.Set(g.slot, nil, start)
	return g
}

func (g *gapTest) copy() slotCopy {
	c := slotCopy{version: uint64(len(g.versions))}
	g.Records(g.slot, g.now, func(_ int64, records []Record) {
		for _, r := range records {
			r.Key = bytes.Clone(r.Key)
			c.records = append(c.records, *r.clone(g.now))
		}
	})
	return c
}

// takeOver goes on from a copy, and returns that of the failed owner.
func (g *gapTest) takeOver(from slotCopy) slotCopy {
	failed := g.copy()
	g.Install(g.slot, []Record{{Gone: true, All: true}}, g.now, 0)
	for _, r := range from.records {
		r = *r.clone(g.now)
		g.Install(g.slot, []Record{r}, g.now, 0)
	}
	g.versions = append(g.versions, failed.version+1)
	g.Gaps.Set(g.slot, g.versions, g.now)
	return failed
}

func (g *gapTest) merge(copies ...slotCopy) {
	for _, c := range copies {
		for _, r := range c.records {
			if err := g.Accounts.Merge(g.slot, c.version, &r, g.now); err != nil {
				g.Fatalf("%q: %v", r.Key, err)
			}
		}
	}
}

func (g *gapTest) used(spec limit.Spec) int64 {
	return spec.Burst - mustDecide(g, g.Store, "k", spec, take(0), g.now).Remaining
}

func (g *gapTest) expectUsed(spec limit.Spec, want int64) {
	g.Helper()
	if got := g.used(spec); got != want {
		g.Fatalf("%d units are used, want %d", got, want)
	}
}

// Whichever copies are promoted, and whenever and however often they return, every unit counts once.
func TestMergeCountsEachUnitOnce(t *testing.T) {
	s := newStore(t)
	for _, a := range rateAlgorithms() {
		t.Run(a.String(), rapid.MakeCheck(func(t *rapid.T) {
			spec := limit.Spec{Algorithm: a, Limit: 10_000, Burst: 10_000, Window: 366 * day}
			g, copies, charged := newGapTest(t, s), []slotCopy{{}}, int64(0)
			anyCopy := func() slotCopy { return copies[rapid.IntRange(0, len(copies)-1).Draw(t, "copy")] }
			for range 40 {
				switch g.now += second; rapid.IntRange(0, 5).Draw(t, "event") {
				case 0, 1:
					charged += 3 * mustDecide(t, s, "k", spec, take(3), g.now).Allowed
				case 2:
					r := Record{Key: []byte("k"), Spec: spec}
					limit.Decide(spec, spec, &r.Bucket, g.now, take(5))
					if charged += 5; s.Accounts.Add(g.slot, &r, g.now) != nil {
						t.Fatal("no room")
					}
				case 3:
					copies = append(copies, g.copy())
				case 4:
					copies = append(copies, g.takeOver(anyCopy()))
				case 5:
					g.merge(anyCopy())
				}
				if used := g.used(spec); used > charged {
					t.Fatalf("%d units are used, and %d were charged", used, charged)
				}
			}
			g.merge(rapid.Permutation(copies).Draw(t, "order")...)
			g.expectUsed(spec, charged)
		}))
	}
	s.Gaps.Set(Slot([]byte("k")), nil, start)
	checkStore(t, s)
}

// The reset is lost in a second takeover, and returns before or after the units that it erased.
func TestResetWinsInAnyOrder(t *testing.T) {
	s := newStore(t)
	for _, reset := range []func(){func() { s.Reset([]byte("k"), start) }, func() { s.Flush() }} {
		for first := range 2 {
			g := newGapTest(t, s)
			mustDecide(t, s, "k", perYear, take(100), start)
			copies := []slotCopy{g.takeOver(slotCopy{})}
			reset()
			mustDecide(t, s, "k", perYear, take(20), start)
			copies = append(copies, g.takeOver(slotCopy{}))
			mustDecide(t, s, "k", perYear, take(3), start)
			g.merge(copies[first], copies[1-first], copies[first])
			g.expectUsed(perYear, 23)

			s.RecordsAt(g.slot, 0, start, func(_ int64, records []Record) {
				if len(records) != 1 || records[0].Bases != nil {
					t.Errorf("a backup gets %+v", records)
				}
			})
			if s.Gaps.Set(g.slot, nil, start); s.Stats().PolicyKeys != 0 {
				t.Error("the mark outlives the gaps")
			}
			checkStore(t, s)
		}
	}
}

// The bucket is full after the refund, and must still survive a sweep, a compaction and a transfer.
func TestRefundDuringGapStays(t *testing.T) {
	g := newGapTest(t, newStore(t))
	mustDecide(t, g.Store, "k", perYear, take(10), start)
	old := g.takeOver(g.copy())
	for i := range 500 {
		mustDecide(t, g.Store, fmt.Sprint("{k}", i), perMinute, take(1), start)
	}
	if _, _, _, err := g.Refund([]byte("k"), 10, start); err != nil {
		t.Fatal(err)
	}
	g.now += 100 * second
	g.Sweep(g.now, Slots)
	g.takeOver(g.copy())
	g.merge(old)
	g.expectUsed(perYear, 0)
}

func TestMergeSkipsRefilledUnits(t *testing.T) {
	g := newGapTest(t, newStore(t))
	mustDecide(t, g.Store, "k", perMinute, take(80), start)
	old := g.takeOver(slotCopy{})
	g.now += 30 * second
	mustDecide(t, g.Store, "k", perMinute, take(5), g.now)
	g.merge(old)
	g.expectUsed(perMinute, 80-50+5)

	g.now += 100 * second
	if mustDecide(t, g.Store, "{k}new", perMinute, take(5), g.now); len(g.slots[g.slot].gaps.bases) != 1 {
		t.Error("a bucket got a base, although all units from before the gap have refilled")
	}
}

func TestMergeKeepsLongLogsAndIDs(t *testing.T) {
	spec := limit.Spec{Algorithm: limit.SlidingLog, Limit: 5000, Burst: 5000, Window: day}
	g := newGapTest(t, newStore(t))
	for ; g.now < start+1000; g.now++ {
		mustDecide(t, g.Store, "k", spec, take(1), g.now)
	}
	mustDecide(t, g.Store, "k", spec, limit.Request{Cost: 50, ID: 1}, g.now)
	old := g.takeOver(slotCopy{})
	g.merge(old)
	mustDecide(t, g.Store, "k", spec, limit.Request{Cost: 20, ID: 1, End: true}, g.now)
	g.merge(old)
	g.expectUsed(spec, 1020)
	if size := g.copy().records[0].Bases[0].Bucket.Log.Bytes(); size > 17*account.MaxBaseLog {
		t.Errorf("the base has %d bytes", size)
	}
}

func TestMergeLeavesStrictBucketsEmpty(t *testing.T) {
	g := newGapTest(t, newStore(t))
	ask := Ask{Slot: g.slot, Key: []byte("strict"), Spec: perMinute, Strict: true}
	if _, err := g.DecideAll([]Ask{ask}, take(10), start, make([]limit.Decision, 1)); err != nil {
		t.Fatal(err)
	}
	old := g.takeOver(slotCopy{})
	g.Lose(g.slot, start)
	g.merge(old)
	if d := g.PeekCopy(&ask, true, take(1), start); d.Allowed != 0 || d.ResetMS != 60_000 {
		t.Errorf("%+v", d)
	}
}

func TestAddWithoutRoom(t *testing.T) {
	s := newStore(t, maxMemory(4000))
	for i := range 200 {
		r := Record{Key: fmt.Append(nil, i), Spec: perYear, Bucket: limit.Spent(perYear, start)}
		if err := s.Accounts.Add(Slot(r.Key), &r, start); err != nil {
			t.Fatal(err)
		}
	}
	r := Record{Key: make([]byte, 5000), Spec: perYear, Bucket: limit.Spent(perYear, start)}
	if err := s.Accounts.Add(Slot(r.Key), &r, start); !errors.Is(err, ErrNoRoom) || s.Stats().MemoryBytes > 4000 {
		t.Errorf("%v, with %+v", err, s.Stats())
	}
	checkStore(t, s)
}

// clone returns r with copies of its log and its request IDs, so that it stays valid after a Visit.
func (r *Record) clone(now int64) *Record {
	own := *r
	own.Bucket = account.CloneBucket(r.Spec, r.Bucket, now)
	return &own
}
