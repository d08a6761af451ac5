package client_test

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/httplimit"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// visit sends a request through the middleware, as the proxy 192.0.2.1 passes it on.
func visit(c *client.Client, rule httplimit.Rule, address, method, target string) *http.Response {
	r := httptest.NewRequest(method, target, nil)
	r.Header.Set("X-Forwarded-For", address)
	w := httptest.NewRecorder()
	httplimit.Middleware(c, rule)(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w, r)
	return w.Result()
}

func TestMiddlewareAgreesWithForwardAuth(t *testing.T) {
	t.Parallel()
	policies := []client.Policy{
		{Name: "office", Exempt: true, Attrs: addresses("198.51.100.0/24", "2001:db8::1")},
		{Name: "probes", Exempt: true, Endpoints: []string{"GET /health", "GET /ready"}},
		{Name: "abuse", Block: true, Scope: "blocks", Client: "203.0.113.0/24"},
		{Name: "anonymous", Limit: client.PerHour(100)},
		{Name: "logins", Limit: client.PerHour(2), Scope: "logins", Endpoint: "POST /login*", Per: "address", Prefix6: 48},
	}
	httpAddr := servertest.FreeAddr(t)
	withPolicies(t, []string{"--http-addr", httpAddr}, policies...)
	s, c := withPolicies(t, nil, policies...)
	proxies := &httplimit.Proxies{Trusted: []netip.Prefix{netip.MustParsePrefix("192.0.2.1/32")}}
	rule := httplimit.Rule{URI: true, Address: proxies, Failed: func(_ *http.Request, err error) { t.Error(err) }}
	steps := []struct {
		address, method, target string
		status                  int
		limited                 bool // the response has rate limit headers
	}{
		{"198.51.100.7", "GET", "/", 200, false},
		{"2001:db8::1", "GET", "/", 200, false},
		{"2001:db8::2", "GET", "/", 200, true},
		{"203.0.113.7", "GET", "/health", 429, false},
		{"2001:db8::2", "HEAD", "/%68ealth?a=//", 200, false},
		{"2001:db8::2", "GET", "/Health", 200, true},
		{"2001:db8::2", "GET", "//health", 200, true},
		{"2001:db8::2", "GET", "/admin/../health", 200, true},
		{"2001:db8:0:1::1", "POST", "/Login/?next=x", 200, true},
		{"2001:db8:0:2::1", "POST", "/login.json", 200, true},
		{"2001:db8:0:3::1", "POST", "/a/../login;b", 429, true},
		{"2001:db8::2", "GET", "/a/%2e%2e/health", 400, false},
		{"2001:db8::2", "GET", "/a/..;/health", 400, false},
		{"2001:db8::2", "GET", "/" + strings.Repeat("a", 2048), 414, false},
	}
	for _, step := range steps {
		ask, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+httpAddr+"/v1/forward-auth?client=address", nil)
		if err != nil {
			t.Fatal(err)
		}
		ask.Close = true
		ask.Header.Set("X-Forwarded-For", step.address)
		ask.Header.Set("X-Forwarded-Method", step.method)
		ask.Header.Set("X-Forwarded-Uri", step.target)
		want, err := http.DefaultClient.Do(ask)
		if err != nil {
			t.Fatal(err)
		}
		_ = want.Body.Close()
		got := visit(c, rule, step.address, step.method, step.target)
		same := func(name string) bool { return got.Header.Get(name) == want.Header.Get(name) }
		if got.StatusCode != step.status || want.StatusCode != step.status || (got.Header.Get("RateLimit") != "") != step.limited ||
			!same("RateLimit-Policy") || !same("X-RateLimit-Remaining") {
			t.Errorf("%.50v: %d %v; forward-auth: %d %v", step, got.StatusCode, got.Header, want.StatusCode, want.Header)
		}
	}
	s.kill(t)
	for _, step := range steps {
		if step.status == http.StatusBadRequest || step.status == http.StatusRequestURITooLong {
			if got := visit(c, rule, step.address, step.method, step.target); got.StatusCode != step.status {
				t.Errorf("%.50v during an outage: %d", step, got.StatusCode)
			}
		}
	}
}

// checkCleanedPaths checks that the default rule applies the limit of /login to the paths that it cleans.
func checkCleanedPaths(t *testing.T, c *client.Client) {
	t.Helper()
	want := http.StatusOK
	for _, target := range []string{"//login", "/login", "/a/../login", "/a//../login", "/%2e%2e/../login"} {
		if got := visit(c, httplimit.Rule{}, "", "POST", target).StatusCode; got != want {
			t.Errorf("%s: %d, want %d", target, got, want)
		}
		want = http.StatusTooManyRequests
	}
}

// TestCleanedPathIsNotExempt checks that the default rule keeps the limits of a path that it cleans,
// but not its exemption.
func TestCleanedPathIsNotExempt(t *testing.T) {
	t.Parallel()
	s, c := withPolicies(t, nil,
		client.Policy{Name: "probes", Exempt: true, Endpoint: "GET /health"},
		client.Policy{Name: "get", Endpoint: "GET /**", Limit: client.PerHour(100)},
		client.Policy{Name: "login", Endpoint: "POST /login", Limit: client.PerHour(1)},
	)
	for target, exempt := range map[string]bool{
		"/health": true, "/%68ealth?//": true,
		"//health": false, "/./health": false, "/admin/../health": false, "/admin/%2e%2e/health": false,
	} {
		got := visit(c, httplimit.Rule{}, "", "GET", target)
		if got.StatusCode != http.StatusOK || (got.Header.Get("RateLimit") == "") != exempt {
			t.Errorf("%s: %d %v", target, got.StatusCode, got.Header)
		}
	}
	checkCleanedPaths(t, c)

	// A second client has no cached denials, so its fallback decides all requests.
	c = newClient(t, client.Options{Addrs: []string{s.addr}})
	learn(t, c, client.Request{Client: "ada", Endpoint: "POST /login"}, "login")
	s.kill(t)
	checkCleanedPaths(t, c)
}

// TestServerWithoutURI runs the middleware against release 0.2.0, which refuses URI and ADDRESS.
func TestServerWithoutURI(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	old := t.TempDir()
	if err := servertest.Build(servertest.Release(t, "..", "0.2.0"), "./cmd/rlserver", old); err != nil {
		t.Fatal(err)
	}
	s := &server{bin: old, dir: t.TempDir(), addr: "127.0.0.1:0"}
	s.start(t)
	defer s.kill(t)
	c := newClient(t, client.Options{Addrs: []string{s.addr}})
	login := client.Policy{Name: "login", Endpoint: "POST /login", Limit: client.PerHour(1)}
	if _, err := c.SetPolicy(t.Context(), login); err != nil {
		t.Fatal(err)
	}
	checkCleanedPaths(t, c)
	key := func(*http.Request) string { return "k" }
	for _, rule := range []httplimit.Rule{{URI: true}, {Address: &httplimit.Proxies{}}, {APIKey: key}} {
		if got := visit(c, rule, "", "GET", "/").StatusCode; got != http.StatusInternalServerError {
			t.Errorf("%+v: %d", rule, got)
		}
	}
	if _, err := c.SetPolicy(t.Context(), client.Policy{Name: "list", Block: true, Clients: []string{"a", "b"}}); err == nil {
		t.Error("the server took a list for one of its values")
	}
}
