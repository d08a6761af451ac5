package decide_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// testNode is node 0 of two, for tests of the blocking methods in a synctest bubble.
type testNode struct {
	*memcluster.Node
	commands.Persistence // nil; only Durable is called

	cluster  *memcluster.Cluster
	peer     *memcluster.Node
	policies [2]memcluster.Policies // of each node

	delay     time.Duration // latency of a forwarded request
	starting  error
	onDurable func() // runs after a decision, before the slot's ownership is checked again

	mu       sync.Mutex
	inFlight []*memcluster.Message
}

// carry delivers m after n.delay. Timers that expire together run in any order, so each one executes the
// oldest request.
func (n *testNode) carry(m *memcluster.Message) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.inFlight = append(n.inFlight, m)
	time.AfterFunc(n.delay, func() {
		n.mu.Lock()
		oldest := n.inFlight[0]
		n.inFlight = n.inFlight[1:]
		reply, err := oldest.Execute(n.cluster.Now())
		n.mu.Unlock()
		oldest.Answer(reply, err)
	})
}

func (n *testNode) Durable() { n.onDurable() }

// newTestNode returns node 0 of two that have the given policies. Forwarding takes no time.
func newTestNode(t *testing.T, onError policy.OnError, policies ...policy.Policy) *testNode {
	t.Helper()
	n := &testNode{onDurable: func() {}}
	view := &policy.View{}
	for i, p := range policies {
		rule, err := policy.Compile(p, limit.DefaultBounds())
		if err != nil {
			t.Fatal(err)
		}
		view = view.Set(rule.WithVersion(uint64(i + 1)))
	}
	for i := range n.policies {
		n.policies[i].SetView(view)
	}
	n.cluster = memcluster.New(t, memcluster.Options{
		Members: 2,
		OnError: onError,
		Clock:   memcluster.BubbleClock{},
		Configure: func(node int, cfg *memcluster.Config) {
			cfg.MaxKey, cfg.Policies = 32, &n.policies[node]
			if node == 0 {
				cfg.Disk, cfg.Starting = n, func() error { return n.starting }
			}
		},
	})
	n.cluster.Link = n.carry
	n.Node, n.peer = n.cluster.Nodes[0], n.cluster.Nodes[1]
	return n
}

// newTestCluster returns node 0 of two. One policy allows 5 requests per client and
// hour, and another allows 100 per tier and hour. Forwarding takes a millisecond.
func newTestCluster(t *testing.T, onError policy.OnError) *testNode {
	t.Helper()
	n := newTestNode(t, onError,
		policy.Policy{Name: "client", Limit: 5, Window: int64(time.Hour)},
		policy.Policy{Name: "tier", Limit: 100, Window: int64(time.Hour), Scope: "tier", Per: []string{"tier"}})
	n.delay = time.Millisecond
	return n
}

func keyOn(owner int, prefix string) []byte { return []byte(memcluster.KeyOn(owner, prefix)) }

var (
	fivePerHour = limit.Spec{Limit: 5, Window: int64(time.Hour)}
	oneUnit     = limit.Request{Cost: 1}
)

// chargeFunc takes one of five units per hour from the bucket of key.
type chargeFunc func(ctx context.Context, n *testNode, key []byte) (decide.Result, error)

// forAllowAndCheck runs test once for each blocking method, with a fake clock.
func forAllowAndCheck(t *testing.T, test func(*testing.T, chargeFunc)) {
	t.Helper()
	for name, charge := range map[string]chargeFunc{
		"Allow": func(ctx context.Context, n *testNode, key []byte) (decide.Result, error) {
			return n.Allow(ctx, key, fivePerHour, oneUnit)
		},
		"Check": func(ctx context.Context, n *testNode, key []byte) (decide.Result, error) {
			return n.Check(ctx, &policy.Request{Client: key}, oneUnit)
		},
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, charge) }) })
	}
}

func TestOwnerDecidesAndDenialsAreCached(t *testing.T) {
	forAllowAndCheck(t, func(t *testing.T, charge chargeFunc) {
		n := newTestCluster(t, policy.OnErrorError)
		for owner, lastSource := range []decide.Source{decide.SourceOwner, decide.SourceDenialCache} {
			for i := range int64(7) {
				source := decide.SourceOwner
				if i == 6 {
					source = lastSource
				}
				r, err := charge(t.Context(), n, keyOn(owner, "k"))
				if err != nil || (r.Allowed == 1) != (i < 5) || r.Remaining != max(4-i, 0) || r.Source != source {
					t.Errorf("owner %d, request %d: %+v, %v", owner, i, r, err)
				}
			}
		}
		if s := n.Stats(); s.Allowed[limit.TokenBucket] != 10 || s.Denied[limit.TokenBucket] != 4 || s.CachedDenials != 1 || n.cluster.Forwarded.Load() != 6 {
			t.Errorf("%d requests were forwarded, and the counts are %+v", n.cluster.Forwarded.Load(), s)
		}
	})
}

func TestUnconfirmedDecisionIsReplaced(t *testing.T) {
	forAllowAndCheck(t, func(t *testing.T, charge chargeFunc) {
		for loss, lose := range map[string]func(*testNode){
			"lease": func(n *testNode) { n.Ownership.NoLease = true },
			"slot":  func(n *testNode) { n.Ownership.Version++ },
		} {
			n := newTestCluster(t, policy.OnErrorClosed)
			n.onDurable = func() { lose(n) }
			if r, err := charge(t.Context(), n, keyOn(0, "k")); err != nil || r.Allowed != 0 || r.Source != decide.SourceFallback {
				t.Errorf("lost %s, fallback closed: %+v, %v", loss, r, err)
			}
			n = newTestCluster(t, policy.OnErrorError)
			n.onDurable = func() { lose(n) }
			if _, err := charge(t.Context(), n, keyOn(0, "k")); !errors.Is(err, decide.ErrOutcomeUnknown) || n.Stats().UnknownOutcomes != 1 {
				t.Errorf("lost %s, fallback error: %v, %+v", loss, err, n.Stats())
			}
		}
	})
}

func TestErrorKinds(t *testing.T) {
	forAllowAndCheck(t, func(t *testing.T, charge chargeFunc) {
		n := newTestCluster(t, policy.OnErrorError)
		expect := func(key []byte, want error) {
			t.Helper()
			_, err := charge(t.Context(), n, key)
			for _, kind := range []error{decide.ErrInvalid, decide.ErrStarting, decide.ErrNotExecuted, decide.ErrOutcomeUnknown} {
				if errors.Is(err, kind) != errors.Is(want, kind) {
					t.Errorf("got %q, want only the kind %q", err, want)
				}
			}
		}
		n.starting = errors.New("no leader")
		expect(keyOn(0, "k"), decide.ErrStarting)
		n.starting, n.cluster.Down[1] = nil, fmt.Errorf("%w: connection refused", decide.ErrNotExecuted)
		expect(keyOn(1, "k"), decide.ErrNotExecuted)
		n.cluster.Down[1] = errors.New("timeout")
		expect(keyOn(1, "k"), decide.ErrOutcomeUnknown)
		expect(nil, decide.ErrInvalid)
		expect([]byte(strings.Repeat("k", 33)), decide.ErrInvalid)
		if got := n.Stats().KeysTooLong; got != 1 {
			t.Errorf("%d keys were counted as too long, want 1", got)
		}
	})
}

func TestCancellation(t *testing.T) {
	forAllowAndCheck(t, func(t *testing.T, charge chargeFunc) {
		n, key := newTestCluster(t, policy.OnErrorError), keyOn(1, "k")
		ctx, cancel := context.WithTimeout(t.Context(), n.delay/2)
		defer cancel()
		// The first request is in flight when ctx expires. The second is never sent.
		for _, kind := range []error{decide.ErrOutcomeUnknown, decide.ErrNotExecuted} {
			if _, err := charge(ctx, n, key); !errors.Is(err, kind) || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v, want the deadline and %v", err, kind)
			}
		}
		if n.Stats().UnknownOutcomes != 0 {
			t.Error("a cancellation counts as a failure of the cluster, which raises an alert")
		}
		// The first request's reply arrives during this call, and must not be its result.
		if r, err := charge(t.Context(), n, key); err != nil || r.Remaining != 3 {
			t.Errorf("%+v, %v; want 3 remaining", r, err)
		}
	})
}

func TestGateForwardsOneOfManyCallers(t *testing.T) {
	forAllowAndCheck(t, func(t *testing.T, charge chargeFunc) {
		n, key := newTestCluster(t, policy.OnErrorError), keyOn(1, "k")
		for range 6 {
			if _, err := charge(t.Context(), n, key); err != nil {
				t.Fatal(err)
			}
		}
		<-time.After(time.Second) // the cached denial expires
		n.cluster.Forwarded.Store(0)
		var callers sync.WaitGroup
		for range 20 {
			callers.Go(func() {
				if r, err := charge(t.Context(), n, key); err != nil || r.Allowed != 0 {
					t.Errorf("%+v, %v", r, err)
				}
			})
			synctest.Wait()
		}
		callers.Wait()
		if got := n.cluster.Forwarded.Load(); got != 1 {
			t.Errorf("%d requests reached the owner, want 1", got)
		}
	})
}

// TestConcurrentChecksChargeAllOrNothing lets 40 clients on both nodes compete for the
// 100 units of one tier.
func TestConcurrentChecksChargeAllOrNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := newTestCluster(t, policy.OnErrorError)
		var total atomic.Int64
		var clients sync.WaitGroup
		for i := range 40 {
			clients.Go(func() {
				n := first.cluster.Nodes[i/2%2]
				about := policy.Request{Client: keyOn(i%2, fmt.Sprint(i)), Tier: []byte("free")}
				var allowed int64
				for range 4 {
					r, err := n.Check(t.Context(), &about, oneUnit)
					if err != nil {
						t.Error(err)
					}
					allowed += r.Allowed
				}
				total.Add(allowed)
				<-time.After(time.Second) // let the owners undo the charges of denied checks
				about.Tier = nil
				if r, err := n.Check(t.Context(), &about, limit.Request{}); err != nil || r.Remaining != 5-allowed {
					t.Errorf("client %d was allowed %d times, and has %+v, %v", i, allowed, r, err)
				}
			})
		}
		clients.Wait()
		if total.Load() != 100 {
			t.Errorf("%d requests were allowed, want 100", total.Load())
		}
	})
}
