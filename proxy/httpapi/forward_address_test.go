package httpapi

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestWarningWithoutAddress(t *testing.T) {
	for needs, want := range map[string]int{
		"per: address":                2,
		"attr: {address: 10.0.0.0/8}": 2,
		"per: address, mode: off":     0,
		"per: client":                 0,
	} {
		synctest.Test(t, func(t *testing.T) {
			s := serverWith(t, "name: networks, limit: 100, window: 1h, "+needs)
			ask := func(from string) {
				w := s.do(forwardRequest("client=header:Key", visitor("GET", "/", "Key: k", "X-Forwarded-For: "+from)...))
				if w.Code != http.StatusOK {
					t.Errorf("%s, from %s: got %s", needs, from, summary(w))
				}
			}
			for _, from := range []string{"192.0.2.7", "192.0.2.7", "unix:", "unix:", "unix:"} {
				ask(from)
				<-time.After(40 * time.Second) // on synctest's clock
			}
			if got := strings.Count(s.log.String(), "policy=networks"); got != want {
				t.Errorf("%s: got %d warnings, want %d:\n%s", needs, got, want, &s.log)
			}
		})
	}
}

// TestBalancersOwnRequests checks the requests of a trusted balancer that lack the header with the address. They
// look like those of visitors if the header's name is wrong, so the balancer's address must gain them nothing.
func TestBalancersOwnRequests(t *testing.T) {
	s := serverWith(t,
		"name: everybody, limit: 100, window: 1h",
		"name: probes, exempt: true, endpoint: GET /health",
		"name: inner-probes, exempt: true, endpoint: GET /ready, attr: {address: 10.0.0.0/8}",
		"name: scoped, exempt: true, endpoint: GET /scoped, scope: other",
		"name: balancer, exempt: true, client: 10.0.0.9",
		"name: inner, exempt: true, attr: {address: 10.0.0.8}")
	const missing = "400 Cf-Connecting-Ip must hold the visitor's IP address"
	for _, c := range []struct{ from, path, want string }{
		{"10.0.0.1", "/health", "200"},
		{"10.0.0.2, 10.0.0.1", "/health", "200"},
		{"10.0.0.9", "/health", "200"},
		{"10.0.0.1", "/ready", "200"},
		{"10.0.0.1", "/", missing + ", unless the balancer itself asks for an exempt endpoint"},
		{"10.0.0.9", "/", missing},
		{"10.0.0.8", "/", missing},
		{"10.0.0.8", "/health", "200"},
		{"10.0.0.1", "/scoped", missing},
		{"10.0.0.1", "/a/../health", missing},
		{"192.0.2.7, 10.0.0.1", "/ready", missing},
		{"unknown, 10.0.0.1", "/ready", missing},
	} {
		const query = "client=address&trusted=10.0.0.0/8&address=header:CF-Connecting-IP"
		got := summary(s.do(forwardRequest(query, visitor("GET", c.path, "X-Forwarded-For: "+c.from)...)))
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%s from %s: got %s, want %s", c.path, c.from, got, c.want)
		}
	}
}
