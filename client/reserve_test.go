package client_test

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// yearly returns a limit that refills no unit during a test.
func yearly(units int64) client.Limit {
	return client.Limit{Units: units, Window: 365 * 24 * time.Hour}
}

func concurrent(units int64, lease time.Duration) client.Limit {
	return client.Limit{Units: units, Window: lease, Algorithm: client.Concurrency}
}

// withServer starts a server with the policies, and returns a client for it.
func withServer(t *testing.T, options client.Options, policies ...client.Policy) (*client.Client, *server) {
	t.Helper()
	s := newServer(t)
	options.Addrs = []string{s.addr}
	c := newClient(t, options)
	for _, policy := range policies {
		setPolicy(t, c, policy)
	}
	return c, s
}

// setPolicy stores policy in a scope of its own, so that it applies in addition to other policies.
func setPolicy(t *testing.T, c *client.Client, policy client.Policy) {
	t.Helper()
	policy.Scope = policy.Name
	if _, err := c.SetPolicy(t.Context(), policy); err != nil {
		t.Fatal(err)
	}
}

func reserve(t *testing.T, c *client.Client, key string, limit client.Limit, estimate int64, options ...client.Option) *client.Reservation {
	t.Helper()
	r, err := c.Reserve(t.Context(), key, limit, estimate, options...)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func remaining(t *testing.T, c *client.Client, key string, limit client.Limit) int64 {
	t.Helper()
	d, err := c.Allow(t.Context(), key, limit, client.Cost(0))
	if err != nil {
		t.Fatal(err)
	}
	return d.Remaining
}

// usedByAda returns the units that the client "ada" uses under a policy.
func usedByAda(t *testing.T, c *client.Client, policy string) int64 {
	t.Helper()
	usage, _, err := c.Inspect(t.Context(), client.Bucket{Policy: policy, Request: client.Request{Client: "ada"}})
	if err != nil {
		t.Fatal(err)
	}
	return usage.Limit.Units - usage.Remaining
}

// TestSettle reserves an estimated cost and then settles it, which replaces the estimate with the
// true cost. It expects the same remaining units from a server and from the Local fallback.
func TestSettle(t *testing.T) {
	t.Parallel()
	c, s := withServer(t, client.Options{})
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	run := func(t *testing.T) {
		for _, tc := range []struct {
			key                           string
			limit                         client.Limit
			estimate, during, cost, after int64
			options                       []client.Option
			err                           error
		}{
			{"less", yearly(10), 4, 6, 1, 9, nil, nil},
			{"more", yearly(10), 4, 6, 7, 3, nil, nil},
			{"debt", yearly(10), 4, 6, 70, 0, nil, nil},
			{"denied", yearly(10), 11, 10, 5, 10, nil, nil},
			{"peek", yearly(10), 4, 10, 5, 10, []client.Option{client.Peek()}, nil},
			{"partial", yearly(10), 40, 0, 5, 5, []client.Option{client.AtMost()}, nil},
			{"negative", yearly(10), 4, 6, -1, 6, nil, client.ErrInvalid},
			{"held", concurrent(3, time.Hour), 2, 1, 2, 3, nil, nil},
		} {
			r := reserve(t, c, tc.key, tc.limit, tc.estimate, tc.options...)
			during := remaining(t, c, tc.key, tc.limit)
			_, err := r.Settle(canceled, tc.cost)
			err = errors.Join(err, r.Release(canceled))
			if after := remaining(t, c, tc.key, tc.limit); during != tc.during || after != tc.after || !errors.Is(err, tc.err) {
				t.Errorf("%s: remaining %d, then %d, %v; want %d, then %d, %v", tc.key, during, after, err, tc.during, tc.after, tc.err)
			}
		}
		one := concurrent(1, time.Hour)
		for range 2 {
			first, second := reserve(t, c, "one", one, 1), reserve(t, c, "one", one, 1)
			if err := first.Release(canceled); err != nil || !first.Allowed || second.Allowed {
				t.Errorf("allowed %t and %t, %v; want only the first", first.Allowed, second.Allowed, err)
			}
		}
		if _, err := c.Allow(t.Context(), "one", one); !errors.Is(err, client.ErrNeedsReservation) {
			t.Errorf("Allow with Concurrency: %v", err)
		}
	}
	t.Run("server", run)
	s.kill(t)
	t.Run("fallback", run)
}

func TestSettleClearsDenial(t *testing.T) {
	t.Parallel()
	c, _ := withServer(t, client.Options{})
	r := reserve(t, c, "k", yearly(1), 1)
	// The reservation holds the only unit, so this call is denied and the client caches the denial.
	_, _ = c.Allow(t.Context(), "k", yearly(1))
	if second := reserve(t, c, "k", yearly(1), 1); second.Source != client.Counted {
		t.Errorf("a reservation was %s", second.Source)
	}
	_, _ = r.Settle(t.Context(), 0)
	if d, err := c.Allow(t.Context(), "k", yearly(1)); !d.Allowed {
		t.Errorf("after Settle: %+v, %v", d, err)
	}
}

func TestRenewal(t *testing.T) {
	t.Parallel()
	servertest.Long(t)
	streams := concurrent(100, 2*time.Second)
	c, _ := withServer(t, client.Options{}, client.Policy{Name: "rate", Limit: yearly(2)}, client.Policy{Name: "streams", Limit: streams})
	fixed := reserve(t, c, "k", streams, 1)
	r, err := c.ReserveCheck(t.Context(), client.Request{Client: "ada"}, 1)
	if err != nil || r.Policy != "rate" {
		t.Fatalf("got %+v, %v; want a decision that does not show the lease", r, err)
	}
	if lease, ok := r.ShortestLease(t.Context()); !ok || lease != streams.Window {
		t.Errorf("lease = %s, %t", lease, ok)
	}
	servertest.Always(t, 3*time.Second, "the units are held", func() bool {
		return usedByAda(t, c, "streams") == 1 && usedByAda(t, c, "rate") == 1 && remaining(t, c, "k", streams) == 99
	})
	if err := errors.Join(r.Release(t.Context()), fixed.Release(t.Context())); err != nil {
		t.Error(err)
	}
}

func TestForgottenReservation(t *testing.T) {
	t.Parallel()
	causes := make(chan error, 10)
	events := client.Events{ReservationFailed: func(_ string, cause error) { causes <- cause }}
	c, _ := withServer(t, client.Options{MaxHold: 50 * time.Millisecond, Events: events})
	short, long := concurrent(1, 60*time.Millisecond), concurrent(1, time.Hour)
	kept := reserve(t, c, "kept", short, 1)
	eventually(t, "the lease to expire", func() bool { return len(causes) > 0 && remaining(t, c, "kept", short) == 1 })
	if cause := <-causes; !strings.Contains(cause.Error(), "MaxHold") {
		t.Error(cause)
	}
	runtime.KeepAlive(kept)

	reserve(t, c, "dropped", long, 1)
	eventually(t, "the release", func() bool {
		runtime.GC()
		return remaining(t, c, "dropped", long) == 1
	})
}

func TestReservationLosesReply(t *testing.T) {
	t.Parallel()
	direct, s := withServer(t, client.Options{})
	for _, tc := range []struct {
		key      string
		word     string // the proxy drops the replies to commands with this argument
		fallback client.Fallback
		sends    int
		want     int64
	}{
		{"denied", "40", client.Closed, 1, 100},
		{"failed", "40", client.Fail, 1, 100},
		{"allowed", "40", client.Open, 1, 93},
		{"settled", "END", client.Local, 3, 93},
	} {
		p, err := servertest.NewProxy(servertest.Drop, tc.word, s.addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Close)
		c := newClient(t, client.Options{Addrs: p.Addrs, Fallback: tc.fallback})
		r, err := c.Reserve(t.Context(), tc.key, yearly(100), 40)
		if err == nil {
			_, err = r.Settle(t.Context(), 7)
		}
		if (err != nil) != (tc.fallback == client.Fail) {
			t.Errorf("%s: error %v", tc.key, err)
		}
		eventually(t, "the final cost of "+tc.key, func() bool {
			return p.Sent() >= tc.sends && remaining(t, direct, tc.key, yearly(100)) == tc.want
		})
	}
}

func TestAttrCostInFallback(t *testing.T) {
	t.Parallel()
	monthly := client.Limit{Units: 100, Algorithm: client.FixedWindow}
	c, s := withServer(t, client.Options{}, client.Policy{Name: "tokens", Limit: monthly, Months: 1, Cost: "tokens"})
	ada := client.Request{Client: "ada"}
	// The denial of 101 tokens must not be cached, or the request for 1 token would be denied too.
	for _, tokens := range []int64{101, 1} {
		if d, err := c.Check(t.Context(), ada, client.AttrCost("tokens", tokens)); d.Allowed != (tokens == 1) {
			t.Errorf("%d tokens: %+v, %v", tokens, d, err)
		}
	}
	eventually(t, "the cached policy", func() bool { return c.HasCachedPolicy(ada, "tokens") })
	s.kill(t)
	for _, want := range []int64{60, 53} {
		r, err := c.ReserveCheck(t.Context(), ada, 1, client.AttrCost("tokens", 40))
		if err != nil || r.Remaining != want || r.Granted != 1 {
			t.Fatalf("got %+v, %v; want %d remaining", r, err, want)
		}
		_, _ = r.Settle(t.Context(), 1, client.AttrCost("tokens", 7))
	}
}

func TestPolicyRoundTrip(t *testing.T) {
	t.Parallel()
	c, _ := withServer(t, client.Options{})
	quota := client.Limit{Units: 5, Algorithm: client.FixedWindow}
	for _, want := range []client.Policy{
		{Limit: quota, Months: 3, Anchor: "2026-01-31T09:00", Zone: "Europe/Berlin", Cost: "tokens"},
		{Limit: quota, Months: 12},
		{Limit: concurrent(5, time.Minute)},
	} {
		want.Name, want.Scope = "p", "p"
		setPolicy(t, c, want)
		got, _, err := c.Policy(t.Context(), "p")
		want.Version = got.Version
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%v\n%s", err, diff)
		}
	}
	for field, policy := range map[string]client.Policy{
		"OnError": {Limit: yearly(1), OnError: client.Fail + 1},
		"Months":  {Limit: quota, Months: 13},
		"Window":  {Limit: yearly(1), Months: 1},
	} {
		if _, err := c.SetPolicy(t.Context(), policy); !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), field) {
			t.Errorf("invalid %s: %v", field, err)
		}
	}
}

func TestDuplicateAddress(t *testing.T) {
	t.Parallel()
	addr := options.Addrs[0]
	if up := newClient(t, client.Options{Addrs: []string{addr, addr, addr}}).NodesUp(); up != 1 {
		t.Errorf("%d nodes are up, want 1", up)
	}
}
