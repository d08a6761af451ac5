package client_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/httplimit"
)

func get(name, target string) client.Request {
	return client.Request{Client: name, URI: "GET " + target}
}

func withQueryPolicies(t *testing.T) (*server, *client.Client) {
	t.Helper()
	full := []client.Attr{{Name: "query.full", Value: "1"}}
	return withPolicies(t, nil,
		client.Policy{Name: "search", Endpoint: "/search", Per: "query.q", Limit: yearly(1)},
		client.Policy{Name: "feed", Endpoint: "/feed", Per: "-", Fair: "query.app", Limit: yearly(10)},
		client.Policy{Name: "repos", Endpoint: "/repos/*/**", Per: "path.1", Limit: yearly(1)},
		client.Policy{Name: "list", Endpoint: "/list", Limit: yearly(3)},
		client.Policy{Name: "full", Endpoints: []string{"/list", "/export"}, Attrs: full, Limit: yearly(1)},
		client.Policy{Name: "closed", Endpoint: "/debug", Attrs: full, Block: true},
		client.Policy{Name: "credits", Endpoint: "/report", Cost: "price", Limit: yearly(9)},
		client.Policy{Name: "dear", Endpoint: "/report", Attrs: full, Price: new(int64(5))},
	)
}

func TestDenialServesNoOtherQuery(t *testing.T) {
	t.Parallel()
	_, c := withQueryPolicies(t)
	for _, tc := range []struct{ denied, by, other, otherBy string }{
		{"/search?q=a", "search", "/search?q=b", "search"},
		{"/search", "search", "/search?q=c", "search"},
		{"/feed?app=a", "feed", "/feed?app=b", "feed"},
		{"/list?full=1", "full", "/list?full=0", "list"},
		{"/debug?full=1", "closed", "/debug", ""},
		{"/report?full=1", "credits", "/report", "credits"},
	} {
		eventually(t, "a cached denial of "+tc.denied, func() bool {
			d, _ := c.Check(t.Context(), get("ada", tc.denied))
			return d.Source == client.Remembered && (d.Units == 0 || c.HasFetched(d))
		})
		expect(t, c, get("ada", tc.denied), false, tc.by)
		expect(t, c, get("ada", tc.other), true, tc.otherBy)
	}
}

func TestQueryGetsNothingInAnOutage(t *testing.T) {
	t.Parallel()
	s, c := withQueryPolicies(t)
	learn(t, c, get("ada", "/search?q=a"), "search")
	learn(t, c, get("ada", "/repos/go/issues"), "repos")
	learn(t, c, get("ada", "/list"), "list")
	eventually(t, "the policy full", func() bool {
		d, _ := c.Check(t.Context(), get("ada", "/export?full=1"), client.Cost(0))
		return c.HasFetched(d)
	})
	expect(t, c, get("bob", "/list?full=1"), true, "full")
	expect(t, c, get("eve", "/export?full=1"), true, "full")
	expect(t, c, get("eve", "/debug?full=1"), false, "closed")
	s.kill(t)

	for _, step := range []struct {
		client, target string
		allowed        bool
		policy         string
	}{
		{"bob", "/search?q=b", true, "search"},
		{"bob", "/search?q=c", false, "search"},
		{"bob", "/search?q=%&q=" + strings.Repeat("x", 100_000), false, "search"},
		{"eve", "/search?q=b", true, "search"},
		{"bob", "/repos/go/issues", true, "repos"},
		{"bob", "/repos/%47o;v=1/issues?a", false, "repos"},
		{"bob", "/repos/go%20/issues", false, "repos"},
		{"bob", "/list?full=1", true, "list"},
		{"eve", "/export?full=1", true, "full"},
		{"eve", "/Export?full=1&a", false, "full"},
		{"eve", "/export", true, ""},
		{"bob", "/export?a", true, ""},
		{"eve", "/debug?full=1&a", false, "closed"},
	} {
		expect(t, c, get(step.client, step.target), step.allowed, step.policy)
	}
}

func TestEveryCallSendsTheQuery(t *testing.T) {
	t.Parallel()
	_, c := withQueryPolicies(t)
	ctx, request := t.Context(), get("ada", "/search?q=a")
	r, err := c.ReserveCheck(ctx, request, 1)
	if err != nil {
		t.Fatal(err)
	}
	if usage, err := c.Usage(ctx, request); len(usage) != 1 || usage[0].Used != 1 {
		t.Errorf("Usage: %+v, %v", usage, err)
	}
	if _, err := r.Settle(ctx, 0); err != nil {
		t.Fatal(err)
	}
	expect(t, c, request, true, "search")
	if units, err := c.Refund(ctx, client.Bucket{Policy: "search", Request: request}, 1); units != 1 {
		t.Errorf("Refund: %d, %v", units, err)
	}
}

func TestErrorsQuoteNoQuery(t *testing.T) {
	t.Parallel()
	_, c := withQueryPolicies(t)
	for _, target := range []string{"search?token=secret", "/search?q=secret1&q=secret2&token=secret"} {
		_, err := c.Check(t.Context(), get("ada", target))
		if !errors.Is(err, client.ErrInvalid) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", target, err)
		}
	}
}

func TestEditedQueryIsChargedOnce(t *testing.T) {
	t.Parallel()
	_, c := withQueryPolicies(t)
	limited := httplimit.Middleware(c, httplimit.Rule{})
	w := httptest.NewRecorder()
	limited(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.URL.RawQuery = "q=a"
		limited(http.NotFoundHandler()).ServeHTTP(w, r)
	})).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/search?q=a&token=b", nil))
	if w.Code != http.StatusNotFound {
		t.Errorf("got %d", w.Code)
	}
}
