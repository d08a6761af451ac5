package httpapi

import (
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// serverWith returns a server that has only the given policies, each a YAML mapping without braces.
func serverWith(t *testing.T, policies ...string) *testServer {
	t.Helper()
	text := "policies: [{" + strings.Join(policies, "}, {") + "}]"
	rules, _, err := policy.CheckSet(strings.NewReader(text), limit.DefaultBounds())
	if err != nil {
		t.Fatal(err)
	}
	s := newTestServer(t)
	s.view = new(policy.View).Set(rules...)
	return s
}

// expectPaths sends a POST for each path in turn, and checks its status.
func (s *testServer) expectPaths(t *testing.T, query string, status int, paths ...string) {
	t.Helper()
	for _, path := range paths {
		if w := s.do(forwardRequest("client=address"+query, visitor("POST", path)...)); w.Code != status {
			t.Errorf("%s%s: got %s, want %d", path, query, summary(w), status)
		}
	}
}

func TestRespelledPathsAreLimited(t *testing.T) {
	respelled := []string{
		"/API/LOGIN", "/api/login/", "/api%2Flogin", "/api%2flogin", "/api/login;x=1", "/api;v/login", "/api/login/;x",
		"/;x/api/login", "/api/login%2F", "/%2Fapi%2F%2Flogin", "/Api;a%2fLog%49n;b/", "/api/login;a=%2Fb", `/api\login`,
	}
	for _, pattern := range []string{"POST /api/login", "/API/Login/", "/api%2flogin", "/api/login;v=1", "/api/%6Cogin"} {
		t.Run(pattern, func(t *testing.T) {
			s := serverWith(t, "name: login, limit: 1, window: 1h, per: [client, endpoint], endpoint: '"+pattern+"'")
			s.expectPaths(t, "", http.StatusOK, "/api/login", "/api/logins", "/api/login/x", "/api%252Flogin")
			s.expectPaths(t, "", http.StatusTooManyRequests, respelled...)
			s.expectPaths(t, "&paths=loose", http.StatusTooManyRequests, "/API/LOGIN")
			s.expectPaths(t, "&paths=exact", http.StatusOK, respelled...)
		})
	}
}

func TestLoosePathsOnlyTighten(t *testing.T) {
	s := serverWith(t,
		"name: all, limit: 3, window: 1h",
		"name: docs, limit: 100, window: 1h, endpoint: /docs/**",
		"name: admin, limit: 0, endpoint: /admin/**, scope: blocks",
		"name: cafe, limit: 1, window: 1h, endpoint: /caf%C3%A9, scope: cafe")
	s.expectPaths(t, "", http.StatusTooManyRequests, "/ADMIN", "/admin%2Fusers", "/admin;x/users")
	s.expectPaths(t, "", http.StatusOK, "/caf%C3%A9")
	s.expectPaths(t, "", http.StatusTooManyRequests, "/caf%c3%a9", "/café")
	s.expectPaths(t, "", http.StatusOK, "/DOCS/a", "/DOCS/b")
	s.expectPaths(t, "", http.StatusTooManyRequests, "/DOCS/c")
	w := s.do(forwardRequest("client=address", visitor("POST", "/docs/c")...))
	if got := w.Header().Get("X-RateLimit-Remaining"); got != "97" {
		t.Errorf("docs has %s units left, want 97", got)
	}
	w = s.do(newRequest("POST", "/v1/check", `{"client": "c", "endpoint": "/ADMIN"}`))
	if got := summary(w); !strings.Contains(got, `"policy":"all"`) {
		t.Errorf("a check matches loosely: %s", got)
	}
}

func TestAmbiguousDotSegments(t *testing.T) {
	s := serverWith(t, "name: all, limit: 100, window: 1h")
	ambiguous := []string{
		"/a/..;/login", "/a/..;x/login", "/.;x/login", "/a/%2e%2E;x/login", "/a/..%3Bx/login", "/a%2F..;x%2Flogin",
		"/a/..;x/../login", `/a\..\login`, "/api%2Fx/../login", "/x/;a/../login", "/api//../login", "/a%2Fb/c/../../login",
	}
	s.expectPaths(t, "", http.StatusBadRequest, ambiguous...)
	s.expectPaths(t, "&paths=exact", http.StatusOK, ambiguous...)
	s.expectPaths(t, "&paths=exact", http.StatusBadRequest, "/a/%2e%2e/login", "/a%2F..%2Flogin")
	s.expectPaths(t, "", http.StatusOK, "/a/...;x", "/a;..", "/a;x/../b", "/a%2Fb/c/../d", "//../a", "/a?/..;/")
	for request, want := range map[*http.Request]string{
		forwardRequest("client=address", visitor("CONNECT", "/a/../b")...): `400 X-Forwarded-Uri has a dot segment`,
		forwardRequest("client=address&paths=", visitor("GET", "/")...):    `400 paths must be loose or exact, got ""`,
	} {
		if got := summary(s.do(request)); !strings.HasPrefix(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
