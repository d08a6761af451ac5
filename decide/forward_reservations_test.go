package decide_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// A cached denial never answers a request with an ID, and a request with END deletes the denial.
func TestIDsBypassTheDenialCache(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorLocal)
	key := memcluster.KeyOn(1, "k")
	pair.Nodes[0].MustSend("RL.POLICY.SET p LIMIT 10 WINDOW 10s")
	for _, call := range []string{"RL.ALLOW " + key + " 10 10s", "RL.CHECK " + key} {
		pair.Expect(0, call+" COST 10 ID a", "[1 10 0 0 10000")
		pair.Expect(0, call, "[0 10 0 1000 ")
		pair.Expect(0, call+" COST 10 ID a", "[1 10 0 0 10000")
		pair.Expect(0, call, "[0 10 0 1000 ")
		pair.Expect(0, call+" COST 4 ID a END", "[1 10 6 0 4000")
		pair.Expect(0, call, "[1 10 5 0 5000")
	}
}

// If the key's owner is unavailable, ending a reservation (END) is an error in every fallback mode,
// so that the client repeats the call.
func TestEndHasNoFallback(t *testing.T) {
	key := memcluster.KeyOn(1, "k")
	for _, mode := range []policy.OnError{policy.OnErrorOpen, policy.OnErrorClosed, policy.OnErrorLocal, policy.OnErrorError} {
		pair := memcluster.NewPair(t, mode)
		pair.Nodes[0].MustSend("RL.POLICY.SET p LIMIT 10 WINDOW 10s")
		for _, call := range []string{"RL.ALLOW " + key + " 10 10s", "RL.CHECK " + key} {
			pair.Expect(0, call+" COST 8 ID a", "[1 10 2 ")
			for _, pair.Down[1] = range []error{decide.ErrNotExecuted, errors.New("no answer")} {
				pair.Expect(0, call+" COST 3 ID a END", "(error) ERR outcome unknown")
			}
			pair.Down[1] = nil
			pair.Expect(0, call+" COST 3 ID a END", "[1 10 7 ")
		}
	}
}

// While a key's owner is unavailable, the fallback mode "local" enforces this node's share of a
// concurrency limit. END frees the request's units in that share, although it returns an error.
func TestConcurrencyFallback(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorLocal)
	pair.Down[1] = decide.ErrNotExecuted
	call := "RL.ALLOW " + memcluster.KeyOn(1, "k") + " 2 1m ALGO concurrency ID "
	pair.Expect(0, call+"a", "[1 1 0 0 60000]")
	pair.Expect(0, call+"b", "[0 1 0 1000 60000]")
	pair.Expect(0, call+"a END", "(error) ERR outcome unknown")
	pair.Expect(0, call+"b", "[1 1 0 0 60000]")
}

// If the key's owner refuses a request because the bucket has too many IDs, the client gets that
// error and not a fallback decision.
func TestTooManyIDsOnAnotherNode(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorOpen)
	key, owner := memcluster.KeyOn(1, "k"), pair.Nodes[1]
	spec := limit.Spec{Limit: 10, Window: 10e9, Burst: 10, Algorithm: limit.Concurrency}
	for id := range uint64(limit.DefaultBounds().MaxLog) {
		if _, err := owner.Store.Decide([]byte(key), spec, limit.Request{ID: id + 1}, pair.Now()); err != nil {
			t.Fatal(err)
		}
	}
	for node := range pair.Nodes {
		pair.Expect(node, "RL.ALLOW "+key+" 10 10s ALGO concurrency ID a", "(error) ERR too many IDs in flight on this key")
	}
}

// A check reserves from the policies "tokens" and "streams", whose buckets have different owners,
// either both or neither. The test covers both placements of the buckets and both orders of
// charging.
func TestReservationOverTwoOwners(t *testing.T) {
	orders := map[bool]bool{}
	for i := range 8 {
		pair := memcluster.NewPair(t, policy.OnErrorError)
		client, tier := memcluster.KeyOn(i%2, fmt.Sprint("client", i)), memcluster.KeyOn(1-i%2, fmt.Sprint("tier", i))
		orders[state.Slot([]byte(client)) < state.Slot([]byte(tier))] = true
		pair.Nodes[0].MustSend("RL.POLICY.SET tokens LIMIT 100 WINDOW 100s SCOPE tokens COST tokens",
			"RL.POLICY.SET streams LIMIT 1 WINDOW 1m ALGO concurrency SCOPE streams PER tier")
		check, other := "RL.CHECK "+client+" TIER "+tier, "RL.CHECK other TIER "+tier+" ID x"
		tokensLeft := func(want int) {
			t.Helper()
			pair.Expect(0, "RL.CHECK "+client+" COST 0", fmt.Sprintf("[1 100 %d ", want))
		}

		// Another client takes the only unit of the policy "streams" after the check has found it
		// available, but before the check charges it.
		pair.AfterExecute = func() {
			pair.AfterExecute = nil
			pair.Expect(1-i%2, other, "[1 1 0 ")
		}
		pair.Expect(i%2, check+" ATTR tokens 60 ID a", "[0 1 0 100 ")
		tokensLeft(100)
		pair.Expect(1, other+" END", "[1 ")

		for node := range pair.Nodes {
			pair.Expect(node, check+" ATTR tokens 60 ID a", "[1 1 0 ")
			pair.Expect(node, check+" ATTR tokens 10 ID b", "[0 1 0 ")
			tokensLeft(40)
		}
		for node := range pair.Nodes {
			pair.Expect(node, check+" ATTR tokens 25 ID a END", "[1 100 75 ")
		}
		pair.Expect(0, check+" ATTR tokens 76 ID c", "[0 100 75 1000 ")
		pair.Expect(0, check+" ATTR tokens 75 ID c", "[1 ")
	}
	if len(orders) != 2 {
		t.Error("the keys cover only one order of the slots")
	}
}

// If the second owner denies a check with ONCE, the first returns the units and forgets the ID.
func TestOnceOverTwoOwners(t *testing.T) {
	for i := range 2 {
		pair := memcluster.NewPair(t, policy.OnErrorError)
		client, tier := memcluster.KeyOn(i, "client"), memcluster.KeyOn(1-i, "tier")
		pair.Nodes[0].MustSend("RL.POLICY.SET own LIMIT 100 WINDOW 100s SCOPE own COST tokens",
			"RL.POLICY.SET shared LIMIT 1 WINDOW 1s SCOPE shared PER tier")
		check := "RL.CHECK " + client + " TIER " + tier + " ATTR tokens 60 ID a ONCE"
		left := "RL.INSPECT " + client + " POLICY own"

		pair.AfterExecute = func() {
			pair.AfterExecute = nil
			pair.Expect(1-i, "RL.CHECK "+memcluster.KeyOn(1-i, "other")+" TIER "+tier, "[1 1 0 ")
		}
		pair.Expect(i, check, "[0 1 0 ")
		pair.Expect(i, left, "(nil)")
		pair.Advance(second)
		for node := range pair.Nodes {
			pair.Expect(node, check, "[1 1 0 ")
			pair.Expect(node, "RL.CHECK "+client+" TIER "+tier+"2 COST 0", "[1 100 40 ")
		}
	}
}

// If a policy takes its cost from a request attribute, that cost determines whether a cached denial
// applies to a request. The request's COST option does not.
func TestCachedDenialUsesAttributeCost(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorError)
	pair.Nodes[0].MustSend("RL.POLICY.SET tokens LIMIT 100 WINDOW 100s COST tokens")
	check := "RL.CHECK " + memcluster.KeyOn(1, "client") + " ATTR tokens "
	pair.Expect(0, check+"60", "[1 100 40 ")
	pair.Expect(0, check+"60", "[0 100 40 20000 ")
	pair.Expect(0, check+"70", "[0 100 40 30000 ")
	pair.Expect(0, check+"40", "[1 100 0 ")
}

func TestCalendarIsForwarded(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorError)
	pair.Nodes[0].MustSend("RL.POLICY.SET quota LIMIT 5 WINDOW 1mo ALGO fixed-window ZONE Asia/Tokyo")
	check := "RL.CHECK " + memcluster.KeyOn(1, "client")
	pair.Expect(0, check, pair.Nodes[1].Send(check+" PEEK"))
}

// A forwarded RL.RESET refills the bucket of a policy with ONLOSS empty after a data loss. A
// missing bucket then counts as empty, so the owner cannot just delete it, and needs the policy to
// create a full one.
func TestForwardedResetAfterDataLoss(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorError)
	pair.Nodes[0].MustSend("RL.POLICY.SET strict LIMIT 5 WINDOW 1m ONLOSS empty")
	client, owner := memcluster.KeyOn(1, "client"), pair.Nodes[1]
	owner.Store.Lose(state.Slot([]byte(client)), pair.Now())
	pair.Expect(1, "RL.CHECK "+client, "[0 5 0 ")
	pair.Expect(0, "RL.RESET "+client+" POLICY strict", "1")
	pair.Expect(1, "RL.CHECK "+client, "[1 5 4 ")
}
