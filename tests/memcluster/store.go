package memcluster

import (
	"hash/maphash"
	"math/rand/v2"
	"testing"

	"github.com/rlserver/rlserver/state"
)

// NewStore returns an empty store of 64 MiB.
func NewStore(tb testing.TB) *state.Store {
	tb.Helper()
	seed := maphash.MakeSeed()
	store, err := state.New(state.Config{
		MaxMemory: 64 << 20,
		Hash:      func(key []byte) uint64 { return maphash.Bytes(seed, key) },
		Rand:      rand.Uint64,
	})
	if err != nil {
		tb.Fatal(err)
	}
	return store
}

// empty deletes all buckets of store. Store.Flush would keep those of policies.
func empty(store *state.Store, now int64) {
	if s := store.Stats(); s.Keys+s.PolicyKeys == 0 {
		return
	}
	for slot := range uint16(state.Slots) {
		if store.BytesInSlot(slot) > 0 {
			store.Install(slot, []state.Record{{Gone: true, All: true}}, now, 0)
		}
	}
}
