package commands_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

// newStorePair is like newNodePair, but keeps the buckets of policies in the real stores.
func newStorePair(t *testing.T, onError policy.OnError) *nodePair {
	t.Helper()
	return newNodePair(t, onError, func(_ int, cfg *commands.Config) {
		cfg.PolicyBuckets = policyBuckets{store: cfg.Buckets.(buckets).Store}
	})
}

func (p policyBuckets) Take(id commands.TakeID, asks []commands.PolicyAsk, req limit.Request, now int64, out []limit.Decision) (bool, error) {
	return p.store.Take(state.TakeID(id), asks, req, now, out)
}

func (p policyBuckets) GiveBack(id commands.TakeID, slot uint16, key []byte, now int64) bool {
	return p.store.GiveBack(state.TakeID(id), slot, key, now)
}

func (p policyBuckets) ResetPolicy(ask commands.PolicyAsk, now int64) bool {
	return p.store.ResetPolicy(ask, now)
}

func (p policyBuckets) InspectPolicy(slot uint16, key []byte, now int64) (commands.BucketInfo, bool) {
	return bucketInfo(p.store.InspectPolicy(slot, key, now))
}

func (policyBuckets) Within(h commands.Held) commands.PolicyKeyed { return heldPolicies{h.(held).Held} }

type heldPolicies struct{ *state.Held }

func (h heldPolicies) InspectPolicy(slot uint16, key []byte, now int64) (commands.BucketInfo, bool) {
	return bucketInfo(h.Held.InspectPolicy(slot, key, now))
}

// A cached denial never answers a request with an ID, and a request with END deletes the denial.
func TestIDsBypassTheDenialCache(t *testing.T) {
	pair := newStorePair(t, policy.OnErrorLocal)
	key := keyOf(1, "k")
	pair.nodes[0].mustSet(t, "RL.POLICY.SET p LIMIT 10 WINDOW 10s")
	for _, call := range []string{"RL.ALLOW " + key + " 10 10s", "RL.CHECK " + key} {
		pair.expect(0, call+" COST 10 ID a", "[1 10 0 0 10000")
		pair.expect(0, call, "[0 10 0 1000 ")
		pair.expect(0, call+" COST 10 ID a", "[1 10 0 0 10000")
		pair.expect(0, call, "[0 10 0 1000 ")
		pair.expect(0, call+" COST 4 ID a END", "[1 10 6 0 4000")
		pair.expect(0, call, "[1 10 5 0 5000")
	}
}

// If the key's owner is unavailable, ending a reservation (END) is an error in every fallback mode,
// so that the client repeats the call.
func TestEndHasNoFallback(t *testing.T) {
	key := keyOf(1, "k")
	for _, mode := range []policy.OnError{policy.OnErrorOpen, policy.OnErrorClosed, policy.OnErrorLocal, policy.OnErrorError} {
		pair := newStorePair(t, mode)
		pair.nodes[0].mustSet(t, "RL.POLICY.SET p LIMIT 10 WINDOW 10s")
		for _, call := range []string{"RL.ALLOW " + key + " 10 10s", "RL.CHECK " + key} {
			pair.expect(0, call+" COST 8 ID a", "[1 10 2 ")
			for _, pair.down[1] = range []error{commands.ErrNotAsked, errors.New("no answer")} {
				pair.expect(0, call+" COST 3 ID a END", "(error) ERR outcome unknown")
			}
			pair.down[1] = nil
			pair.expect(0, call+" COST 3 ID a END", "[1 10 7 ")
		}
	}
}

// While a key's owner is unavailable, the fallback mode "local" enforces this node's share of a
// concurrency limit. END frees the request's units in that share, although it returns an error.
func TestConcurrencyFallback(t *testing.T) {
	pair := newStorePair(t, policy.OnErrorLocal)
	pair.down[1] = commands.ErrNotAsked
	call := "RL.ALLOW " + keyOf(1, "k") + " 2 1m ALGO concurrency ID "
	pair.expect(0, call+"a", "[1 1 0 0 60000]")
	pair.expect(0, call+"b", "[0 1 0 60000 60000]")
	pair.expect(0, call+"a END", "(error) ERR outcome unknown")
	pair.expect(0, call+"b", "[1 1 0 0 60000]")
}

// If the key's owner refuses a request because the bucket has too many IDs, the client gets that
// error and not a fallback decision.
func TestTooManyIDsOnAnotherNode(t *testing.T) {
	pair := newStorePair(t, policy.OnErrorOpen)
	key, owner := keyOf(1, "k"), pair.nodes[1]
	spec := limit.Spec{Limit: 10, Window: 10e9, Burst: 10}
	for id := range uint64(limit.DefaultBounds().MaxLog) {
		if _, err := owner.store.Decide([]byte(key), spec, limit.Request{ID: id + 1}, owner.now); err != nil {
			t.Fatal(err)
		}
	}
	for node := range pair.nodes {
		pair.expect(node, "RL.ALLOW "+key+" 10 10s ID a", "(error) ERR too many IDs")
	}
}

// A check reserves from the policies "tokens" and "streams", whose buckets have different owners,
// either both or neither. The test covers both placements of the buckets and both orders of
// charging.
func TestReservationOverTwoOwners(t *testing.T) {
	orders := map[bool]bool{}
	for i := range uint16(8) {
		pair := newStorePair(t, policy.OnErrorError)
		client, tier := keyOf(i%2, fmt.Sprint("client", i)), keyOf(1-i%2, fmt.Sprint("tier", i))
		orders[state.Slot([]byte(client)) < state.Slot([]byte(tier))] = true
		pair.nodes[0].mustSet(t, "RL.POLICY.SET tokens LIMIT 100 WINDOW 100s SCOPE tokens COST tokens",
			"RL.POLICY.SET streams LIMIT 1 WINDOW 1m ALGO concurrency SCOPE streams PER tier")
		check, other := "RL.CHECK "+client+" TIER "+tier, "RL.CHECK other TIER "+tier+" ID x"
		tokensLeft := func(want int) {
			t.Helper()
			pair.expect(0, "RL.CHECK "+client+" COST 0", fmt.Sprintf("[1 100 %d ", want))
		}

		// Another client takes the only unit of the policy "streams" after the check has found it
		// available, but before the check charges it.
		pair.afterForward = func() {
			pair.afterForward = nil
			pair.expect(int(1-i%2), other, "[1 1 0 ")
		}
		pair.expect(int(i%2), check+" ATTR tokens 60 ID a", "[0 1 0 100 ")
		tokensLeft(100)
		pair.expect(1, other+" END", "[1 ")

		for node := range pair.nodes {
			pair.expect(node, check+" ATTR tokens 60 ID a", "[1 1 0 ")
			pair.expect(node, check+" ATTR tokens 10 ID b", "[0 1 0 ")
			tokensLeft(40)
		}
		for node := range pair.nodes {
			pair.expect(node, check+" ATTR tokens 25 ID a END", "[1 100 75 ")
		}
		pair.expect(0, check+" ATTR tokens 76 ID c", "[0 100 75 1000 ")
		pair.expect(0, check+" ATTR tokens 75 ID c", "[1 ")
	}
	if len(orders) != 2 {
		t.Error("the keys cover only one order of the slots")
	}
}

// If a policy takes its cost from a request attribute, that cost determines whether a cached denial
// applies to a request. The request's COST option does not.
func TestCachedDenialUsesAttributeCost(t *testing.T) {
	pair := newStorePair(t, policy.OnErrorError)
	pair.nodes[0].mustSet(t, "RL.POLICY.SET tokens LIMIT 100 WINDOW 100s COST tokens")
	check := "RL.CHECK " + keyOf(1, "client") + " ATTR tokens "
	pair.expect(0, check+"60", "[1 100 40 ")
	pair.expect(0, check+"60", "[0 100 40 20000 ")
	pair.expect(0, check+"70", "[0 100 40 30000 ")
	pair.expect(0, check+"40", "[1 100 0 ")
}

func TestCalendarIsForwarded(t *testing.T) {
	pair := newStorePair(t, policy.OnErrorError)
	pair.nodes[0].mustSet(t, "RL.POLICY.SET quota LIMIT 5 WINDOW 1mo ALGO fixed-window ZONE Asia/Tokyo")
	check := "RL.CHECK " + keyOf(1, "client")
	local, _ := pair.nodes[1].send([]byte(check + " PEEK\r\n"))
	pair.expect(0, check, show(t, local))
}

// A forwarded RL.RESET refills the bucket of a policy with ONLOSS empty after a data loss. A
// missing bucket then counts as empty, so the owner cannot just delete it, and needs the policy to
// create a full one.
func TestForwardedResetAfterDataLoss(t *testing.T) {
	pair := newStorePair(t, policy.OnErrorError)
	pair.nodes[0].mustSet(t, "RL.POLICY.SET strict LIMIT 5 WINDOW 1m ONLOSS empty")
	client, owner := keyOf(1, "client"), pair.nodes[1]
	owner.store.Lose(state.Slot([]byte(client)), owner.now)
	pair.expect(1, "RL.CHECK "+client, "[0 5 0 ")
	pair.expect(0, "RL.RESET "+client+" POLICY strict", "1")
	pair.expect(1, "RL.CHECK "+client, "[1 5 4 ")
}
