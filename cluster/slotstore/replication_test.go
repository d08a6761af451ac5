package slotstore

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/rlserver/rlserver/cluster"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/state"
)

// Replication messages and their replies are lost, and the replica falls behind as after a restart.
// Replicating twice without losses brings it up to date.
func TestReplicaCatchesUp(t *testing.T) {
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 1))
		f := newReplicaPair(t)
		for range 60 {
			for range rng.IntN(8) {
				f.charge(t, f.keys[rng.IntN(len(f.keys))], rng.Int64N(5)+1)
			}
			switch rng.IntN(12) {
			case 0:
				f.owner.buckets.Reset([]byte(f.keys[rng.IntN(len(f.keys))]), f.now)
			case 1:
				slot := f.slots[rng.IntN(len(f.slots))].Slot
				// Decrement the replica's sequence number, as if its disk had lost the last update.
				f.replica.sequences[slot].Add(^uint64(0))
			}
			f.lose = func() bool { return rng.IntN(10) == 0 }
			f.replicate(t)
		}
		f.lose = func() bool { return false }
		for _, key := range f.keys {
			f.charge(t, key, 1) // the replica notices a missed update only when the next one arrives
		}
		f.replicate(t)
		f.replicate(t)
		f.expectEqual(t)
		if f.replica.buckets.Len() != 0 || f.owner.buckets.Len() != 40 {
			t.Errorf("the replica shows %d keys, the owner %d", f.replica.buckets.Len(), f.owner.buckets.Len())
		}
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

// Evicted buckets of a replica return soon after memory is raised, even for idle keys.
func TestEvictedReplicaResyncs(t *testing.T) {
	f := newReplicaPair(t)
	for _, key := range f.keys {
		f.charge(t, key, 10)
	}
	f.replicate(t)
	f.replica.buckets.SetMaxMemory(1000)
	f.replica.buckets.Sweep(f.there, state.Slots)
	f.charge(t, f.keys[0], 1)
	f.replicate(t)
	if missing := len(f.keys) - int(f.replica.buckets.Stats().Copies); missing < 20 {
		t.Errorf("only %d slots need a resync after evictions", missing)
	}
	f.replica.buckets.SetMaxMemory(1 << 30)
	f.charge(t, f.keys[0], 1)
	f.replicate(t)
	f.replicate(t)
	f.expectEqual(t)
}

// A replica that takes over the slot of a failed owner keeps the buckets, but removes all units
// from those of policies with ONLOSS empty. It ignores further data from the old owner.
func TestReplicaTakesOverBuckets(t *testing.T) {
	f := newReplicaPair(t)
	slot, strict := f.slots[0].Slot, limit.Spec{Limit: 10, Window: 60e9, Burst: 10}
	f.charge(t, f.keys[0], 300)
	ask := []state.Ask{{Slot: slot, Key: []byte("p"), Spec: strict, Strict: true}}
	if _, err := f.owner.buckets.DecideAll(ask, limit.Request{Cost: 1}, f.now, make([]limit.Decision, 1)); err != nil {
		t.Fatal(err)
	}
	f.replicate(t)
	if lost := f.replica.Prepare(slot, raftfsm.Slot{Version: 9, Counts: 1, Crashed: 9}); lost != cluster.LostLast {
		t.Errorf("lost: %d", lost)
	}
	if info, _ := f.replica.buckets.Inspect([]byte(f.keys[0]), f.there); info.Remaining != 1e6-300 {
		t.Errorf("%d remain", info.Remaining)
	}
	if info, _ := f.replica.buckets.InspectPolicy(slot, []byte("p"), f.there); info.Remaining != 0 {
		t.Errorf("%d of a strict bucket remain", info.Remaining)
	}
	f.charge(t, f.keys[0], 1000)
	f.replicate(t)
	if info, _ := f.replica.buckets.Inspect([]byte(f.keys[0]), f.there); info.Remaining != 1e6-300 || f.known[slot] {
		t.Error("the new owner accepts changes from the old owner")
	}
	if lost := f.replica.Prepare(f.slots[1].Slot, raftfsm.Slot{Version: 9, Counts: raftfsm.Lost}); lost != cluster.LostAll {
		t.Errorf("lost: %d", lost)
	}
}

// After a node receives a slot in a handover, it ignores the sender's replication data for that slot
// until the sender restarts.
func TestReplicationAfterHandover(t *testing.T) {
	f := newReplicaPair(t)
	f.charge(t, f.keys[0], 10)
	f.replicate(t)
	counts, err := f.owner.Copy(f.slots)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.replica.Receive(counts, f.epoch, f.slots); err != nil {
		t.Fatal(err)
	}
	for _, epoch := range []uint64{1, 2} {
		f.epoch = epoch
		f.charge(t, f.keys[0], 10)
		f.replicate(t) // makes the next call send all buckets of the slot again (a resync)
		f.replicate(t)
		if follows := f.known[f.slots[0].Slot]; follows != (epoch == 2) {
			t.Errorf("epoch %d: the replica follows: %t", epoch, follows)
		}
	}
	f.expectEqual(t)
}

// Any bytes from another node are applied or refused without a panic.
func FuzzFollow(f *testing.F) {
	f.Add([]byte("RLSNAP\x01"))
	f.Fuzz(func(t *testing.T, chunk []byte) {
		now := int64(1e18)
		s := newTestStore(t, 1<<20, &now)
		_, _, _ = s.Follow(chunk, 1, func(uint16, uint64) bool { return true })
		_, _ = s.Take(chunk)
		_, _, _ = s.Newer(chunk)
	})
}

// BenchmarkFollow measures sending and applying one dirty bucket per slot.
func BenchmarkFollow(b *testing.B) {
	now := int64(1e18)
	owner, replica := newTestStore(b, 1<<30, &now), newTestStore(b, 1<<30, &now)
	spec := limit.Spec{Limit: 1e6, Window: 86400e9, Burst: 1e6}
	keys := map[uint16][]byte{}
	for i := 0; len(keys) < 4096; i++ {
		key := fmt.Appendf(nil, "user:%011d", i)
		keys[state.Slot(key)] = key
	}
	var all []raftfsm.SlotVersion
	for slot := range keys {
		owner.Prepare(slot, raftfsm.Slot{Version: 7})
		all = append(all, raftfsm.SlotVersion{Slot: slot, Version: 7})
	}
	var chunks [][]byte
	gather := func(resync bool) {
		chunks = chunks[:0]
		if _, err := owner.Gather(all, resync, func(chunk []byte) error {
			chunks = append(chunks, append([]byte(nil), chunk...))
			return nil
		}); err != nil {
			b.Fatal(err)
		}
	}
	follow := func() {
		for _, chunk := range chunks {
			missing, _, err := replica.Follow(chunk, 1, func(uint16, uint64) bool { return true })
			if err != nil || len(missing) > 0 {
				b.Fatal(err, missing)
			}
		}
	}
	gather(true)
	follow()
	for _, side := range []string{"owner", "replica"} {
		b.Run(side, func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				for _, key := range keys {
					if _, err := owner.buckets.Decide(key, spec, limit.Request{Cost: 1}, now); err != nil {
						b.Fatal(err)
					}
				}
				if side == "owner" {
					b.StartTimer()
					gather(false)
					b.StopTimer()
					follow()
				} else {
					gather(false)
					b.StartTimer()
					follow()
				}
				b.StartTimer()
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(all)), "ns/bucket")
		})
	}
}
