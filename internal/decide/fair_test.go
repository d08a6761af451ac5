package decide_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// newCeiling returns two nodes. Node 1 owns the bucket that the policies share.
func newCeiling(t *testing.T, policies ...string) *memcluster.Cluster {
	t.Helper()
	pair, bucket := memcluster.NewPair(t, policy.OnErrorLocal), memcluster.KeyOn(1, "backend")
	for _, words := range policies {
		pair.Nodes[0].MustSend("RL.POLICY.SET " + words + " PER - SCOPE backend BUCKET " + bucket)
	}
	return pair
}

func TestNobodyGetsAnothersCachedDenial(t *testing.T) {
	pair := newCeiling(t, "p LIMIT 1000 WINDOW 1s FAIR client")
	expectForwarded(t, pair, true, "RL.CHECK noisy COST 250", "[1 1000 500 ")
	expectForwarded(t, pair, true, "RL.CHECK noisy COST 500", "[1 1000 0 ")
	expectForwarded(t, pair, true, "RL.CHECK noisy", "[0 1000 0 150 750 ")
	expectForwarded(t, pair, false, "RL.CHECK noisy", "[0 1000 0 150 750 ")
	expectForwarded(t, pair, false, "RL.CHECK noisy COST 5", "[0 1000 0 154 750 ")
	expectForwarded(t, pair, true, "RL.CHECK quiet", "[1 1000 234 ")
	expectForwarded(t, pair, false, "RL.CHECK noisy", "[0 ")

	// This node repeats no denial from before its own return of units.
	pair.Expect(0, "RL.REFUND any 1000 POLICY p", "[751 ")
	expectForwarded(t, pair, true, "RL.CHECK noisy", "[1 ")
}

func TestNobodyGetsAnothersDenialInAnOutage(t *testing.T) {
	const rate = " LIMIT 1000 WINDOW 1h"
	for name, policies := range map[string][]string{
		"fair":           {"p FAIR client" + rate},
		"tiers":          {"free BURST 500" + rate, "pro TIER pro" + rate},
		"tiers and fair": {"free BURST 500 FAIR client" + rate, "pro TIER pro FAIR client" + rate},
	} {
		t.Run(name, func(t *testing.T) {
			pair := newCeiling(t, policies...)
			for strings.HasPrefix(pair.Nodes[0].Send("RL.CHECK noisy COST 10"), "[1 ") {
				pair.Advance(millisecond)
			}
			expectForwarded(t, pair, false, "RL.CHECK noisy COST 10", "[0 ")
			pair.Down[1] = fmt.Errorf("%w: connection refused", decide.ErrNotExecuted)
			if got := pair.Nodes[0].Send("RL.CHECK quiet TIER pro COST 10"); !strings.HasPrefix(got, "[1 ") || !strings.HasSuffix(got, " 2]\n") {
				t.Errorf("the fallback replied %s", got)
			}
			for strings.HasPrefix(pair.Nodes[0].Send("RL.CHECK another COST 10"), "[1 ") {
				pair.Advance(millisecond)
			}
			// The fallback knows tiers, but not who took most.
			if got := pair.Nodes[0].Send("RL.CHECK quiet TIER pro COST 10"); strings.HasPrefix(got, "[1 ") != (len(policies) > 1) {
				t.Errorf("after a flood, the fallback replied %s", got)
			}
		})
	}
}

func TestLowerTiersDenialIsNotCachedForOthers(t *testing.T) {
	pair := newCeiling(t, "free LIMIT 100 WINDOW 1h BURST 50", "pro LIMIT 100 WINDOW 1h TIER pro")
	expectForwarded(t, pair, true, "RL.CHECK a COST 50", "[1 50 0 ")
	expectForwarded(t, pair, true, "RL.CHECK a", "[0 50 0 ")
	expectForwarded(t, pair, false, "RL.CHECK b", "[0 50 0 ")
	expectForwarded(t, pair, true, "RL.CHECK c TIER pro COST 50", "[1 100 0 ")
}

func TestFairDecisionDoesNotAllocate(t *testing.T) {
	if raceDetector {
		t.Skip("sync.Pool drops some values under the race detector")
	}
	for owner := range 2 {
		n := newDirectPair(t).Nodes[0]
		ceiling := " LIMIT 1000000 WINDOW 1d PER - FAIR client SCOPE backend BUCKET " + memcluster.KeyOn(owner, "backend")
		n.MustSend("RL.POLICY.SET free BURST 500000"+ceiling, "RL.POLICY.SET pro TIER pro"+ceiling, "RL.POLICY.DEL everybody")
		free, pro := &policy.Request{Client: []byte("ada")}, &policy.Request{Client: []byte("bob"), Tier: []byte("pro")}
		expect := func(about *policy.Request, cost, allowed int64) {
			if r, err := n.Check(t.Context(), about, limit.Request{Cost: cost}); err != nil || r.Allowed != allowed {
				t.Fatalf("owned by node %d: %+v, %v", owner, r, err)
			}
		}
		allocated := testing.AllocsPerRun(1000, func() {
			expect(free, 1, 1)
			expect(pro, 1, 1)
			if owner == 0 { // another node's denial is allocated for the cache
				expect(free, 499_999, 0)
			}
		})
		if allocated != 0 {
			t.Errorf("owned by node %d: %v allocations", owner, allocated)
		}
	}
}
