package decide_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// newCeiling returns two nodes. Node 1 owns the bucket that the policies share.
func newCeiling(t *testing.T, policies ...string) *memcluster.Cluster {
	t.Helper()
	pair := memcluster.NewPair(t, policy.OnErrorLocal)
	for _, words := range policies {
		setCeiling(pair, words)
	}
	return pair
}

func setCeiling(pair *memcluster.Cluster, words string) {
	pair.Nodes[0].MustSend("RL.POLICY.SET " + words + " PER - SCOPE backend BUCKET " + memcluster.KeyOn(1, "backend"))
}

func TestNobodyGetsAnothersCachedDenial(t *testing.T) {
	pair := newCeiling(t, "p LIMIT 1000 WINDOW 1s FAIR client")
	expectForwarded(t, pair, true, "RL.CHECK noisy COST 250", "[1 1000 500 ")
	expectForwarded(t, pair, true, "RL.CHECK noisy COST 500", "[1 1000 0 ")
	expectForwarded(t, pair, true, "RL.CHECK noisy", "[0 1000 0 141 750 ")
	expectForwarded(t, pair, false, "RL.CHECK noisy", "[0 1000 0 141 750 ")
	expectForwarded(t, pair, false, "RL.CHECK noisy COST 5", "[0 1000 0 145 750 ")
	expectForwarded(t, pair, true, "RL.CHECK quiet", "[1 1000 234 ")
	expectForwarded(t, pair, false, "RL.CHECK noisy", "[0 ")

	// This node repeats no denial from before its own return of units.
	pair.Expect(0, "RL.REFUND any 1000 POLICY p", "[751 ")
	expectForwarded(t, pair, true, "RL.CHECK noisy", "[1 ")
}

// Ada takes 600 of 1,000 units. After each story, the last cost passes only if her margin has followed the bucket.
func TestFairForgetsWithTheBucket(t *testing.T) {
	const (
		month, day = "LIMIT 1000 WINDOW 30d", 24 * 3600 * 1000 * millisecond
		hours      = "LIMIT 1000 WINDOW 23h" // a quota that is in use keeps its window
		others     = "RL.CHECK bob COST 300"
	)
	for name, story := range map[string]struct {
		was, first, policy string
		later              int64
		then               []string
		cost               int
	}{
		"a reset":                  {then: []string{"RL.RESET any POLICY p"}, cost: 1000},
		"a reset, then others":     {then: []string{"RL.RESET any POLICY p", others}, cost: 700},
		"a refund":                 {then: []string{"RL.REFUND any 600 POLICY p"}, cost: 1000},
		"a refund, then others":    {then: []string{"RL.REFUND any 600 POLICY p", others}, cost: 700},
		"a refund of a part":       {then: []string{"RL.REFUND any 500 POLICY p"}, cost: 740},
		"her refund after others":  {then: []string{others, "RL.REFUND ada 600 POLICY p"}, cost: 700},
		"a refill, then others":    {later: 19 * day, then: []string{others}, cost: 700},
		"a settlement":             {first: " ID a", then: []string{others, "RL.CHECK ada COST 0 ID a END"}, cost: 700},
		"a shorter window":         {was: hours, policy: "LIMIT 1000 WINDOW 1s", later: 1000 * millisecond, cost: 1000},
		"a shorter window, others": {was: hours, policy: "LIMIT 1000 WINDOW 1h", later: day / 48, then: []string{others}, cost: 590},
		"a higher limit":           {policy: "LIMIT 100000 WINDOW 30d", then: []string{"RL.CHECK bob COST 50000"}, cost: 45000},
		"a higher burst":           {policy: month + " BURST 10000", then: []string{"RL.CHECK bob COST 5000"}, cost: 3000},
	} {
		t.Run(name, func(t *testing.T) {
			pair := newCeiling(t, "p FAIR client "+cmp.Or(story.was, month))
			pair.Expect(0, "RL.CHECK ada COST 600"+story.first, "[1 ")
			if story.policy != "" {
				setCeiling(pair, "p FAIR client "+story.policy)
			}
			pair.Advance(story.later)
			pair.Nodes[0].MustSend(story.then...)
			pair.Expect(0, fmt.Sprint("RL.CHECK ada COST ", story.cost), "[1 ")
			pair.Expect(0, fmt.Sprint("RL.CHECK ada COST ", story.cost), "[0 ")
		})
	}
}

func TestFairAtMostLeavesAMargin(t *testing.T) {
	for _, options := range []string{"", " PEEK", " ID a"} {
		pair := newCeiling(t, "p FAIR client LIMIT 100 WINDOW 30d")
		pair.Expect(0, "RL.CHECK noisy COST 100 ATMOST"+options, "[61 100 0 ")
		pair.Expect(0, "RL.CHECK quiet COST 39", "[1 ")
	}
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
