package client_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/redis/rueidis"

	"github.com/rlserver/rlserver/client"
)

// withPolicies starts a server with policies, and returns it and a client.
func withPolicies(t *testing.T, flags []string, policies ...client.Policy) (*server, *client.Client) {
	t.Helper()
	s := newServer(t, flags...)
	c := newClient(t, client.Options{Addrs: []string{s.addr}})
	for _, p := range policies {
		if _, err := c.SetPolicy(t.Context(), p); err != nil {
			t.Fatalf("%s: %v", p.Name, err)
		}
	}
	return s, c
}

// expect checks that a request is allowed or denied by the named policy, or by none.
func expect(t *testing.T, c *client.Client, r client.Request, allowed bool, policy string) client.Decision {
	t.Helper()
	d, err := c.Check(t.Context(), r)
	if err != nil || d.Allowed != allowed || d.Policy != policy {
		t.Errorf("%+v: %+v, %v; want allowed %t by %q", r, d, err, allowed, policy)
	}
	return d
}

// learn repeats a request without a cost, until a fallback would apply the named policy to it.
func learn(t *testing.T, c *client.Client, r client.Request, policy string) {
	t.Helper()
	eventually(t, fmt.Sprintf("policy %s for %+v", policy, r), func() bool {
		_, err := c.Check(t.Context(), r, client.Cost(0))
		return err == nil && c.HasCachedPolicy(r, policy)
	})
}

// from returns the request of a visitor without an account.
func from(address, uri string) client.Request {
	return client.Request{Client: address, Address: address, URI: uri}
}

func addresses(values ...string) (attrs []client.Attr) {
	for _, value := range values {
		attrs = append(attrs, client.Attr{Name: "address", Value: value})
	}
	return attrs
}

func TestConditionsRoundTrip(t *testing.T) {
	t.Parallel()
	policies := []client.Policy{
		{Name: "a", Limit: client.PerHour(1), Clients: []string{"ada", "bob"}, Tiers: []string{"gold", "pro"}},
		{Name: "b", Limit: client.PerHour(1), Tier: "pro", Per: "address", Prefix4: 24, Prefix6: 48},
		{Name: "c", Exempt: true, Endpoints: []string{"GET /health", "GET /ready"}},
		{Name: "d", Exempt: true, Scope: "default", Attrs: addresses("198.51.100.0/24", "2001:db8::/48")},
	}
	_, c := withPolicies(t, nil, policies...)
	var listed []client.Policy
	for p, err := range c.Policies(t.Context()) {
		got, _, getErr := c.Policy(t.Context(), p.Name)
		version, setErr := c.SetPolicy(t.Context(), p)
		if err := errors.Join(err, getErr, setErr); err != nil || version != p.Version || !cmp.Equal(p, got) {
			t.Errorf("%+v is read as %+v and rewritten as version %d: %v", p, got, version, err)
		}
		p.Version = 0
		listed = append(listed, p)
	}
	if diff := cmp.Diff(policies, listed); diff != "" {
		t.Error(diff)
	}

	joined := client.Policy{Name: "e", Block: true, Client: "ada", Clients: []string{"bob"}, Tiers: []string{"pro"}}
	_, setErr := c.SetPolicy(t.Context(), joined)
	got, _, err := c.Policy(t.Context(), "e")
	want := client.Policy{Name: "e", Block: true, Clients: []string{"ada", "bob"}, Tier: "pro", Version: got.Version}
	if diff := cmp.Diff(want, got); diff != "" || setErr != nil || err != nil {
		t.Error(diff, setErr, err)
	}
}

func TestInvalidConditions(t *testing.T) {
	t.Parallel()
	_, c := withPolicies(t, nil)
	names := make([]string, 5000) // more than the client reads at once
	for i := range names {
		names[i] = fmt.Sprint("user", i)
	}
	long := slices.Repeat([]string{strings.Repeat("a", 60_000)}, 20)
	for _, tc := range []struct {
		policy client.Policy
		want   string
	}{
		{client.Policy{Block: true, Clients: []string{}}, "Clients is empty"},
		{client.Policy{Exempt: true, Tier: "pro", Tiers: []string{}}, "Tiers is empty"},
		{client.Policy{Exempt: true, Endpoints: []string{}}, "Endpoints is empty"},
		{client.Policy{Exempt: true, Clients: []string{""}}, "CLIENT"},
		{client.Policy{Exempt: true, Tiers: []string{""}}, "TIER"},
		{client.Policy{Exempt: true, Endpoints: []string{""}}, "ENDPOINT"},
		{client.Policy{Exempt: true, Limit: client.PerHour(1)}, "Exempt"},
		{client.Policy{Exempt: true, Block: true}, "Exempt"},
		{client.Policy{Limit: client.PerHour(1), Prefix4: 33}, "PREFIX4"},
		{client.Policy{Block: true, Clients: names}, "rlserver policies apply"},
		{client.Policy{Block: true, Clients: names[:510], Force: true}, "1025 arguments"},
		{client.Policy{Block: true, Clients: long}, "rlserver policies apply"},
	} {
		tc.policy.Name = "p"
		_, err := c.SetPolicy(t.Context(), tc.policy)
		if !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%v, want an error with %q", err, tc.want)
		}
	}
	if _, err := c.SetPolicy(t.Context(), client.Policy{Name: "p", Block: true, Clients: names[:510]}); err != nil {
		t.Errorf("a command of 1,024 arguments: %v", err)
	}
}

func TestVisitorRequests(t *testing.T) {
	t.Parallel()
	s, c := withPolicies(t, nil,
		client.Policy{Name: "login", Endpoint: "POST /login", Limit: client.PerHour(1)},
		client.Policy{Name: "host", Block: true, Scope: "blocks", Attrs: addresses("2001:db8::bad")},
		client.Policy{Name: "admin", Exempt: true, Client: "2001:db8::ad"},
	)
	ctx := t.Context()
	expect(t, c, from("[2001:db8::1]:1000", "POST /Login/?next=a"), true, "login")
	expect(t, c, from("[2001:db8::2]:1000", "POST /login"), false, "login")
	eventually(t, "a cached denial, for any port and query", func() bool {
		expect(t, c, from("[2001:db8::2]:1000", "POST /login?a"), false, "login")
		return expect(t, c, from("[2001:DB8::2]:1001", "POST /%6Cogin?b"), false, "login").Source == client.Remembered
	})
	expect(t, c, from("2001:db8::ad", "POST /login"), true, "admin")
	expect(t, c, from("2001:db8::bad", "GET /"), false, "host")
	expect(t, c, from("2001:db8::1", "GET /"), true, "")

	bucket := client.Bucket{Policy: "login", Request: from("2001:db8::3", "POST /login?c")}
	if usage, found, err := c.Inspect(ctx, bucket); !found || usage.Remaining != 0 {
		t.Errorf("Inspect: %+v, %t, %v", usage, found, err)
	}
	if units, err := c.Refund(ctx, bucket, 1); units != 1 {
		t.Errorf("Refund: %d, %v", units, err)
	}
	r, err := c.ReserveCheck(ctx, from("2001:db8::4", "POST //LOGIN"), 1)
	if err != nil || !r.Allowed || r.Policy != "login" {
		t.Fatalf("ReserveCheck: %+v, %v", r, err)
	}
	if d, err := r.Settle(ctx, 0); d.Policy != "login" || d.Remaining != 1 {
		t.Errorf("Settle: %+v, %v", d, err)
	}

	// A fallback must not allow what the server would refuse.
	s.kill(t)
	for _, request := range []client.Request{
		{Client: "ada", URI: "GET /%2e%2e/login"},
		{Client: "ada", URI: "GET /%zz"},
		{Client: "ada", URI: "GET /" + strings.Repeat("a", 2048)},
		{Client: "ada", URI: "GET /", Endpoint: "GET /"},
		{Client: "ada", Address: "2001:db8::/64"},
	} {
		_, checkErr := c.Check(ctx, request)
		_, reserveErr := c.ReserveCheck(ctx, request, 1)
		_, resetErr := c.ResetClient(ctx, request)
		for _, err := range []error{checkErr, reserveErr, resetErr} {
			if !errors.Is(err, client.ErrInvalid) {
				t.Errorf("%.100v: %v", request, err)
			}
		}
	}
}

// TestFallbackReach checks that a fallback applies a policy only to the senders that it can match.
func TestFallbackReach(t *testing.T) {
	t.Parallel()
	one := client.PerHour(1)
	s, c := withPolicies(t, nil,
		client.Policy{Name: "all", Limit: one},
		client.Policy{Name: "list", Limit: one, Clients: []string{"ada", "bob"}},
		client.Policy{Name: "range", Limit: one, Client: "2001:db8:1::/48"},
		client.Policy{Name: "attr", Limit: one, Attrs: addresses("2001:db8:2::/48")},
		client.Policy{Name: "host", Limit: one, Attrs: addresses("2001:db8:3::1")},
		client.Policy{Name: "abuse", Block: true, Client: "2001:db8:4::1"},
		client.Policy{Name: "office", Exempt: true, Attrs: addresses("2001:db8:5::1")},
	)
	learn(t, c, from("192.0.2.1", "/a"), "all")
	learn(t, c, client.Request{Client: "ada", Address: "192.0.2.1", URI: "/a"}, "list")
	learn(t, c, from("2001:db8:1::1", "/a"), "range")
	learn(t, c, from("2001:db8:2::1", "/a"), "attr")
	learn(t, c, from("2001:db8:3::1", "/a"), "host")
	learn(t, c, from("2001:db8:5::1", "/a"), "office")
	expect(t, c, from("2001:db8:4::1", "/a"), false, "abuse")
	s.kill(t)

	expect(t, c, client.Request{Client: "ada", Address: "192.0.2.2", URI: "/a"}, true, "list")
	expect(t, c, client.Request{Client: "eve", Address: "192.0.2.1", URI: "/a"}, true, "all")
	for _, step := range []struct {
		address, uri string
		allowed      bool
		policy       string
	}{
		{"2001:db8:1::2", "/a", true, "range"},
		{"2001:db8:1::3", "/A/", false, "range"},
		{"2001:db8:2::2", "/a", true, "attr"},
		{"2001:db8:2::3", "/a;b", false, "attr"},
		{"2001:db8:3::1", "/a", true, "host"},
		{"2001:db8:3::2", "/a", true, "all"},
		{"2001:db8:4::1", "/A/?b", false, "abuse"},
		{"2001:db8:4::2", "/a", true, "all"},
		{"2001:db8:5::2", "/a", true, "all"},
		{"2001:db8:5::3", "/a", false, "all"},
		{"2001:db8:5::1", "/a", true, "office"},
		{"[2001:db8:5::1]:80", "/a?b", true, "office"},
	} {
		expect(t, c, from(step.address, step.uri), step.allowed, step.policy)
	}
}

// TestFallbackGroups checks that the Local fallback and the server count the same requests together.
func TestFallbackGroups(t *testing.T) {
	t.Parallel()
	one := client.PerHour(1)
	s, c := withPolicies(t, nil,
		client.Policy{Name: "net", Limit: one, Tier: "net", Per: "address", Prefix4: 24, Prefix6: 48},
		client.Policy{Name: "fine", Limit: one, Tier: "fine", Prefix6: 112},
		client.Policy{Name: "plain", Limit: one, Tier: "plain", Per: "address"},
		client.Policy{Name: "path", Limit: one, Tier: "path", Per: "endpoint", Endpoint: "/a/b"},
	)
	for _, source := range []client.Source{client.Counted, client.FellBack} {
		for _, step := range []struct {
			policy, address, uri string
			allowed              bool
		}{
			{"net", "192.0.2.1", "/", true},
			{"net", "[::ffff:192.0.2.200]:1", "/", false},
			{"net", "198.51.100.1", "/", true},
			{"net", "2001:db8:1:1::1", "/", true},
			{"net", "2001:db8:1:2::1", "/", false},
			{"net", "2001:db8:2::1", "/", true},
			{"fine", "2001:db8::1:1", "/", true},
			{"fine", "2001:db8::1:2", "/", false},
			{"fine", "2001:db8::2:1", "/", true},
			{"plain", "2001:db8::1", "/", true},
			{"plain", "2001:db8::2", "/", false},
			{"plain", "2001:db8:0:1::1", "/", true},
			{"path", "192.0.2.1", "/a/b", true},
			{"path", "192.0.2.1", "//A%2Fb;c/", false},
		} {
			request := from(step.address, step.uri)
			request.Tier = step.policy
			if source == client.Counted {
				learn(t, c, request, step.policy)
			}
			// The denial cache would answer before the fallback.
			d, err := c.ReserveCheck(t.Context(), request, 1)
			if err != nil || d.Allowed != step.allowed || d.Policy != step.policy || d.Source != source {
				t.Fatalf("%+v: %+v, %v", step, d, err)
			}
			if err := d.Release(t.Context()); err != nil {
				t.Error(err)
			}
		}
		if source == client.Counted {
			s.kill(t)
		}
	}
}

func TestExemptions(t *testing.T) {
	t.Parallel()
	s, c := withPolicies(t, nil,
		client.Policy{Name: "all", Limit: client.PerHour(1), OnError: client.Closed},
		client.Policy{Name: "probes", Exempt: true, Endpoint: "GET /health"},
		client.Policy{Name: "staff", Exempt: true, Clients: []string{"ada", "bob"}},
		client.Policy{Name: "trial", Exempt: true, Client: "eve", ExpiresIn: time.Hour},
	)
	ctx := t.Context()
	ada, health := client.Request{Client: "ada"}, from("192.0.2.1", "GET /health")
	r, err := c.ReserveCheck(ctx, ada, 5)
	if err != nil || !r.Allowed || r.Policy != "staff" || r.Granted != 5 || r.Units != 0 {
		t.Fatalf("ReserveCheck: %+v, %v", r, err)
	}
	if lease, ok := r.ShortestLease(ctx); lease != 10*time.Minute || !ok {
		t.Errorf("the lease is %s, %t", lease, ok)
	}
	if d, err := r.Settle(ctx, 7); !d.Allowed || d.Policy != "staff" {
		t.Errorf("Settle: %+v, %v", d, err)
	}
	if d, err := c.Check(ctx, ada, client.Cost(5), client.AtMost()); d.Granted != 5 {
		t.Errorf("AtMost: %+v, %v", d, err)
	}
	learn(t, c, client.Request{Client: "mallory"}, "all")
	learn(t, c, from("192.0.2.1", "GET //health"), "all")
	learn(t, c, ada, "staff")
	learn(t, c, health, "probes")
	learn(t, c, client.Request{Client: "eve"}, "trial")
	if !c.CachedPolicyExpires(client.Request{Client: "eve"}, time.Hour+time.Minute) {
		t.Error("the fallback would keep an exemption after it has expired")
	}
	learn(t, c, client.Request{Client: "trudy"}, "all")
	for _, policy := range []client.Policy{{Exempt: true}, {Exempt: true, Mode: "off"}} {
		policy.Name, policy.Client = "former", "trudy"
		if _, err := c.SetPolicy(ctx, policy); err != nil {
			t.Fatal(err)
		}
		learn(t, c, client.Request{Client: "trudy"}, map[string]string{"": "former", "off": "all"}[policy.Mode])
	}
	s.kill(t)

	expect(t, c, ada, true, "staff")
	expect(t, c, health, true, "probes")
	for _, request := range []client.Request{
		{Client: "mallory"},
		{Client: "trudy"},
		from("192.0.2.1", "GET //health"), from("192.0.2.1", "GET /HEALTH"), from("192.0.2.1", "GET /health#/../a"),
	} {
		expect(t, c, request, false, "all")
	}
	if d, err := c.Check(ctx, ada, client.OnError(client.Closed)); d.Allowed || d.Policy != "" || err != nil {
		t.Errorf("with the Closed fallback: %+v, %v", d, err)
	}
}

// TestLongListIsFetchedOnce checks that decisions and lease lookups share one fetch of a policy.
// tests/server has the longest lists.
func TestLongListIsFetchedOnce(t *testing.T) {
	t.Parallel()
	names := make([]string, 200)
	for i := range names {
		names[i] = fmt.Sprint("user", i)
	}
	s, c := withPolicies(t, nil, client.Policy{Name: "list", Limit: client.PerHour(1), Clients: names})
	var lookups sync.WaitGroup
	for _, name := range names[:8] {
		lookups.Go(func() {
			r, err := c.ReserveCheck(t.Context(), client.Request{Client: name}, 1)
			if err != nil || r.Policy != "list" {
				t.Errorf("%s: %+v, %v", name, r, err)
				return
			}
			r.RenewByHand(t.Context()) // a background lookup could time out on a busy machine
			if _, ok := r.ShortestLease(t.Context()); !ok {
				t.Errorf("%s: no lease", name)
			}
			if err := r.Release(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	lookups.Wait()
	learn(t, c, client.Request{Client: names[len(names)-1]}, "list")
	stats := commandStats(t, rueidis.ClientOption{InitAddress: []string{s.addr}, DisableCache: true})
	if !strings.Contains(stats, "cmdstat_rl.policy.get:calls=1,") {
		t.Errorf("want one RL.POLICY.GET, got\n%s", stats)
	}
	if p, _, err := c.Policy(t.Context(), "list"); len(p.Clients) != len(names) {
		t.Errorf("%d clients, %v", len(p.Clients), err)
	}
}
