package commandstore

import (
	"testing"
	"time"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

// The adapter adds no allocation to RL.CHECK.
func TestPolicyBucketsDoNotAllocate(t *testing.T) {
	store, err := state.New(state.Config{
		MaxMemory: 1 << 20,
		Hash:      func(key []byte) uint64 { return uint64(key[0]) },
		Rand:      func() uint64 { return 1 },
	})
	if err != nil {
		t.Fatal(err)
	}
	buckets := Store{store}
	spec := limit.Spec{Limit: 1e6, Window: int64(time.Hour), Burst: 1e6}
	asks := []policy.Ask{{Slot: 1, Key: []byte("a"), Spec: spec}, {Slot: 2, Key: []byte("b"), Spec: spec}}
	out := make([]limit.Decision, len(asks))
	expectNone := func(name string, keyed commands.PolicyKeyed) {
		for n := 1; n <= len(asks); n++ {
			if got := testing.AllocsPerRun(100, func() {
				if ok, err := keyed.DecideAll(asks[:n], limit.Request{Cost: 1}, int64(time.Hour), out[:n]); !ok || err != nil {
					t.Fatal(ok, err)
				}
			}); got > 0 {
				t.Errorf("%s, %d buckets: %.0f allocations", name, n, got)
			}
		}
	}
	expectNone("the store", buckets)
	slots := buckets.Hold([]uint16{1, 2})
	defer slots.Release()
	expectNone("a transaction", buckets.Within(slots))
}
