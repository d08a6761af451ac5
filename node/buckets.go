package node

import (
	"hash/maphash"
	"math/rand/v2"
	"time"

	"github.com/rlserver/rlserver/cluster"
	"github.com/rlserver/rlserver/internal/base/cpucache"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/state"
)

// newBuckets returns an empty bucket store. collect selects the readers (disk, replica) for which
// it tracks changed buckets. Its hash and its eviction order are seeded randomly, so that a client
// cannot choose keys that all land in one search tree and slow down lookups.
func newBuckets(memory config.Bytes, sweepIdle time.Duration, maxIDs int64, collect state.Collector) (*state.Store, error) {
	seed := maphash.MakeSeed()
	return state.New(state.Config{
		MaxMemory: int64(memory),
		Collect:   collect,
		MaxIDs:    maxIDs,
		SweepIdle: sweepIdle,
		Hash:      func(key []byte) uint64 { return maphash.Bytes(seed, key) },
		Rand:      rand.Uint64,
	})
}

// memberBuckets is the decide.Preloader of a cluster member. It does not preload
// the buckets of keys that other nodes own.
type memberBuckets struct {
	*state.Store
	member *cluster.Node
}

// Expect implements decide.Preloader. It loads the buckets of upcoming commands into the CPU cache,
// but only for keys that this node owns. Checking the owner also brings each slot's ownership
// record into that cache before the command needs it.
func (b memberBuckets) Expect(keys [][]byte) {
	var slots [cpucache.Batch]uint16
	keys = keys[:min(len(keys), len(slots))]
	for i, key := range keys { // apart from the next loop, so that the cache misses of that one overlap
		slots[i] = state.Slot(key)
	}
	var own [cpucache.Batch][]byte
	n := 0
	for i, key := range keys {
		if _, serves := b.member.Serve(slots[i]); serves {
			own[n] = key
			n++
		}
	}
	b.Store.Expect(own[:n])
}
