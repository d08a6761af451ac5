package decide

import (
	"testing"

	"github.com/rlserver/rlserver/limit"
)

// TestShareOf checks the limits that nodes enforce locally while a key's owner is unavailable:
// these shares add up to the whole limit, and none is empty.
func TestShareOf(t *testing.T) {
	spec := limit.Spec{Limit: 100, Window: 1e9, Burst: 50}
	if got := shareOf(spec, 3); got != (limit.Spec{Limit: 100, Window: 3e9, Burst: 16}) {
		t.Errorf("%+v", got)
	}
	if got := shareOf(limit.Spec{Limit: 1, Window: 1e9, Burst: 1, Algorithm: limit.LeakyBucket}, 5); got.Burst != 1 || got.Algorithm != limit.LeakyBucket {
		t.Errorf("%+v", got)
	}
	if got := shareOf(limit.Spec{Limit: 10, Window: limit.MaxWindow, Burst: 10, Algorithm: limit.SlidingLog}, 3); got.Window != 3*limit.MaxWindow || got.Algorithm != limit.TokenBucket {
		t.Errorf("%+v", got)
	}
}
