package client_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/grpclimit"
	"github.com/rlserver/rlserver/client/httplimit"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// keyed returns the request of a visitor with an API key.
func keyed(address, key string) client.Request {
	request := from(address, "GET /")
	request.APIKey = key
	return request
}

// withPlans starts a server on which anybody has one unit, and acme, which has two keys, three.
func withPlans(t *testing.T, more ...client.Policy) (*server, *client.Client) {
	t.Helper()
	s, c := withPolicies(t, nil, append(more,
		client.Policy{Name: "anonymous", Limit: yearly(1)},
		client.Policy{Name: "pro", Tier: "pro", Bucket: "paid", Limit: yearly(3)},
	)...)
	setRecord(t, c, client.RecordChange{Name: "acme", Tier: new("pro"), AddKeys: []string{"s3cret-1", "s3cret-2"}})
	return s, c
}

func TestAPIKey(t *testing.T) {
	t.Parallel()
	_, c := withPlans(t)
	const visitor = "192.0.2.1"
	expect(t, c, keyed(visitor, "invented"), true, "anonymous")
	for _, key := range []string{"", "another", strings.Repeat("k", 100_000)} {
		expect(t, c, keyed(visitor, key), false, "anonymous")
	}
	// The cached denials of the address do not apply to its known keys.
	expect(t, c, keyed(visitor, "s3cret-1"), true, "pro")
	expect(t, c, keyed(visitor, "s3cret-2"), true, "pro")
	expect(t, c, keyed("192.0.2.2", "s3cret-1"), true, "pro")
	expect(t, c, keyed("192.0.2.3", "s3cret-2"), false, "pro")
	expect(t, c, keyed("192.0.2.3", "invented"), true, "anonymous")

	ctx, bucket := t.Context(), client.Bucket{Policy: "pro", Request: keyed(visitor, "s3cret-1")}
	if units, err := c.Refund(ctx, bucket, 1); units != 1 {
		t.Errorf("Refund: %d, %v", units, err)
	}
	if usage, _, err := c.Inspect(ctx, bucket); usage.Remaining != 1 {
		t.Errorf("Inspect: %+v, %v", usage, err)
	}
	if reset, err := c.ResetClient(ctx, bucket.Request); reset != 0 || err != nil {
		t.Errorf("ResetClient of a quota: %d, %v", reset, err)
	}
	if reset, err := c.Reset(ctx, bucket); !reset {
		t.Errorf("Reset: %v, %v", reset, err)
	}
}

func TestAPIKeyInReservation(t *testing.T) {
	t.Parallel()
	const lease = 5 * time.Minute
	_, c := withPlans(t, client.Policy{Name: "streams", Tier: "pro", Scope: "streams", Limit: concurrent(1, lease)})
	ctx := t.Context()
	r, err := c.ReserveCheck(ctx, keyed("192.0.2.1", "s3cret-1"), 1)
	if err != nil || !r.Allowed || r.Policy != "streams" {
		t.Fatalf("ReserveCheck: %+v, %v", r, err)
	}
	if got, err := r.RenewByHand(ctx)(); got != lease || err != nil {
		t.Errorf("the renewal found a lease of %s: %v", got, err)
	}
	if other, err := c.ReserveCheck(ctx, keyed("192.0.2.2", "s3cret-2"), 1); err != nil || other.Allowed {
		t.Errorf("a second stream: %+v, %v", other, err)
	}
	if shown := fmt.Sprintf("%v %+v %#v", r, r, r); strings.Contains(shown, "s3cret") {
		t.Errorf("the key is in %s", shown)
	}
	if _, err := r.Settle(ctx, 2); err != nil {
		t.Fatal(err)
	}
	used := map[string]int64{}
	for _, name := range []string{"acme", "192.0.2.1"} {
		usage, err := c.Usage(ctx, client.Request{Client: name})
		if err != nil {
			t.Fatal(err)
		}
		for _, row := range usage {
			used[row.Policy] = row.Used
		}
	}
	if got := fmt.Sprint(used); got != "map[anonymous:0 pro:2 streams:0]" {
		t.Errorf("the used units are %s", got)
	}
}

// TestAPIKeyInUndo checks that the customer gets back the units of a reservation whose reply was lost.
func TestAPIKeyInUndo(t *testing.T) {
	t.Parallel()
	s, direct := withPlans(t)
	p, err := servertest.NewProxy(servertest.Drop, "2", s.addr) // the cost
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	c := newClient(t, client.Options{Addrs: p.Addrs, Fallback: client.Fail})
	request := keyed("192.0.2.1", "s3cret-1")
	if _, err := c.ReserveCheck(t.Context(), request, 2); err == nil || strings.Contains(err.Error(), "s3cret") {
		t.Fatalf("%v, want an error without the key", err)
	}
	eventually(t, "the units are back", func() bool {
		usage, err := direct.Usage(t.Context(), request)
		return p.Sent() > 0 && err == nil && usage[0].Used == 0
	})
}

// TestAPIKeyInCluster checks that a key finds its bucket, although the client routes by the address.
func TestAPIKeyInCluster(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	nodes := newCluster(t, "--redirect")
	c := newClient(t, client.Options{Addrs: []string{nodes[0].addr, nodes[1].addr}})
	eventually(t, "a policy and a record", func() bool {
		_, policyErr := c.SetPolicy(t.Context(), client.Policy{Name: "pro", Tier: "pro", Limit: yearly(1)})
		_, err := c.SetRecord(t.Context(), client.RecordChange{Name: "acme", Tier: new("pro"), AddKeys: []string{"k"}})
		return policyErr == nil && err == nil
	})
	allowed := 0
	for i := range 20 {
		eventually(t, "a denial by the bucket's owner", func() bool {
			d, err := c.Check(t.Context(), keyed(fmt.Sprint("192.0.2.", i), "k"))
			counted := err == nil && d.Policy == "pro" && d.Source != client.FellBack
			if counted && d.Allowed {
				allowed++
			}
			return counted && !d.Allowed
		})
	}
	if allowed != 1 {
		t.Errorf("%d requests were allowed, want 1", allowed)
	}
}

func TestAPIKeyInFallback(t *testing.T) {
	t.Parallel()
	s, c := withPlans(t)
	setRecord(t, c, client.RecordChange{Name: "alice", Tier: new("pro")})
	alice := func(key string) client.Request { return client.Request{Client: "alice", APIKey: key} }
	learn(t, c, keyed("192.0.2.9", "invented"), "anonymous")
	learn(t, c, keyed("192.0.2.1", "s3cret-1"), "pro")
	for _, key := range []string{"a", "b", ""} {
		learn(t, c, alice(key), "pro")
	}
	s.kill(t)

	expect(t, c, keyed("192.0.2.1", "one"), true, "anonymous")
	for _, key := range []string{"two", "", "s3cret-2"} {
		expect(t, c, keyed("192.0.2.1", key), false, "anonymous")
	}
	for i, key := range []string{"a", "b", "c", "", "a"} {
		expect(t, c, alice(key), i < 3, "pro")
		d := expect(t, c, keyed("192.0.2.1", "s3cret-1"), i < 3, "pro")
		if d.Source != client.FellBack || strings.Contains(fmt.Sprintf("%+v", d), "s3cret") {
			t.Errorf("the decision is %+v", d)
		}
	}
	expect(t, c, client.Request{Client: "bob"}, true, "")
}

// TestFallbackKeepsRecordsApart checks the policies that can match only because of a record.
func TestFallbackKeepsRecordsApart(t *testing.T) {
	t.Parallel()
	one := yearly(1)
	s, c := withPolicies(t, nil,
		client.Policy{Name: "free", Tier: "free", Limit: one},
		client.Policy{Name: "wide", Limit: one},
		client.Policy{Name: "orgs", Tier: "team", Per: "org", Limit: one},
		client.Policy{Name: "staff", Exempt: true, Tier: "staff"},
		client.Policy{Name: "unpaid", Block: true, Tier: "unpaid"},
		client.Policy{Name: "abuse", Block: true, Client: "192.0.2.66"},
	)
	for _, tier := range []string{"other", "staff", "unpaid"} {
		setRecord(t, c, client.RecordChange{Name: tier, Tier: &tier, AddKeys: []string{tier}})
	}
	for _, name := range []string{"ada", "bob"} {
		setRecord(t, c, client.RecordChange{Name: name, Attrs: []client.Attr{{"org", name}}})
		learn(t, c, client.Request{Client: name, Tier: "team"}, "orgs")
	}
	learn(t, c, client.Request{Client: "carol", Tier: "free"}, "free")
	learn(t, c, client.Request{Client: "other", Tier: "free"}, "wide")
	learn(t, c, keyed("192.0.2.1", "staff"), "staff")
	expect(t, c, keyed("192.0.2.2", "unpaid"), false, "unpaid")
	expect(t, c, keyed("192.0.2.66", ""), false, "abuse")
	learn(t, c, keyed("192.0.2.66", "other"), "wide")
	s.kill(t)

	expect(t, c, client.Request{Client: "ada", Tier: "team"}, true, "orgs")
	expect(t, c, client.Request{Client: "bob", Tier: "team"}, true, "orgs")
	expect(t, c, client.Request{Client: "dave", Tier: "team"}, true, "")
	expect(t, c, client.Request{Client: "dave", Tier: "free"}, true, "free")
	expect(t, c, client.Request{Client: "other", Tier: "free"}, true, "wide")
	expect(t, c, keyed("192.0.2.1", "staff"), true, "staff")
	expect(t, c, keyed("192.0.2.1", "invented"), true, "wide")
	expect(t, c, keyed("192.0.2.2", "unpaid"), false, "unpaid")
	expect(t, c, keyed("192.0.2.2", ""), true, "wide")
	expect(t, c, keyed("192.0.2.66", "invented"), false, "abuse")
	expect(t, c, keyed("192.0.2.66", "other"), true, "wide")
}

func TestAPIKeyInMiddleware(t *testing.T) {
	t.Parallel()
	_, c := withPlans(t)
	rule := httplimit.Rule{APIKey: httplimit.Header("Authorization")}
	send := func(value string) string {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil)
		r.Header.Set("Authorization", value)
		httplimit.Middleware(c, rule)(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w, r)
		return fmt.Sprint(w.Code, " ", w.Header().Get("X-RateLimit-Limit"))
	}
	for _, step := range [][2]string{
		{"Bearer invented", "200 1"},
		{"", "429 1"},
		{strings.Repeat("k", 100_000), "429 1"},
		{"bearer s3cret-1", "200 3"},
		{"s3cret-2", "200 3"},
	} {
		if got := send(step[0]); got != step[1] {
			t.Errorf("%.20q: got %s, want %s", step[0], got, step[1])
		}
	}
	var failure error
	rule.Limit = client.PerHour(1)
	rule.Failed = func(_ *http.Request, err error) { failure = err }
	if got := send("s3cret-1"); got != "500 " || !errors.Is(failure, client.ErrInvalid) {
		t.Errorf("with a Limit: %s, %v", got, failure)
	}
}

func TestAPIKeyInInterceptor(t *testing.T) {
	t.Parallel()
	_, c := withPlans(t)
	rule := grpclimit.Rule{APIKey: grpclimit.Metadata("authorization")}
	expectCode := func(value string, want codes.Code) {
		t.Helper()
		ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs("authorization", value))
		handler := func(context.Context, any) (any, error) { return "reply", nil }
		_, err := grpclimit.UnaryServer(c, rule)(ctx, nil, &grpc.UnaryServerInfo{FullMethod: "/a.B/C"}, handler)
		if status.Code(err) != want {
			t.Errorf("%s: %v, want %s", value, err, want)
		}
	}
	expectCode("one", codes.OK)
	expectCode("two", codes.ResourceExhausted)
	expectCode("Bearer s3cret-1", codes.OK)
	setRecord(t, c, client.RecordChange{Name: "bob", AddKeys: []string{"bobs-key"}})
	expectCode("Token bobs-key s3cret-1", codes.InvalidArgument)
	rule.Limit = client.PerHour(1)
	expectCode("Bearer s3cret-1", codes.Internal)
}
