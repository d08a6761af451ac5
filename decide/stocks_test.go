package decide_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/request/stock"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// slowBucket earns no unit within a test, so its count shows every charge.
const (
	slowBurst  = 100_000
	slowBucket = "LIMIT 1 WINDOW 1m BURST 100000"
)

// stockCluster has two members, gateways, and the policy "all" with PREFETCH and one bucket.
type stockCluster struct {
	*memcluster.Cluster

	t        *testing.T
	owner    int // of the bucket
	gateways []*memcluster.Node
	toOwner  int // the requests that it got
	passed   int64
}

func newStockCluster(t *testing.T, o memcluster.Options, words string) *stockCluster {
	t.Helper()
	o.Members, o.Gateways, o.OnError = 2, max(o.Gateways, 1), policy.OnErrorClosed
	c := &stockCluster{Cluster: memcluster.New(t, o), t: t, owner: int(state.Slot([]byte("all"))) % 2}
	c.gateways = c.Nodes[2:]
	c.Nodes[0].MustSend("RL.POLICY.SET all PER - SCOPE all PREFETCH " + words)
	c.Link = func(m *memcluster.Message) {
		if m.To == c.owner {
			c.toOwner++
		}
		if isForStock(m) {
			c.After(int64(time.Millisecond), m.Deliver)
		} else {
			m.Deliver()
		}
	}
	return c
}

// isForStock reports whether m is a prefetch or a return. The tests' own requests cost 1, or have flags.
func isForStock(m *memcluster.Message) bool {
	const subtract, ofPolicy = 6, 1 | 16
	return m.Request[0] == subtract || m.Request[1] == ofPolicy && m.Request[2] > 1
}

func (c *stockCluster) wait(d time.Duration) { c.Advance(int64(d)) }

// check reports whether n allows a request.
func (c *stockCluster) check(n *memcluster.Node, arguments string) bool {
	allowed := strings.HasPrefix(n.Send("RL.CHECK "+arguments), "[1 ")
	if allowed {
		c.passed++
	}
	return allowed
}

// unused returns the units of a slowBucket that are charged, although no request has used them.
func (c *stockCluster) unused() int64 {
	return slowBurst - numberAfter(c.Nodes[c.owner], "RL.INSPECT - POLICY all", "remaining", slowBurst) - c.passed
}

// fillStock sends requests until n has a stock of at least 20 units, and returns their number.
func (c *stockCluster) fillStock(n *memcluster.Node, client string) int64 {
	c.t.Helper()
	for range 1000 {
		c.check(n, client)
		if c.wait(time.Millisecond); c.unused() >= 20 {
			return c.unused()
		}
	}
	c.t.Fatal("the node has no stock")
	return 0
}

// settle lets all stocks expire and return.
func (c *stockCluster) settle() {
	for range 3 {
		c.wait(stock.Lifetime)
	}
}

// load sends requests at random times through random gateways, and returns their number.
func (c *stockCluster) load(random *rand.Rand, perSecond float64, d time.Duration) (sent int) {
	for end := c.Now() + int64(d); c.Now() < end; sent++ {
		c.wait(time.Duration(random.ExpFloat64() / perSecond * float64(time.Second)))
		c.check(c.gateways[random.IntN(len(c.gateways))], "alice")
	}
	return sent
}

func TestStocksRelieveTheOwner(t *testing.T) {
	for _, words := range []string{"LIMIT 50000 WINDOW 1s", "LIMIT 5250 WINDOW 1s", "LIMIT 315000 WINDOW 1m", "LIMIT 550 WINDOW 100ms"} {
		t.Run(words, func(t *testing.T) {
			c := newStockCluster(t, memcluster.Options{Gateways: 50}, words)
			sent := c.load(rand.New(rand.NewPCG(1, 2)), 5000, 4*time.Second)
			t.Logf("the owner got %.1f %% of %d requests", 100*float64(c.toOwner)/float64(sent), sent)
			if c.passed != int64(sent) || c.toOwner > sent/5 {
				t.Errorf("of %d requests, %d passed and the owner got %d; want all, and at most a fifth", sent, c.passed, c.toOwner)
			}
		})
	}
}

func TestStocksAtTwiceTheLimit(t *testing.T) {
	const perSecond, seconds = 2500, 5
	c, random := newStockCluster(t, memcluster.Options{Gateways: 50}, "LIMIT 2500 WINDOW 1s"), rand.New(rand.NewPCG(1, 2))
	// The first period also has the units of the full bucket.
	for _, allowed := range []float64{perSecond * (seconds + 1), perSecond * seconds} {
		c.passed = 0
		c.load(random, 2*perSecond, seconds*time.Second)
		percent := 100 * float64(c.passed) / allowed
		if t.Logf("%.2f %% of the limit passed", percent); percent < 95 || percent > 101 {
			t.Error("want 95 to 101 %")
		}
	}
}

// A check goes to the owner if an earlier request of its pipeline is queued for the bucket, and so sees that charge.
func TestStockDoesNotOvertakeAQueuedRequest(t *testing.T) {
	// The owner gets one request for all of a check's buckets, in which that of the stock may come first or last.
	for name, scope := range map[string]string{"alone": "", "second bucket": "a", "first bucket": "z"} {
		t.Run(name, func(t *testing.T) {
			c := newStockCluster(t, memcluster.Options{}, slowBucket)
			n, client := c.gateways[0], memcluster.KeyOn(c.owner, "k")
			if scope != "" {
				c.Nodes[0].MustSend("RL.POLICY.SET own LIMIT 1000000 WINDOW 1s SCOPE " + scope)
			}
			stocked := c.fillStock(n, client)
			atOwner := slowBurst - c.passed - stocked
			c.Link = (*memcluster.Message).Deliver
			first, second, _ := strings.Cut(n.Send(fmt.Sprintf("RL.CHECK %s COST %d", client, atOwner), "RL.CHECK "+client), "\n")
			if !strings.HasPrefix(first, "[1 ") || !strings.HasPrefix(second, "[0 ") {
				t.Errorf("got %s and %s, want the owner's last units and then its denial", first, second)
			}
			if !c.check(n, client) {
				t.Error("the next pipeline did not use the stock")
			}
		})
	}
}

// The manual states both bounds.
func TestBurstWithStocks(t *testing.T) {
	const burst = 5000
	for _, test := range []struct {
		gateways  int
		perSecond float64
	}{{1, 4900}, {3, 4900}, {50, 4900}, {50, 2000}} {
		t.Run(fmt.Sprint(test), func(t *testing.T) {
			c, random := newStockCluster(t, memcluster.Options{Gateways: test.gateways}, "LIMIT 5000 WINDOW 1s"), rand.New(rand.NewPCG(3, 4))
			c.load(random, test.perSecond, 2*time.Second)
			c.Nodes[c.owner].MustSend("RL.RESET - POLICY all") // the worst case: the bucket is full beside the stocks
			c.passed = 0
			for _, n := range c.Nodes {
				for c.check(n, "alice") {
				}
			}
			most := min(int64(test.gateways)*burst/10, int64(test.perSecond)/4)
			if excess := c.passed - burst; excess <= 0 || excess > most {
				t.Errorf("the burst exceeded the limit by %d, want 1 to %d", excess, most)
			}
		})
	}
}

func TestStockAmongOtherLimits(t *testing.T) {
	for _, via := range []string{"gateway", "the client's owner"} {
		t.Run(via, func(t *testing.T) {
			c := newStockCluster(t, memcluster.Options{}, slowBucket)
			c.Nodes[0].MustSend("RL.POLICY.SET rate LIMIT 1000 WINDOW 1h", "RL.POLICY.SET month LIMIT 9000 WINDOW 1mo ALGO fixed-window SCOPE month")
			n, calls := c.gateways[0], int64(1)
			if via != "gateway" {
				n, calls = c.Nodes[1-c.owner], 0
			}
			alice, mallory := memcluster.KeyOn(1-c.owner, "alice"), memcluster.KeyOn(1-c.owner, "mallory")
			c.Nodes[0].MustSend("RL.POLICY.SET small LIMIT 1 WINDOW 1h CLIENT " + mallory)
			c.check(n, mallory)
			held, toOwner, forwarded := c.fillStock(n, alice), c.toOwner, c.Forwarded.Load()
			if !c.check(n, alice) || c.Forwarded.Load()-forwarded != calls {
				t.Errorf("a request took %d calls, want %d", c.Forwarded.Load()-forwarded, calls)
			}
			for range 1000 {
				if reply := n.Send("RL.CHECK " + mallory); !strings.HasPrefix(reply, "[0 1 0 ") {
					t.Fatalf("the flooding client got %s", reply)
				}
			}
			for range held - 2 {
				c.check(n, alice)
			}
			if c.toOwner != toOwner || c.unused() != 1 {
				t.Errorf("the owner got %d requests, and %d units are left; want 0 and 1", c.toOwner-toOwner, c.unused())
			}
			if c.settle(); c.unused() != 0 {
				t.Errorf("%d units have not returned", c.unused())
			}
		})
	}
}

func TestStockKeepsTheUnitsOfAFailedRequest(t *testing.T) {
	c := newStockCluster(t, memcluster.Options{}, slowBucket)
	c.Nodes[0].MustSend("RL.POLICY.SET rate LIMIT 1000 WINDOW 1h ONERROR error")
	alice := memcluster.KeyOn(1-c.owner, "alice")
	c.fillStock(c.gateways[0], alice)
	c.Down[1-c.owner] = decide.ErrNotExecuted
	c.Expect(2, "RL.CHECK "+alice, "(error) ")
	if c.settle(); c.unused() != 0 {
		t.Errorf("%d units have not returned", c.unused())
	}
}

func TestRequestsThatAskTheOwner(t *testing.T) {
	c := newStockCluster(t, memcluster.Options{}, slowBucket)
	held := c.fillStock(c.gateways[0], "alice")
	c.Expect(2, "RL.CHECK alice COST 2", fmt.Sprintf("[1 %d %d 0 ", slowBurst, slowBurst-c.passed-2))
	c.Link = nil
	for _, words := range []string{"PEEK", "COST 0", "COST 2 ATMOST", "ID a", "ID a END", "COST 1001"} {
		before := c.Forwarded.Load()
		if c.gateways[0].MustSend("RL.CHECK alice " + words); c.Forwarded.Load() != before+1 {
			t.Errorf("%s: %d requests to the owner, want 1", words, c.Forwarded.Load()-before)
		}
	}
	before := c.unused()
	if c.settle(); before-c.unused() != held-2 {
		t.Errorf("%d units have returned, want %d", before-c.unused(), held-2)
	}
}

func TestStockLeavesTheLastUnits(t *testing.T) {
	c := newStockCluster(t, memcluster.Options{Gateways: 2}, "LIMIT 1 WINDOW 1m BURST 1000")
	for i := 0; c.passed < 1000; i++ {
		before := c.toOwner
		if c.wait(time.Millisecond); !c.check(c.gateways[i%2], "alice") {
			t.Fatalf("denied after %d requests", c.passed)
		}
		if c.passed > 980 && c.toOwner != before+1 {
			t.Errorf("request %d did not ask the owner", c.passed)
		}
	}
	if c.check(c.gateways[0], "alice") || c.check(c.gateways[1], "alice") {
		t.Error("a request beyond the limit passed")
	}
}

// After a change, the stock is not used, and does not return to a bucket that may lack its charge.
func TestStockEndsWithItsPolicyOrOwner(t *testing.T) {
	for name, change := range map[string]func(*stockCluster){
		"changed": func(c *stockCluster) { c.Nodes[0].MustSend("RL.POLICY.SET all PER - SCOPE all " + slowBucket) },
		"replaced": func(c *stockCluster) {
			c.Nodes[0].MustSend("RL.POLICY.DEL all", "RL.POLICY.SET all PER - SCOPE all PREFETCH "+slowBucket)
		},
		"new owner": func(c *stockCluster) { c.gateways[0].Ownership.Version++ },
	} {
		t.Run(name, func(t *testing.T) {
			c := newStockCluster(t, memcluster.Options{}, slowBucket)
			held := c.fillStock(c.gateways[0], "alice")
			change(c)
			before := c.toOwner
			c.check(c.gateways[0], "alice")
			if c.settle(); c.toOwner != before+1 || c.unused() != held {
				t.Errorf("the owner got %d requests, and %d units stay charged; want 1 and %d", c.toOwner-before, c.unused(), held)
			}
		})
	}
}

// A gateway may not know yet that the policy has become a quota.
func TestStockNeverMeetsAQuota(t *testing.T) {
	for _, inFlight := range []string{"prefetch", "return"} {
		t.Run(inFlight, func(t *testing.T) {
			behind := &memcluster.Policies{}
			c := newStockCluster(t, memcluster.Options{Configure: func(node int, cfg *memcluster.Config) {
				if node == 2 {
					cfg.Policies = behind
				}
			}}, slowBucket)
			behind.SetView(c.Nodes[0].Policies())
			held := c.fillStock(c.gateways[0], "alice")
			for ; inFlight == "prefetch" && held > 0; held-- {
				c.check(c.gateways[0], "alice")
			}
			c.Nodes[c.owner].MustSend("RL.POLICY.SET all PER - SCOPE all LIMIT 100000 WINDOW 1mo ALGO fixed-window", "RL.CHECK bob")
			before := c.unused()
			if c.settle(); c.unused() != before {
				t.Errorf("the quota has changed by %d units", c.unused()-before)
			}
		})
	}
}

func TestLostMessagesCreateNoUnits(t *testing.T) {
	c, random := newStockCluster(t, memcluster.Options{Gateways: 3}, slowBucket), rand.New(rand.NewPCG(5, 6))
	c.Link = func(m *memcluster.Message) {
		late := random.Int64N(int64(2 * stock.Lifetime))
		switch fate := random.IntN(8); {
		case !isForStock(m) || fate > 2:
			m.Deliver()
		case fate == 0:
			m.Answer(nil, memcluster.ErrTimedOut)
		case fate == 1:
			c.After(late, m.Deliver)
		default:
			m.Answer(nil, memcluster.ErrTimedOut)
			c.After(late, func() { _, _ = m.Execute(c.Now()) })
		}
	}
	for range 100 {
		c.load(random, 1000, time.Duration(random.Int64N(int64(stock.Lifetime))))
		if c.wait(time.Duration(random.Int64N(int64(stock.Lifetime)))); c.unused() < 0 {
			t.Fatalf("%d requests passed without a charge", -c.unused())
		}
	}
	if c.Forwarded.Load() > c.passed/2 {
		t.Errorf("%d of %d requests were forwarded", c.Forwarded.Load(), c.passed)
	}
}

func TestReturnStocks(t *testing.T) {
	for _, onItsWay := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newStockCluster(t, memcluster.Options{Clock: memcluster.BubbleClock{}}, slowBucket)
			c.Link = nil
			n, held := c.gateways[0], c.fillStock(c.gateways[0], "alice")
			c.Link = func(m *memcluster.Message) { c.After(int64(time.Millisecond), m.Deliver) }
			for ; onItsWay && held > 0; held-- {
				c.check(n, "alice")
			}
			if n.ReturnStocks(t.Context()); c.unused() != 0 {
				t.Errorf("%d units have not returned", c.unused())
			}
			c.settle()
		})
	}
}

// Envoy's calls and the other blocking methods use the stock too, without an allocation.
func TestStockInBlockingCalls(t *testing.T) {
	c := newStockCluster(t, memcluster.Options{}, slowBucket)
	n, ctx := c.gateways[0], context.Background()
	c.fillStock(n, "alice")
	before, about := c.toOwner, &policy.Request{Client: []byte("alice")}
	allocations := testing.AllocsPerRun(5, func() {
		call, callErr := n.CheckCall(ctx, about, 1, decide.CallOptions{})
		result, err := n.Check(ctx, about, limit.Request{Cost: 1})
		if callErr != nil || err != nil || call.Allowed != 1 || result.Remaining != call.Remaining-1 || result.Rule.Name != "all" {
			t.Errorf("%+v, %v; %+v, %v", call, callErr, result, err)
		}
	})
	if c.toOwner != before || allocations > 0 && !raceDetector {
		t.Errorf("%d requests to the owner, and %v allocations", c.toOwner-before, allocations)
	}
}
