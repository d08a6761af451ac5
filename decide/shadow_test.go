package decide_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// shadowCounts returns how many requests the named shadow policy evaluated and denied on a node.
func shadowCounts(w *memcluster.Node, name string) (asked, denied uint64) {
	for _, c := range w.PolicyCounts() {
		if c.Name == name {
			asked, denied = asked+c.Shadowed, denied+c.ShadowDenied
		}
	}
	return asked, denied
}

// A shadow policy evaluates every request on its bucket's owner, whichever node receives the
// request. It never changes the reply.
func TestShadowPoliciesRunOnOwner(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorClosed)
	pair.Nodes[0].MustSend("RL.POLICY.SET mine LIMIT 5 WINDOW 1h", "RL.POLICY.SET tried LIMIT 3 WINDOW 1h MODE shadow", "RL.POLICY.SET loose LIMIT 9 WINDOW 1h MODE shadow SCOPE loose")
	for owner := range 2 {
		client := memcluster.KeyOn(owner, "client")
		for i := range 5 {
			pair.Expect(i%2, "RL.CHECK "+client, "[1 5 ")
		}
		for range 20 { // the owner denies the first request, and the cache denies the rest
			pair.Expect(1-owner, "RL.CHECK "+client, "[0 5 0 ")
		}
		pair.Expect(0, "RL.INSPECT "+client+" POLICY tried", "[")
		for name, want := range map[string]int64{"tried": 0, "loose": 4} {
			if left := numberAfter(pair.Nodes[owner], "RL.INSPECT "+client+" POLICY "+name, "remaining", 99); left != want {
				t.Errorf("node %d, policy %s: %d units remain, want %d", owner, name, left, want)
			}
		}
	}
	for name, want := range map[string]uint64{"tried": 2 * 22, "loose": 0} {
		asked, denied := shadowCounts(pair.Nodes[0], name)
		more, deniedMore := shadowCounts(pair.Nodes[1], name)
		if asked+more != 2*25 || denied+deniedMore != want {
			t.Errorf("%s saw %d requests and would have denied %d, want 50 and %d", name, asked+more, denied+deniedMore, want)
		}
	}
	// An unavailable owner of the shadow policy's bucket does not affect the reply.
	pair.Nodes[0].MustSend("RL.POLICY.SET tried LIMIT 3 WINDOW 1h MODE shadow PER -", "RL.POLICY.DEL loose")
	for _, cause := range []error{errors.New("no answer"), decide.ErrNotExecuted} {
		pair.Down = []error{cause, cause}
		for node := range 2 {
			pair.Expect(node, "RL.CHECK "+memcluster.KeyOn(node, "other"), "[1 5 ")
		}
	}
}

// A node has at most 1,024 unanswered requests for shadow policies, which only collect statistics,
// so that a slow owner stays available for real decisions. It sends more when the replies arrive.
func TestShadowRequestsAreBounded(t *testing.T) {
	pair, w := newManualPair(t)
	pair.Nodes[0].MustSend("RL.POLICY.SET mine LIMIT 9999 WINDOW 1h", "RL.POLICY.SET tried LIMIT 9999 WINDOW 1h MODE shadow PER team")
	check := fmt.Sprintf("RL.CHECK %s ATTR team %s", memcluster.KeyOn(0, "client"), memcluster.KeyOn(1, "team"))
	for range 2 {
		for range 2000 {
			pair.Expect(0, check, "[1 9999 ")
		}
		waiting := w.waiting
		if w.waiting = nil; len(waiting) != 1024 {
			t.Errorf("%d requests are in flight, want 1024", len(waiting))
		}
		for _, arrive := range waiting {
			arrive(delivered)
		}
	}
}

// If the owner of one bucket of an RL.CHECK is unavailable, only that bucket's policy counts a
// fallback decision. It does so even if the fallback denies the request.
func TestPartialFallbackIsCounted(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorClosed)
	pair.Nodes[0].MustSend("RL.POLICY.SET mine LIMIT 9 WINDOW 1h SCOPE mine", "RL.POLICY.SET all LIMIT 9 WINDOW 1h SCOPE all PER team")
	pair.Down[1] = decide.ErrNotExecuted
	pair.Expect(0, "RL.CHECK "+memcluster.KeyOn(0, "client")+" ATTR team "+memcluster.KeyOn(1, "team"), "[0 9 0 100 100 ")
	if n := numberAfter(pair.Nodes[0], "INFO ratelimit", "closed=", 0); n != 1 {
		t.Errorf("%d fallbacks were counted, want 1", n)
	}
	for _, c := range pair.Nodes[0].PolicyCounts() {
		if (c.Fallbacks == 1) != (c.Name == "all") {
			t.Errorf("%+v", c)
		}
	}
}
