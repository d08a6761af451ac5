package decide_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/base/late"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

const lateBy = 200 * time.Millisecond

// answerLate lets m time out at once. Its owner executes it, and the reply arrives after lateBy.
func answerLate(c *memcluster.Cluster, m *memcluster.Message) {
	reply := late.New(memcluster.ErrTimedOut)
	data, err := m.Execute(c.Now())
	c.After(int64(lateBy), func() { reply.Deliver(data, err) })
	m.Answer(nil, reply)
}

// failAfterLateAnswer answers the next message late, and lets all further ones fail.
func failAfterLateAnswer(c *memcluster.Cluster, failure error) {
	c.Link = func(first *memcluster.Message) {
		c.Link = func(m *memcluster.Message) { m.Answer(nil, failure) }
		answerLate(c, first)
	}
}

// sendLate sends a request through node 0, and lets all replies be late until it is settled.
func sendLate(c *memcluster.Cluster, request string) {
	c.Link = func(m *memcluster.Message) { answerLate(c, m) }
	c.Nodes[0].Send(request)
	pass(c, time.Second)
	c.Link = nil
}

func pass(c *memcluster.Cluster, d time.Duration) {
	for range d / (50 * time.Millisecond) {
		c.Advance(int64(50 * time.Millisecond))
	}
}

// givenBack returns the outcomes that have units, as in "returned 5".
func givenBack(n *memcluster.Node) string {
	var words []string
	for fate, units := range n.Stats().GiveBackUnits {
		if units > 0 {
			words = append(words, fmt.Sprint(decide.GiveBackFate(fate), " ", units))
		}
	}
	return strings.Join(words, " ")
}

func TestLateChargeOfDeniedRequest(t *testing.T) {
	for _, row := range []struct {
		policy, earlier, request string
		remaining                int64
		outcome                  string
	}{
		{"1d", "COST 2", "COST 3", 8, "returned 3"},
		{"1d ONERROR error", "COST 2", "COST 3", 8, "returned 3"},
		{"1d ALGO sliding-log", "COST 2", "COST 3", 8, "returned 3"},
		{"1d ALGO sliding-window", "COST 2", "COST 3", 8, "returned 3"},
		{"1d ALGO fixed-window ONLOSS empty FORCE", "COST 2", "COST 3", 8, "returned 3"},
		{"1d", "COST 2", "COST 9", 8, ""},
		{"1d", "COST 2", "COST 3 PEEK", 8, ""},
		{"1d", "COST 2", "COST 9 ATMOST", 8, "returned 9"}, // the undo does not wait for the reply
		{"1d ONERROR local", "COST 2", "COST 9 ATMOST", 3, "returned 3"},
		{"1d", "COST 2", "COST 3 ID a", 8, "returned 3"},
		{"1d", "COST 2 ID a", "COST 3 ID a END", 7, ""},
		{"1m ALGO concurrency", "COST 2 ID a", "COST 3 ID b", 8, "returned 3"},
		{"1m ALGO concurrency", "COST 2 ID a", "COST 2 ID a", 8, "lost 2"}, // a renewal keeps its lease
		{"1d ALGO leaky-bucket", "COST 2", "COST 3", 8, "returned 3"},
		{"1d ONLOSS empty FORCE", "COST 2", "COST 3", 8, "returned 3"},
		{"1h", "COST 2", "COST 3", 5, "lost 3"},
		{"1h ONERROR local", "COST 2", "COST 9 ATMOST", 0, "lost 3"},
		{"1s ALGO fixed-window", "COST 2", "COST 3", 10, "expired 3"},
	} {
		c, client := memcluster.NewPair(t, policy.OnErrorClosed), memcluster.KeyOn(1, "c")
		c.Nodes[1].MustSend("RL.POLICY.SET p LIMIT 10 WINDOW "+row.policy, "RL.CHECK "+client+" "+row.earlier)
		sendLate(c, "RL.CHECK "+client+" "+row.request)
		c.Nodes[0].ChargeFallbacks(t.Context())
		remaining := numberAfter(c.Nodes[1], "RL.INSPECT "+client+" POLICY p", "remaining", 10)
		if got := givenBack(c.Nodes[0]); remaining != row.remaining || got != row.outcome {
			t.Errorf("%+v: %d remain, %q", row, remaining, got)
		}
	}
}

// A give-back is repeated only if it was not executed, and never reaches the next window.
func TestGiveBackMeetsAFailure(t *testing.T) {
	const day = 24 * time.Hour
	for _, row := range []struct {
		start, lasts time.Duration
		failure      error
		outcome      string
	}{
		{0, 3 * time.Second, decide.ErrNotExecuted, "returned 3"},
		{0, time.Minute, decide.ErrNotExecuted, "lost 3"},
		{day - 2*time.Second, 3 * time.Second, decide.ErrNotExecuted, "lost 3"},
		{0, time.Second, memcluster.ErrTimedOut, "unknown 3"},
	} {
		c := memcluster.NewPair(t, policy.OnErrorClosed)
		c.Advance(int64(row.start))
		c.Nodes[1].MustSend("RL.POLICY.SET p LIMIT 10 WINDOW 1d ALGO fixed-window")
		failAfterLateAnswer(c, row.failure)
		c.Nodes[0].Send("RL.CHECK " + memcluster.KeyOn(1, "c") + " COST 3")
		if c.Nodes[0].ChargeFallbacks(t.Context()) {
			t.Error("a stopping node would not wait")
		}
		pass(c, row.lasts)
		c.Link = nil
		pass(c, time.Second)
		if got := givenBack(c.Nodes[0]); got != row.outcome || !c.Nodes[0].ChargeFallbacks(t.Context()) {
			t.Errorf("%+v: %q", row, got)
		}
	}
}

// The give-back of 3 units arrives after they have left the count, and after another request has used 5.
func TestGiveBackTakesNoOtherUnits(t *testing.T) {
	client := memcluster.KeyOn(1, "c")
	check, allow := "RL.CHECK "+client, "RL.ALLOW "+client+" 10 1d ALGO fixed-window"
	for _, row := range []struct{ request, lowers string }{
		{check, "RL.RESET " + client + " POLICY p"},
		{check, "RL.REFUND " + client + " 3 POLICY p"},
		{allow, "RL.RESET " + client},
		{allow, "RL.REFUND " + client + " 3"},
	} {
		c := memcluster.NewPair(t, policy.OnErrorClosed)
		c.Nodes[1].MustSend("RL.POLICY.SET p LIMIT 10 WINDOW 1d ALGO fixed-window")
		failAfterLateAnswer(c, decide.ErrNotExecuted)
		c.Nodes[0].Send(row.request + " COST 3")
		c.Nodes[1].MustSend(row.lowers, row.request+" COST 5")
		c.Link = nil
		pass(c, time.Second)
		if reply := c.Nodes[1].Send(row.request + " COST 0"); !strings.HasPrefix(reply, "[1 10 5 ") {
			t.Errorf("%+v: %s", row, reply)
		}
	}
}

// The owner charges the first request, and denies the second.
func TestLateAllowedFallbackCountsOnce(t *testing.T) {
	o := newOutage(t)
	o.Down[1] = nil
	for range 2 {
		sendLate(o.Cluster, "RL.ALLOW "+memcluster.KeyOn(1, "k")+" 10 1d ALGO fixed-window COST 6")
	}
	if o.expectCharges(t, "charged 12"); len(o.received) != 1 || o.received[0].Bucket.B != 6 {
		t.Errorf("charged afterwards: %+v", o.received)
	}
}

func TestCorrectionsAreBounded(t *testing.T) {
	const requests = 20_000
	c := memcluster.NewPair(t, policy.OnErrorClosed)
	reply := late.New(memcluster.ErrTimedOut)
	c.Link = func(m *memcluster.Message) { m.Answer(nil, reply) }
	n, key := c.Nodes[0], keyOn(1, "k")
	for range requests {
		if _, err := n.Allow(t.Context(), key, fivePerHour, oneUnit); err != nil {
			t.Fatal(err)
		}
	}
	if lost := n.Stats().LostGiveBacks; lost == 0 || lost > requests/2 {
		t.Errorf("%d found no memory", lost)
	}
	reply.Deliver(nil, memcluster.ErrTimedOut)
	if n.Stats().LostGiveBacks != requests || !n.ChargeFallbacks(t.Context()) {
		t.Errorf("some still wait: %s", givenBack(n))
	}
}

// Envoy's deadline is shorter than the wait for an owner, so the fallback answers while the request is in flight.
func TestDeadlineBeforeTheReply(t *testing.T) {
	type call func(ctx context.Context, n *testNode, units int64) (remaining int64, err error)
	hit := func(charge chargeMethod) call {
		return func(ctx context.Context, n *testNode, units int64) (int64, error) {
			hits := []decide.Hit{hitOn(1, "a", 5, units), hitOn(0, "b", 5, units)}
			hits[0].Spec.Window = limit.QuotaTTL
			err := charge(n.Engine, ctx, hits, policy.OnErrorDefault)
			clear(hits[0].Key) // the caller reuses it
			return hits[0].Remaining, err
		}
	}
	check := func(tier []byte) call {
		return func(ctx context.Context, n *testNode, units int64) (int64, error) {
			result, err := n.CheckCall(ctx, &policy.Request{Client: keyOn(1, "c"), Tier: tier}, units, decide.CallOptions{})
			return result.Remaining, err
		}
	}
	for name, ask := range map[string]call{
		"each": hit((*decide.Engine).ChargeEach), "all": hit((*decide.Engine).ChargeAll),
		"one owner": check(nil), "two owners": check(keyOn(0, "t")),
	} {
		for mode, want := range map[policy.OnError]int64{policy.OnErrorClosed: 5, policy.OnErrorOpen: 3} {
			if name == "each" { // it charges denied requests too
				want = 3
			}
			synctest.Test(t, func(t *testing.T) {
				n := newTestNode(t, mode, policy.Policy{Name: "client", Limit: 5, Window: limit.QuotaTTL},
					policy.Policy{Name: "tier", Limit: 100, Window: int64(time.Hour), Scope: "tier", Per: []string{"tier"}})
				n.delay = 50 * time.Millisecond
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
				defer cancel()
				if _, err := ask(ctx, n, 2); err != nil {
					t.Fatal(err)
				}
				<-time.After(time.Second)
				paid := n.ChargeFallbacks(t.Context())
				if remaining, err := ask(t.Context(), n, 0); remaining != want || err != nil || !paid {
					t.Errorf("%s, %v: %d remain, %v; paid: %t", name, mode, remaining, err, paid)
				}
			})
		}
	}
}

func TestOwnSlotMovesWhileAnotherOwnerIsAsked(t *testing.T) {
	c := memcluster.NewPair(t, policy.OnErrorClosed)
	n := c.Nodes[0]
	n.MustSend("RL.POLICY.SET own LIMIT 5 WINDOW 1d", "RL.POLICY.SET team SCOPE team PER team LIMIT 2 WINDOW 1d")
	c.Link = func(m *memcluster.Message) {
		if c.Forwarded.Load() == 2 { // the charge after the peek
			n.Ownership.Version++
		}
		m.Deliver()
	}
	reply := n.Send("RL.CHECK " + memcluster.KeyOn(0, "c") + " ATTR team " + memcluster.KeyOn(1, "t"))
	if !strings.HasPrefix(reply, "[1 ") || c.Forwarded.Load() != 2 {
		t.Errorf("both owners have charged, but the reply after %d calls is %s", c.Forwarded.Load(), reply)
	}
}

// A node's own decision outlasts a handover while its reply waits for another owner, but not the end of the lease.
func TestOwnDecisionWaitsForAnotherOwner(t *testing.T) {
	own, other := "RL.ALLOW "+memcluster.KeyOn(0, "k")+" 5 1h", "RL.ALLOW "+memcluster.KeyOn(1, "k")+" 5 1h"
	const allowed, fallback = "[1 5 4 0 720000]\n", "[0 5 0 100 100]\n"
	for name, row := range map[string]struct {
		meanwhile func(*memcluster.Ownership)
		reply     string
		hit       string
	}{
		"handover":   {func(o *memcluster.Ownership) { o.Version++ }, allowed, "ok 9"},
		"lost lease": {func(o *memcluster.Ownership) { o.NoLease = true }, fallback, "fallback over 0"},
	} {
		asked := func(t *testing.T) *memcluster.Node {
			t.Helper()
			c := memcluster.NewPair(t, policy.OnErrorClosed)
			c.Link = func(m *memcluster.Message) {
				row.meanwhile(c.Nodes[0].Ownership)
				m.Deliver()
			}
			return c.Nodes[0]
		}
		t.Run(name, func(t *testing.T) {
			if got := asked(t).Send(own, other); got != row.reply+allowed {
				t.Errorf("before the forwarded command: %s", got)
			}
			if got := asked(t).Send(other, own); got != allowed+row.reply {
				t.Errorf("after the forwarded command: %s", got)
			}
			hits := []decide.Hit{hitOn(0, "a", 10, 1), hitOn(1, "b", 10, 1)}
			err := asked(t).ChargeEach(t.Context(), hits, policy.OnErrorClosed)
			if got := outcomes(hits); err != nil || got != row.hit+", ok 9" {
				t.Errorf("Envoy's descriptors: %s, %v", got, err)
			}
		})
	}
}

func TestLatePrefetchIsUsedOrReturned(t *testing.T) {
	c := newStockCluster(t, memcluster.Options{}, slowBucket)
	c.Link = func(m *memcluster.Message) {
		if isForStock(m) {
			answerLate(c.Cluster, m)
		} else {
			m.Deliver()
		}
	}
	for range 420 {
		c.check(c.gateways[0], "alice")
		c.wait(time.Millisecond)
	}
	c.settle()
	if s := c.gateways[0].Stats().Stocks; c.unused() != 0 || s.Used == 0 || s.Returned == 0 || s.Prefetched != s.Used+s.Returned {
		t.Errorf("%d units stay charged: %+v", c.unused(), s)
	}
}
