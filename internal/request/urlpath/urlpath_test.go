package urlpath

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// TestEndpoint checks that endpointOf normalizes methods and paths as http.ServeMux does.
func TestEndpoint(t *testing.T) {
	mux := http.NewServeMux()
	for _, pattern := range []string{"POST /api/login", "GET /items/{id}", "GET /items/{id}/parts", "GET /café", "GET /{$}", "/files/"} {
		mux.HandleFunc(pattern, func(http.ResponseWriter, *http.Request) {})
	}
	for _, tc := range []struct{ method, target, route, want string }{
		{"POST", "/api/login", "POST /api/login", "POST /api/login"},
		{"POST", "/api/login?next=%2F", "POST /api/login", "POST /api/login"},
		{"POST", "/api/%6Cogin", "POST /api/login", "POST /api/login"},
		{"POST", "/%61%70%69/%6c%6f%67%69%6e", "POST /api/login", "POST /api/login"},
		{"POST", "/api%2Flogin", "", "POST /api%2Flogin"},
		{"POST", "/api/login%3F", "", "POST /api/login%3F"},
		{"POST", "/api/%256Cogin", "", "POST /api/%256Cogin"},
		{"GET", "/items/7", "GET /items/{id}", "GET /items/7"},
		{"HEAD", "/items/7", "GET /items/{id}", "GET /items/7"},
		{"GET", "/items/7%2Fparts", "GET /items/{id}", "GET /items/7%2Fparts"},
		{"GET", "/items/7/p%61rts", "GET /items/{id}/parts", "GET /items/7/parts"},
		{"GET", "/caf%C3%A9", "GET /café", "GET /café"},
		{"POST", "//api/./x/../login", "POST /api/login", "POST /api/login"},
		{"POST", "/api/login/", "", "POST /api/login/"},
		{"GET", "/items/%2e%2e/parts", "GET /items/{id}/parts", "GET /items/../parts"},
		{"GET", "//", "GET /{$}", "GET /"},
		{"GET", "http://example.com", "GET /{$}", "GET /"},
		{"GET", "/files/../items/7", "GET /items/{id}", "GET /items/7"},
		{"CONNECT", "/files/../items/7", "/files/", "CONNECT /files/../items/7"},
		{"OPTIONS", "*", "", "OPTIONS *"},
	} {
		r := httptest.NewRequest(tc.method, tc.target, nil)
		if _, route := mux.Handler(r); route != tc.route {
			t.Errorf("%s %s is routed to %q, want %q", tc.method, tc.target, route, tc.route)
		}
		if got := endpointOf(r.Method, r.URL.EscapedPath()); got != tc.want {
			t.Errorf("%s %s: %q, want %q", tc.method, tc.target, got, tc.want)
		}
	}
}
