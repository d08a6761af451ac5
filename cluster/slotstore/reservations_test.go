package slotstore

import (
	"hash/maphash"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

func (s *testStore) decide(t *testing.T, key string, a limit.Algorithm, req limit.Request) limit.Decision {
	t.Helper()
	d, err := s.buckets.Decide([]byte(key), limit.Spec{Algorithm: a, Limit: 1e5, Window: 1000e9, Burst: 1e5}, req, s.now())
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// A bucket with too many request IDs for one section of the snapshot format arrives intact through
// replication, recovery and a handover. Of the IDs of ended requests, each replication update has
// only the new ones, so the replica must keep the earlier ones.
func TestLargeBucketsAreTransferred(t *testing.T) {
	const rounds, perRound = 3, 3000
	for _, a := range []limit.Algorithm{limit.TokenBucket, limit.SlidingLog, limit.SlidingWindow, limit.FixedWindow, limit.Concurrency} {
		f := newReplicaPair(t)
		key := f.keys[0]
		for id := uint64(1); id <= rounds*perRound; id++ {
			f.now, f.there = f.now+1000, f.there+1000
			f.owner.decide(t, key, a, limit.Request{ID: id, Cost: 3, End: id%2 == 0})
			if id%perRound != 0 {
				continue
			}
			if f.replicate(t); !f.known[f.slots[0].Slot] {
				t.Fatalf("%s: the replica refused the bucket with %d IDs", a, id)
			}
		}
		restarted, next := newTestStore(t, 1<<30, &f.now), newTestStore(t, 1<<30, &f.there)
		data, _, err := f.replica.Newer(restarted.Known(f.slots))
		if err == nil {
			_, err = restarted.Take(data)
		}
		if err == nil {
			data, err = f.owner.Copy(f.slots)
		}
		if err == nil {
			err = next.Receive(data, 1, f.slots)
		}
		if err != nil {
			t.Fatalf("%s: %v", a, err)
		}
		for id := uint64(1); id <= rounds*perRound; id += 97 {
			req := limit.Request{ID: id, Cost: 1, End: true}
			want := f.owner.decide(t, key, a, req)
			for name, s := range map[string]*testStore{"replica": f.replica, "restarted owner": restarted, "next owner": next} {
				if got := s.decide(t, key, a, req); got != want {
					t.Fatalf("%s, ID %d on the %s: got %+v, want %+v", a, id, name, got, want)
				}
			}
		}
	}
}

// The checksum that verifies a slot's handover must notice a missing lease. Other IDs may give way to the received buckets.
func TestChecksumCoversOnlyLeases(t *testing.T) {
	const now = 1e18
	seed := maphash.MakeSeed()
	for algorithm, differs := range map[limit.Algorithm]bool{limit.Concurrency: true, limit.FixedWindow: false} {
		var sums [2]uint64
		for i := range sums {
			r := state.Record{Spec: limit.Spec{Algorithm: algorithm, Limit: 9, Window: 1e9, Burst: 9}}
			limit.Decide(r.Spec, r.Spec, &r.Bucket, now, limit.Request{Cost: 1, ID: uint64(i + 1)})
			c := checksum{seed: seed, now: now}
			c.add(0, []state.Record{r})
			sums[i] = c.sum
		}
		if (sums[0] != sums[1]) != differs {
			t.Errorf("%v: the checksums of two IDs are %x", algorithm, sums)
		}
	}
}

func TestOldReleaseGetsOnlyRecentIDs(t *testing.T) {
	const start, requests, second = 1e18, 4000, 1e9
	for window, want := range map[int64][2]int{3600 * second: {299, 5}, limit.MaxWindow: {1000 + 299, 32 + 4}} {
		records := []state.Record{{Spec: limit.Spec{Limit: 1e6, Window: window, Burst: 1e6}}}
		r := &records[0]
		for i := range int64(requests) {
			limit.Decide(r.Spec, r.Spec, &r.Bucket, start+i*second, limit.Request{Cost: 1, ID: uint64(i + 1), Once: i%2 == 1})
		}
		dropOldIDs(records, start+requests*second)
		if ids := r.Bucket.Reservations; [2]int{len(ids.InFlight()), len(ids.Ended())} != want {
			t.Errorf("a window of %d ns keeps %d IDs in flight, and %d ended ones", window, len(ids.InFlight()), len(ids.Ended()))
		}
	}
}
