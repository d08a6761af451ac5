package proxies_test

import (
	"net/http"
	"strings"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// checkLateAnswers shortens the timeouts. After them, nginx lets a request pass, and Caddy must not.
func checkLateAnswers(t *testing.T, p proxy, node *harness.Server) {
	t.Helper()
	checkLongQueue(t, p.start(t, node.HTTPAddr))
	s := p.withTimeouts().start(t, node.HTTPAddr, nginxTimeout, "_timeout 100ms", "response_header_timeout 30s", "response_header_timeout 200ms")
	if p.name == "nginx" {
		checkLateTurn(t, p.withTimeouts().start(t, node.HTTPAddr, nginxTimeout, "_timeout 100ms", "&deny=403", "&deny=403&max_wait=366d"))
	}
	node.Signal(t, syscall.SIGSTOP)
	defer node.Signal(t, syscall.SIGCONT)
	if p.name == "nginx" {
		checkOpen(t, s)
	} else {
		s.expect(t, login(), http.StatusGatewayTimeout)
	}
	node.Signal(t, syscall.SIGCONT)
	servertest.Eventually(t, "the proxy asks rlserver again", func() bool { return s.send(t, login()).status == http.StatusTooManyRequests })
}

// checkLongQueue checks that a request is denied if its turn in a leaky bucket would come after the proxy's timeout.
func checkLongQueue(t *testing.T, s *site) {
	t.Helper()
	s.send(t, request{line: "GET /queue"}) // takes the first turn
	s.expect(t, request{line: "GET /queue"}, http.StatusTooManyRequests)
}

// checkLateTurn checks that an answer which a leaky bucket delays beyond the proxy's timeout, because max_wait
// is too high, does not switch off the limits of other requests.
func checkLateTurn(t *testing.T, s *site) {
	t.Helper()
	s.send(t, request{line: "GET /queue"}) // takes the first turn
	deniesNext := func() bool {
		if got := s.send(t, request{line: "GET /queue"}); !got.passed() {
			t.Fatalf("the late request got %d %s, want the application's response", got.status, got.body)
		}
		return s.send(t, request{line: "GET /login"}).status == http.StatusTooManyRequests
	}
	// A proxy that avoids rlserver for a while can return to it between two requests, but not twice in a row.
	servertest.Eventually(t, "a denial follows each late turn", func() bool {
		first, second := deniesNext(), deniesNext()
		return first && second
	})
}

// checkOddRequests checks that no request of a visitor without units reaches the application, or
// changes the answer to the next one. The proxy must not time out.
func checkOddRequests(t *testing.T, s *site) {
	t.Helper()
	const chunks = "1\r\nx\r\n0\r\n"
	var odd []request
	for _, trailer := range []string{"a b", "A", "Content-Length", "\xff", "dial tcp: EOF", strings.Repeat("a", 70_000)} {
		odd = append(odd, request{headers: []string{"Trailer: " + trailer}, chunked: true, body: chunks + "\r\n"})
	}
	for _, body := range []string{chunks + "a b: c\r\n\r\n", "not a chunk\r\n"} {
		odd = append(odd, request{chunked: true, body: body})
	}
	for _, headers := range [][]string{
		{"Connection: Upgrade", "Upgrade: \xff"},
		{"Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c", "HTTP2-Settings: AAMAAABk"},
		{"Connection: close, Host, Content-Length"},
		{"Expect: 100-continue"},
		{"Expect: nothing"},
		{"TE: trailers, gzip", "Range: bytes=9-1", "If-Match: x", "If-None-Match: *"},
		{"Accept: \x7f"},
		{"Accept: a", " folded"},
		{"A b: c"},
		{"X-Api-Key: \x7f"},
		{"X-Api-Key: \xff {http.error} $uri"},
		{"X-Api-Key: a", " folded"},
		{"X-Api-Key: a", "Connection: X-Api-Key"},
		strings.Split(strings.Repeat("X-Api-Key: a\n", 9000)+"A: b", "\n"),
		{"Accept: {http.error} $uri"},
		{"Accept: " + strings.Repeat("a", 900_000)},
		strings.Split(strings.Repeat("Accept: a\n", 9000)+"A: b", "\n"),
	} {
		odd = append(odd, request{headers: headers, body: "x"})
	}
	odd = append(odd, request{host: "a b"}, request{host: "\xff"}, request{host: "[::1"})
	for _, r := range odd {
		r.line = "POST /login"
		if got, _ := s.try(r); got.passed() { // the proxy may also close the connection
			t.Errorf("%.80q with the host %q and the body %q reached the application", r.headers, r.host, r.body)
		}
		if got := s.send(t, request{line: "GET /login"}); got.status != http.StatusTooManyRequests {
			t.Fatalf("after %.80q with the host %q and the body %q: got %d, want 429", r.headers, r.host, r.body, got.status)
		}
	}
}

// awaitOutage waits until the health checks of Caddy or Traefik have found all nodes down. Until then, they answer 502.
func (s *site) awaitOutage(t *testing.T) {
	t.Helper()
	servertest.Eventually(t, s.name+" knows of the outage", func() bool {
		return s.send(t, request{line: "GET /"}).status != http.StatusBadGateway
	})
}

// awaitOnlyDenials waits until a proxy asks only the node of startNode, although it knows another.
func awaitOnlyDenials(t *testing.T, s *site) {
	t.Helper()
	denials := 0
	servertest.Eventually(t, s.name+" avoids the other node", func() bool {
		if denials++; s.send(t, login()).passed() {
			denials = 0
		}
		return denials == 30
	})
}

// TestStoppingNodeIsAvoided checks the health checks. The node that stops has no policies, so its answers show.
func TestStoppingNodeIsAvoided(t *testing.T) {
	t.Parallel()
	node := startEnvoyNode(t, servertest.FreeAddr(t), examplePassword)
	stopping := &harness.Node{Name: "stopping", Dir: t.TempDir(), Flags: harness.ProxyFlags("--shutdown-delay", "1m")}
	stopping.Start(t).ExpectReady(t)
	defer stopping.Kill(t)
	grpc := stopping.GRPCAddr + "," + node.GRPCAddr // Envoy prefers the first
	sites := []*site{envoy().start(t, grpc), extAuthz().start(t, grpc)}
	for _, s := range sites {
		servertest.Eventually(t, s.name+" asks the other node", func() bool { return s.send(t, login()).passed() })
	}
	stopping.Signal(t, syscall.SIGTERM)
	for _, s := range sites {
		awaitOnlyDenials(t, s)
	}
}

func awaitAbandoned(t *testing.T, node *harness.Server, door string, want int64) {
	t.Helper()
	servertest.Eventually(t, "the node counts the abandoned requests", func() bool {
		_, metrics := servertest.HTTPGet(t, "http://"+node.AdminAddr+"/metrics", "ops", "ops-secret")
		return harness.NumberAfter(metrics, `rlserver_abandoned_requests_total{door="`+door+`"}`) >= want
	})
}
