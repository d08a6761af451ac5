package limit_test

import (
	"math/rand/v2"
	"runtime"
	"testing"
	"time"
	"unsafe"

	"github.com/rlserver/rlserver/limit"
)

// A bucket with hundreds of request IDs must still match the model. Only such large tables use both
// the hash index and the cached totals per block of 256 charges.
func TestLargeTablesMatchTheModel(t *testing.T) {
	for _, a := range idAlgorithms() {
		c, p := choices(rand.New(rand.NewPCG(1, uint64(a))).IntN), keeper{}
		k, m := newPair(t, mustSpec(t, a, 2000, 10*second, 0))
		longest := 0
		m.uncapped = true
		for step := range 3000 {
			req := limit.Request{ID: uint64(1 + c(1000)), Cost: int64(c(9)), End: c(100) == 0}
			if d, changed := k.decideUnchecked(m.spec, m.now, req); changed {
				if m.apply(req); step%25 == 0 && d.Remaining != m.free() {
					t.Fatalf("%v, step %d: got %+v, want %d remaining", a, step, d, m.free())
				}
			}
			if step%250 == 249 {
				compare(k, m, limit.Request{ID: 2000, Cost: int64(c(2000))})
				compare(k, m, limit.Request{ID: 2000})
				limit.Cancel(m.spec, &k.bucket, m.now, 2000)
				m.cancel(2000)
				m.advance(1700 * ms)
				p.run(c, k, m.now)
			}
			longest = max(longest, len(k.bucket.Reservations.InFlight()))
		}
		if longest <= 512 {
			t.Errorf("%v: at most %d entries, want more than two blocks", a, longest)
		}
	}
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // sync.Pool contents are freed only by a second garbage collection
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestReservationsBytesMatchTheHeap(t *testing.T) {
	if got, want := new(limit.Reservations).Bytes(), int64(unsafe.Sizeof(limit.Reservations{})); got != want {
		t.Errorf("empty Reservations count %d bytes, want %d", got, want)
	}
	spec := mustSpec(t, limit.TokenBucket, limit.MaxUnits, day, 0)
	for _, merge := range []bool{false, true} {
		for _, ids := range []int{1, 2, 5, 30, 600, 10_000} {
			buckets := make([]limit.Bucket, 10_000/ids)
			before, counted := liveHeap(), int64(0)
			for i := range buckets {
				b := &buckets[i]
				for id := range uint64(ids) {
					limit.Decide(spec, spec, b, epoch, limit.Request{ID: id + 1, Cost: 1, End: id%2 == 1})
				}
				if merge {
					later, _ := b.Reservations.Copy(spec, epoch, 0)
					b.Reservations.Merge(spec, later, epoch)
				}
				counted += b.Reservations.Bytes()
			}
			// The allocator rounds sizes up by as much as an eighth.
			if heap := liveHeap() - before; heap > counted*115/100 || heap < counted*6/10 {
				t.Errorf("%d IDs, merge %v: counted %d bytes, but the heap grew by %d", ids, merge, counted, heap)
			}
			runtime.KeepAlive(buckets)
		}
	}
}

// fastestRound measures calls on a bucket with n requests in flight. A round ends 100 of them at a
// lower cost and starts 100 new ones, alternating between two specs. The result is the time of the
// fastest of 10 rounds, so a busy machine does not matter.
func fastestRound(t *testing.T, a limit.Algorithm, n uint64) time.Duration {
	t.Helper()
	spec := limit.Spec{Algorithm: a, Limit: 1e6, Burst: 1e6, Window: day}
	other, k, fastest := spec, &key{tb: t}, time.Hour
	other.Window *= 2
	for id := range n {
		k.decideUnchecked(spec, epoch, limit.Request{ID: id + 1, Cost: 3})
	}
	for round := range uint64(10) {
		start := time.Now()
		for id := 100*round + 1; id <= 100*round+100; id++ {
			k.decideUnchecked(spec, epoch, limit.Request{ID: id, Cost: 2, Peek: true})
			k.decideUnchecked(other, epoch, limit.Request{ID: id, Cost: 1, End: true})
			k.decideUnchecked(spec, epoch, limit.Request{ID: id + n, Cost: 3})
		}
		fastest = min(fastest, time.Since(start))
	}
	r := k.bucket.Reservations
	if r.Len() != int64(n) {
		t.Errorf("%v: %d IDs in flight, want %d", a, r.Len(), n)
	}
	if r.Trim(spec, epoch+day); r.Len() != 0 || r.Bytes() > 500 {
		t.Errorf("%v: Trim left %d IDs and %d bytes", a, r.Len(), r.Bytes())
	}
	return fastest
}

func TestManyIDsStayFast(t *testing.T) {
	for _, a := range idAlgorithms() {
		few, many := fastestRound(t, a, 1000), fastestRound(t, a, 100_000)
		if t.Logf("%v: %v with 1,000 IDs, %v with 100,000", a, few, many); many > 20*few {
			t.Errorf("%v: more than 20 times slower", a)
		}
	}
}

// When very many requests end at once, a bucket keeps the replies of the newest 500,000 for retries,
// and its memory stays bounded.
func TestFloodOfEndedRequests(t *testing.T) {
	spec, b := mustSpec(t, limit.FixedWindow, 10, day, 0), new(limit.Bucket)
	for id := uint64(1); id <= 1_100_000; id++ {
		limit.Decide(spec, spec, b, epoch, limit.Request{ID: id, End: true})
		if id > 500_000 && limit.StateOf(spec, spec, b, epoch, id-499_999) != limit.IDEnded {
			t.Fatalf("ID %d dropped a recent reply", id)
		}
	}
	if n := b.Reservations.Bytes(); n > 28<<20 {
		t.Errorf("%d bytes, want at most 28 MB", n)
	}
}

// Restored IDs may have no room for a request in flight, and none to give way.
func TestMakeRoomWithoutRequestsInFlight(t *testing.T) {
	r := limit.RestoreReservations(nil, []limit.IDEntry[limit.Reply]{{ID: 1, At: epoch}}, epoch)
	if r.MakeRoom(limit.Request{ID: 2}); len(r.Ended()) != 1 {
		t.Errorf("%d ended IDs are left, want 1", len(r.Ended()))
	}
}
