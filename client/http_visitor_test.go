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
	rule := httplimit.Rule{Address: proxies, Failed: func(_ *http.Request, err error) { t.Error(err) }}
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
	for _, target := range []string{"//login", "/login", "/a/../login"} {
		if got := visit(c, httplimit.Rule{}, "", "POST", target).StatusCode; got != want {
			t.Errorf("%s: %d, want %d", target, got, want)
		}
		want = http.StatusTooManyRequests
	}
	for _, target := range []string{"/a//../login", "/%2e%2e/../login", "/admin/%2e%2e/health"} {
		if got := visit(c, httplimit.Rule{}, "", "POST", target).StatusCode; got != http.StatusBadRequest {
			t.Errorf("%s: %d, want 400", target, got)
		}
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
		"//health": false, "/./health": false, "/admin/../health": false,
	} {
		got := visit(c, httplimit.Rule{}, "", "GET", target)
		if got.StatusCode != http.StatusOK || (got.Header.Get("RateLimit") == "") != exempt {
			t.Errorf("%s: %d %v", target, got.StatusCode, got.Header)
		}
	}
	checkCleanedPaths(t, c)

	// A second client has no cached denials, so its fallback decides all requests.
	c = newClient(t, client.Options{Addrs: []string{s.addr}})
	learn(t, c, from("192.0.2.9", "POST /login"), "login")
	s.kill(t)
	checkCleanedPaths(t, c)
}

// visitHost returns the status of a request that comes straight from peer.
func visitHost(c *client.Client, rule httplimit.Rule, peer, url string) int {
	r, w := httptest.NewRequest(http.MethodGet, url, nil), httptest.NewRecorder()
	r.RemoteAddr = peer + ":1234"
	httplimit.Middleware(c, rule)(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w, r)
	return w.Code
}

func withVisitorPolicies(t *testing.T) (*server, *client.Client) {
	t.Helper()
	return withPolicies(t, nil,
		client.Policy{Name: "network", Block: true, Scope: "blocks", Attrs: addresses("203.0.113.0/24")},
		client.Policy{Name: "login", Endpoint: "/login", Per: "address", Limit: yearly(1)},
		client.Policy{Name: "admin", Attrs: []client.Attr{{Name: "host", Value: "admin.test"}}, Limit: yearly(1)},
		client.Policy{Name: "search", Endpoint: "/search", Per: "query.q", Limit: yearly(1)},
	)
}

func TestRuleSendsTheWholeVisitor(t *testing.T) {
	t.Parallel()
	_, c := withVisitorPolicies(t)
	ada := func(*http.Request) string { return "ada" }
	route := func(*http.Request) string { return "GET /items" }
	own := func(*http.Request) []client.Attr {
		return []client.Attr{{Name: "host", Value: "shop.test"}, {Name: "address", Value: "192.0.2.9"}}
	}
	for _, step := range []struct {
		rule      httplimit.Rule
		peer, url string
		want      int
	}{
		{httplimit.Rule{}, "203.0.113.7", "/", 429},
		{httplimit.Rule{Key: ada}, "203.0.113.7", "/", 429},
		{httplimit.Rule{Endpoint: route}, "203.0.113.7", "/", 429},
		{httplimit.Rule{}, "192.0.2.1", "/login", 200},
		{httplimit.Rule{}, "192.0.2.1", "/Login/", 429},
		{httplimit.Rule{Key: ada}, "192.0.2.1", "/login", 429},
		{httplimit.Rule{}, "192.0.2.1", "http://admin.test/", 200},
		{httplimit.Rule{}, "192.0.2.1", "http://Admin.test.:8080/", 429},
		{httplimit.Rule{Endpoint: route}, "192.0.2.1", "http://admin.test/", 429},
		{httplimit.Rule{}, "192.0.2.1", "http://" + strings.Repeat("h", 5000) + "/", 200},
		{httplimit.Rule{}, "192.0.2.1", "/search?q=a", 200},
		{httplimit.Rule{}, "192.0.2.2", "/search?q=a", 429},
		{httplimit.Rule{}, "192.0.2.2", "/search?q=b", 200},
		{httplimit.Rule{Attrs: own, Key: ada}, "203.0.113.7", "http://admin.test/", 200},
		{httplimit.Rule{Attrs: own, Key: ada}, "203.0.113.7", "http://admin.test/", 200},
	} {
		if got := visitHost(c, step.rule, step.peer, step.url); got != step.want {
			t.Errorf("%s asks for %.40s with %+v: %d, want %d", step.peer, step.url, step.rule, got, step.want)
		}
	}
}

func TestNewHostGetsNothingInAnOutage(t *testing.T) {
	t.Parallel()
	s, c := withVisitorPolicies(t)
	learn(t, c, onHost("shop.test", from("192.0.2.9", "GET /login")), "login")
	learn(t, c, onHost("admin.test", from("192.0.2.9", "GET /")), "admin")
	expect(t, c, onHost("shop.test", from("203.0.113.7", "GET /")), false, "network")
	s.kill(t)
	for _, step := range []struct {
		peer, url string
		want      int
	}{
		{"192.0.2.1", "http://a.test/login", 200},
		{"192.0.2.1", "http://b.test/login", 429},
		{"203.0.113.7", "http://a.test/", 429},
		{"192.0.2.1", "http://admin.test/", 200},
		{"192.0.2.1", "http://admin.test/", 429},
		{"192.0.2.1", "http://shop.test/", 200},
	} {
		if got := visitHost(c, httplimit.Rule{}, step.peer, step.url); got != step.want {
			t.Errorf("%s asks for %s: %d, want %d", step.peer, step.url, got, step.want)
		}
	}
}

func onHost(host string, r client.Request) client.Request {
	r.Attrs = []client.Attr{{Name: "host", Value: host}}
	return r
}
