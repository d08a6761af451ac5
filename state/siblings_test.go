package state

import (
	"math/rand/v2"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

func per(units, window int64) limit.Spec {
	return limit.Spec{Limit: units, Window: window, Burst: units}
}

func TestComputedLimitsStillDeny(t *testing.T) {
	const requests, highest = 5000, 100
	r := rand.New(rand.NewPCG(1, 2))
	for name, next := range map[string]func(i int64) limit.Spec{
		"any limit":    func(int64) limit.Spec { return per(1+r.Int64N(highest), day) },
		"any window":   func(int64) limit.Spec { return per(highest, day<<r.IntN(9)) },
		"both":         func(int64) limit.Spec { return per(1+r.Int64N(highest), day<<r.IntN(9)) },
		"five in turn": func(i int64) limit.Spec { return per([]int64{1, 3, 9, 27, 81}[i%5], day) },
		"time left":    func(i int64) limit.Spec { return per(highest, day-i*second) },
	} {
		for _, algorithm := range rateAlgorithms() {
			s, passed := newStore(t), int64(0)
			for i := range int64(requests) {
				spec := next(i)
				spec.Algorithm = algorithm
				passed += mustDecide(t, s, "k", spec, take(1), start+i*1e6).Allowed
			}
			if buckets := len(s.InspectAll([]byte("k"), start)); passed > limit.MaxBuckets*highest || buckets > limit.MaxBuckets {
				t.Errorf("%s, %s: %d requests passed, and the key has %d buckets", name, algorithm, passed, buckets)
			}
		}
	}
}

// The requests of a batch have the same time.
func TestBucketsKeepTheOrderOfTheirCharges(t *testing.T) {
	s, specs := newStore(t), []limit.Spec{per(100, second), per(100, day), per(100, 30*day)}
	for _, spec := range specs {
		mustDecide(t, s, "k", spec, take(1), start)
	}
	for i, got := range s.InspectAll([]byte("k"), start) {
		if want := specs[len(specs)-1-i]; got.Spec != want {
			t.Errorf("bucket %d has %+v, want %+v", i, got.Spec, want)
		}
	}
}

// Two copies of a key have got their buckets in different orders.
func TestCopiesFindBucketsByTheirLimits(t *testing.T) {
	hourly, daily, monthly := per(100, day/24), per(100, day), per(100, 30*day)
	for name, c := range map[string]struct {
		combine                func(g *gapTest, failed slotCopy)
		hourly, daily, monthly int64
	}{
		"merge": {func(g *gapTest, failed slotCopy) { g.merge(failed, failed) }, 10, 22, 70},
		"restore": {func(g *gapTest, failed slotCopy) {
			for _, r := range failed.records {
				if _, err := g.Accounts.Restore(g.slot, r, g.now, RestoreOptions{}); err != nil {
					g.Fatal(err)
				}
			}
		}, 10, 20, 40},
		"add": {func(g *gapTest, failed slotCopy) {
			for _, r := range failed.records {
				if err := g.Accounts.Add(g.slot, &r, g.now); err != nil {
					g.Fatal(err)
				}
			}
		}, 10, 22, 70},
		"reset": {func(g *gapTest, failed slotCopy) { g.Reset([]byte("k"), g.now); g.merge(failed) }, 0, 0, 0},
		"reset on a copy": {func(g *gapTest, failed slotCopy) {
			g.Reset([]byte("k"), g.now)
			marked := g.takeOver(failed)
			g.merge(marked)
		}, 0, 0, 0},
		"flush on a copy": {func(g *gapTest, failed slotCopy) {
			g.Flush()
			marked := g.takeOver(failed)
			g.merge(marked)
		}, 0, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGapTest(t, newStore(t))
			charge := func(spec limit.Spec, units int64) { mustDecide(t, g.Store, "k", spec, take(units), g.now) }
			charge(hourly, 10)
			charge(daily, 20)
			charge(monthly, 30)
			failed := g.takeOver(slotCopy{})
			charge(monthly, 40)
			charge(daily, 2)
			c.combine(g, failed)
			g.expectUsed(hourly, c.hourly)
			g.expectUsed(daily, c.daily)
			g.expectUsed(monthly, c.monthly)
			g.Gaps.Set(g.slot, nil, g.now)
			checkStore(t, g.Store)
		})
	}
}

func TestInheritedUnitsCountOnce(t *testing.T) {
	low, high := per(100, day), per(1000, day)
	g := newGapTest(t, newStore(t))
	mustDecide(t, g.Store, "k", low, take(80), g.now)
	replica := g.copy()
	mustDecide(t, g.Store, "k", high, take(1), g.now)
	failed := g.takeOver(replica)
	mustDecide(t, g.Store, "k", high, take(2), g.now)
	g.merge(failed)
	g.expectUsed(high, 83)

	unpaid := Record{Key: []byte("k"), Spec: per(10_000, day)}
	limit.Count(unpaid.Spec, &unpaid.Bucket, g.now, 4)
	if err := g.Accounts.Add(g.slot, &unpaid, g.now); err != nil {
		t.Fatal(err)
	}
	g.expectUsed(unpaid.Spec, 87)
}

func TestBucketOutlivesTheKeysFirst(t *testing.T) {
	short, month := per(10, second), per(10, 30*day)
	later := start + 2*defaultSweepIdle.Nanoseconds()
	for name, drop := range map[string]func(*Store){
		"sweep": func(s *Store) { s.Sweep(later, Slots) },
		"eviction": func(s *Store) {
			s.SetMaxMemory(s.Stats().MemoryBytes - 1)
			s.Sweep(start, Slots)
			s.SetMaxMemory(0)
		},
	} {
		s, mirror := newStore(t, collect(ForReplica)), newStore(t)
		mustDecide(t, s, "k", short, take(1), start)
		mustDecide(t, s, "k", month, take(9), start)
		if drop(s); s.Len() != 1 || s.Stats().PolicyKeys != 0 {
			t.Fatalf("%s: %+v, want one bucket", name, s.Stats())
		}
		mustDecide(t, s, "k", month, take(1), later)
		mustDecide(t, s, "k", short, take(1), later)
		replicate(s, mirror, ForReplica, later)
		for _, s := range []*Store{s, mirror} {
			if d := mustDecide(t, s, "k", month, take(1), later); d.Allowed != 0 || s.Len() != 1 {
				t.Errorf("%s: the month has %+v, and the store %d keys", name, d, s.Len())
			}
			checkStore(t, s)
		}
	}
}
