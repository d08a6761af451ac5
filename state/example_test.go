package state_test

import (
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

// This is the life of a bucket that the package comment describes.
func Example() {
	seed := maphash.MakeSeed()
	config := state.Config{
		Collect: state.ForDisk | state.ForReplica,
		Hash:    func(key []byte) uint64 { return maphash.Bytes(seed, key) },
		Rand:    rand.Uint64,
	}
	owner, _ := state.New(config)
	replica, _ := state.New(config)
	second := func(n int) int64 { return time.Date(2027, time.January, 10, 12, 0, n, 0, time.UTC).UnixNano() }

	key := []byte("user:42")
	slot := state.Slot(key)
	spec := limit.Spec{Limit: 10, Burst: 10, Window: int64(time.Minute)}
	fmt.Println("slot", slot)

	d, _ := owner.Decide(key, spec, limit.Request{Cost: 4}, second(0))
	fmt.Printf("second 0: allowed %d, %d units remain, full in %d ms\n", d.Allowed, d.Remaining, d.ResetMS)
	fmt.Println(owner.Stats().MemoryBytes, "bytes")

	d, _ = owner.Decide(key, spec, limit.Request{Cost: 8}, second(3))
	fmt.Printf("second 3: allowed %d, retry in %d ms\n", d.Allowed, d.WaitMS)

	replicate := func(now int64) (sent int) {
		owner.Changes.Changed(state.ForReplica, slot, now, func(_ int64, records []state.Record) {
			replica.Install(slot, records, now, state.ForReplica)
			sent += len(records)
		})
		return sent
	}
	fmt.Println("records:", replicate(second(3)), "and then", replicate(second(3)))
	copied, _ := replica.Inspect(key, second(3))
	fmt.Println("the replica has", copied.Remaining, "units")

	for _, n := range []int{30, 61} {
		swept := owner.Sweep(second(n), state.Slots)
		fmt.Printf("second %d: %d deleted, %d bytes\n", n, swept.Deleted, owner.Stats().MemoryBytes)
	}
	fmt.Println("records:", replicate(second(61)))

	// Output:
	// slot 15880
	// second 0: allowed 1, 6 units remain, full in 24000 ms
	// 200 bytes
	// second 3: allowed 0, retry in 9000 ms
	// records: 1 and then 0
	// the replica has 6 units
	// second 30: 0 deleted, 200 bytes
	// second 61: 1 deleted, 0 bytes
	// records: 0
}
