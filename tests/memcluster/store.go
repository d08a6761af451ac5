package memcluster

import (
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/internal/node/commandstore"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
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

// Buckets connects a store to a dispatcher, as on a real node. In addition, it panics if a transaction
// uses a policy's bucket in a slot that it has not locked, where a real node could deadlock.
type Buckets struct{ commandstore.Store }

// NewBuckets returns the Buckets of store.
func NewBuckets(store *state.Store) Buckets { return Buckets{commandstore.Store{Store: store}} }

// Hold implements commands.Buckets.
func (b Buckets) Hold(slots []uint16) commands.Held {
	h := b.Store.Hold(slots)
	return held{h, b.Store.Within(h), slots}
}

// Within implements commands.PolicyBuckets.
func (Buckets) Within(h commands.Held) commands.PolicyKeyed { return h.(held) }

type held struct {
	commands.Held
	policies commands.PolicyKeyed
	slots    []uint16
}

func (h held) mustHold(slot uint16) {
	if !slices.Contains(h.slots, slot) {
		panic(fmt.Sprintf("slot %d is not held", slot))
	}
}

// DecideAll implements commands.PolicyKeyed.
func (h held) DecideAll(asks []policy.Ask, req limit.Request, now int64, out []limit.Decision) (bool, error) {
	for _, ask := range asks {
		h.mustHold(ask.Slot)
	}
	return h.policies.DecideAll(asks, req, now, out)
}

// RefundPolicy implements commands.PolicyKeyed.
func (h held) RefundPolicy(slot uint16, key []byte, n, now int64) (refunded, remaining int64, found bool, err error) {
	h.mustHold(slot)
	return h.policies.RefundPolicy(slot, key, n, now)
}

// ResetPolicy implements commands.PolicyKeyed.
func (h held) ResetPolicy(ask policy.Ask, now int64) bool {
	h.mustHold(ask.Slot)
	return h.policies.ResetPolicy(ask, now)
}

// InspectPolicy implements commands.PolicyKeyed.
func (h held) InspectPolicy(slot uint16, key []byte, now int64) (commands.BucketInfo, bool) {
	h.mustHold(slot)
	return h.policies.InspectPolicy(slot, key, now)
}
