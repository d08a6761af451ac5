package decide_test

import (
	"testing"
	"testing/synctest"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// newUnsyncedPair returns two nodes with separate policies, to simulate replication lag.
func newUnsyncedPair(t *testing.T) *memcluster.Cluster {
	t.Helper()
	return memcluster.NewPair(t, policy.OnErrorClosed, func(_ int, cfg *memcluster.Config) { cfg.Policies = &memcluster.Policies{} })
}

// setOnBoth runs policy commands on both nodes.
func setOnBoth(t *testing.T, pair *memcluster.Cluster, lines ...string) {
	t.Helper()
	for _, w := range pair.Nodes {
		w.MustSend(lines...)
	}
}

// If the owner has a newer version of a policy than the forwarding node, the newer version decides
// and appears in the reply.
func TestOwnersNewerPolicyDecides(t *testing.T) {
	pair := newUnsyncedPair(t)
	client := memcluster.KeyOn(1, "client")
	check := "RL.CHECK " + client
	setOnBoth(t, pair, "RL.POLICY.SET p LIMIT 10 WINDOW 1h")
	pair.Expect(0, check, `[1 10 9 0 360000 "p" 1 10 3600000 0]`)

	tighter := "RL.POLICY.SET p LIMIT 4 WINDOW 2h ALGO fixed-window"
	pair.Nodes[1].MustSend(tighter)
	pair.Expect(0, check+" PEEK", `[1 4 2 0 `)
	pair.Expect(0, check+" COST 3", `[1 4 0 0 `)
	pair.Expect(1, check, `[0 4 0 7200000 7200000 "p" 2 4 7200000 0]`)
	// The denial is for a policy version that node 0 lacks, so node 0 cannot use its cache.
	expectForwarded(t, pair, true, check, `[0 4 0 7200000 7200000 "p" 2 4 7200000 0]`)
	expectForwarded(t, pair, true, check, `[0 4 0 7200000 7200000 "p" 2 4 7200000 0]`)
	// Once node 0 has the new policy version too, it denies the request from its cache.
	pair.Nodes[0].MustSend(tighter)
	expectForwarded(t, pair, false, check, `[0 4 0 7200000 7200000 "p" 2 4 7200000 1]`)

	// If the bucket's owner has the older policy version, it applies the limit that the forwarding
	// node sends with the request.
	pair.Nodes[0].MustSend("RL.POLICY.SET p LIMIT 20 WINDOW 1h")
	pair.Expect(0, check, `[1 20 15 0 900000 "p" 3 20 3600000 0]`)
}

// An owner that lags starts a quota's bucket in the windows that it knows.
func TestOwnersWindowsStartAQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the search for counts has a timeout
		var policies [2]memcluster.Policies
		pair := memcluster.NewPair(t, policy.OnErrorClosed, func(i int, cfg *memcluster.Config) { cfg.Policies = &policies[i] })
		client := memcluster.KeyOn(1, "client")
		setOnBoth(t, pair, "RL.POLICY.SET p LIMIT 10 WINDOW 24h")
		pair.Nodes[0].MustSend("RL.POLICY.SET p LIMIT 10 WINDOW 1s FORCE")
		pair.Expect(0, "RL.CHECK "+client+" COST 5", `[1 10 5 0 43200000 `)
	})
}

// The owner ignores its newer version of a policy if that version has other conditions, has another
// PER, or is in shadow mode.
func TestNewerPolicyWithOtherConditions(t *testing.T) {
	for _, change := range []string{"TIER free", "MODE shadow", "PER tier"} {
		pair := newUnsyncedPair(t)
		client := memcluster.KeyOn(1, "client")
		setOnBoth(t, pair, "RL.POLICY.SET p LIMIT 10 WINDOW 1h")
		pair.Nodes[1].MustSend("RL.POLICY.SET p LIMIT 1 WINDOW 24h " + change)
		for _, want := range []string{`[1 10 9 0 360000 "p" 1 10 3600000 0]`, `[1 10 8 `} {
			pair.Expect(0, "RL.CHECK "+client, want)
		}
	}
}

// In a check with two owners, each owner applies the newest policy version that it knows.
func TestNewerPolicyWithTwoOwners(t *testing.T) {
	pair := newUnsyncedPair(t)
	setOnBoth(t, pair, "RL.POLICY.SET mine LIMIT 9 WINDOW 1h SCOPE mine", "RL.POLICY.SET all LIMIT 9 WINDOW 1h SCOPE all PER team")
	check := "RL.CHECK " + memcluster.KeyOn(0, "client") + " ATTR team " + memcluster.KeyOn(1, "team")
	pair.Expect(0, check, `[1 9 8 0 400000 "all" 2 `)
	pair.Nodes[1].MustSend("RL.POLICY.SET all LIMIT 2 WINDOW 1h SCOPE all PER team")
	pair.Expect(0, check, `[1 2 0 0 3600000 "all" 3 2 3600000 0]`)
	pair.Expect(0, check, `[0 2 0 1800000 3600000 "all" 3 2 3600000 0]`)
	// The client's bucket shows 6 of 9 units: two allowed checks and this peek count, but the denied
	// check does not.
	pair.Expect(0, "RL.CHECK "+memcluster.KeyOn(0, "client")+" PEEK", `[1 9 6 `)
	if lost := lostGiveBacks(pair); lost > 0 {
		t.Errorf("%d give-backs were lost", lost)
	}
}

// RL.REFUND, RL.INSPECT and RL.RESET work with a policy that only the forwarding node knows yet.
func TestPolicyNewToTheOwner(t *testing.T) {
	pair := newUnsyncedPair(t)
	client := memcluster.KeyOn(1, "client")
	pair.Nodes[0].MustSend("RL.POLICY.SET p LIMIT 10 WINDOW 1h")
	pair.Expect(0, "RL.CHECK "+client+" COST 5", `[1 10 5 `)
	pair.Expect(0, "RL.REFUND "+client+" 2 POLICY p", "[2 7]")
	pair.Expect(0, "RL.INSPECT "+client+" POLICY p", `["policy" "p" "version" 1 "key" "`+client+`"`)
	pair.Expect(0, "RL.RESET "+client+" POLICY p", "1")
	pair.Expect(0, "RL.INSPECT "+client+" POLICY p", "(nil)")
	pair.Expect(1, "RL.RESET "+client+" POLICY p", "(error) ERR no policy is named")
}
