package client_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/httplimit"
)

// TestPolicyCannotBeBypassed checks that escaped paths, HEAD requests and oversized headers neither
// bypass a policy nor cause an error.
func TestPolicyCannotBeBypassed(t *testing.T) {
	t.Parallel()
	_, limiter := withPolicies(t, nil, client.Policy{Name: "login", Limit: client.PerHour(1), Endpoint: "GET /login", Scope: "login"})
	mux := http.NewServeMux()
	mux.HandleFunc("GET /login", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) })
	served := httplimit.Middleware(limiter, httplimit.Rule{
		Tier:  httplimit.Header("X-Tier"),
		Attrs: func(r *http.Request) []client.Attr { return []client.Attr{{Name: "agent", Value: r.UserAgent()}} },
	})(mux)
	for _, tc := range []struct {
		method, target string
		want           int
	}{
		{"GET", "/login", http.StatusNoContent},
		{"GET", "/login", http.StatusTooManyRequests},
		{"GET", "/%6Cogin", http.StatusTooManyRequests},
		{"HEAD", "/login", http.StatusTooManyRequests},
		{"GET", "/elsewhere", http.StatusNotFound},
	} {
		r := httptest.NewRequest(tc.method, tc.target, nil)
		r.Header.Set("X-Tier", strings.Repeat("t", 5000))
		r.Header.Set("User-Agent", strings.Repeat("a", 5000))
		w := httptest.NewRecorder()
		if served.ServeHTTP(w, r); w.Code != tc.want {
			t.Errorf("%s %s: %d, want %d", tc.method, tc.target, w.Code, tc.want)
		}
	}
}

// TestRoutes checks that Route makes all paths of one mux pattern share a policy's bucket.
func TestRoutes(t *testing.T) {
	t.Parallel()
	policy := client.Policy{Name: "export", Limit: client.PerHour(1), Endpoint: "GET /items/{id}/export", Scope: "export"}
	_, limiter := withPolicies(t, nil, policy)
	mux := http.NewServeMux()
	limited := httplimit.Middleware(limiter, httplimit.Rule{Endpoint: httplimit.Route(nil)})
	mux.Handle("GET /items/{id}/export", limited(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})))
	for i, want := range []int{http.StatusOK, http.StatusTooManyRequests} {
		target := fmt.Sprintf("/items/%d/export", i)
		w := httptest.NewRecorder()
		if mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, target, nil)); w.Code != want {
			t.Errorf("%s: %d, want %d", target, w.Code, want)
		}
	}
}
