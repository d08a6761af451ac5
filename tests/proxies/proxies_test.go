package proxies_test

import (
	"encoding/base64"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// examplePassword is the password of the user proxy in the configurations of the proxies.
const examplePassword = "change-me"

func TestNginxAndCaddy(t *testing.T) {
	t.Parallel()
	for name, p := range map[string]proxy{"nginx": nginx(), "caddy": caddy(), "recent caddy": recentCaddy()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			servertest.Need(t, p.probe...)
			node := startNode(t, servertest.FreeAddr(t), examplePassword)
			s := p.start(t, node.HTTPAddr)
			checkDecisions(t, s)
			t.Run("odd requests", func(t *testing.T) { checkOddRequests(t, s) })
			t.Run("late answers", func(t *testing.T) { checkLateAnswers(t, p, node) })
		})
	}
}

func TestTraefik(t *testing.T) {
	t.Parallel()
	servertest.Need(t, traefik().probe...)
	gateway, node := startGateway(t)
	s := traefik().start(t, gateway.HTTPAddr)
	checkDecisions(t, s)
	t.Run("odd requests", func(t *testing.T) { checkOddRequests(t, s) })

	node.Stop(t)
	t.Run("the cluster is down", func(t *testing.T) {
		if got := s.send(t, request{line: "GET /pages/1"}); !got.passed() {
			t.Errorf("got %d %s, want the application's response", got.status, got.body)
		}
	})
}

// TestFailClosed makes the changes that the comments in the configurations describe.
func TestFailClosed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		proxy proxy
		edit  []string
		want  int
	}{
		{nginx(), []string{"=204;", "=500;"}, http.StatusInternalServerError},
		{caddy(), []string{"http://:9376 {", "(unused) {"}, http.StatusBadGateway},
		{recentCaddy(), []string{"http://:9376 {", "(unused) {"}, http.StatusBadGateway},
		{extAuthz(), []string{"failure_mode_allow: true", "failure_mode_allow: false"}, http.StatusForbidden},
	} {
		t.Run(c.proxy.name, func(t *testing.T) {
			servertest.Need(t, c.proxy.probe...)
			s := c.proxy.start(t, servertest.FreeAddr(t), c.edit...)
			s.expect(t, request{line: "GET /pages/1"}, c.want)
		})
	}
}

// TestSingleNode shortens the lists of nodes, and lets the node replace the gateway, as the guides describe.
func TestSingleNode(t *testing.T) {
	t.Parallel()
	node := startEnvoyNode(t, servertest.FreeAddr(t), examplePassword)
	var edits []string
	for _, i := range []string{"0", "1"} {
		edits = append(edits, "server 127.0.0.1:938"+i, "#")
	}
	edits = append(edits, "- {priority: 1,", "#", "- {priority: 2,", "#", " 127.0.0.1:9380 127.0.0.1:9381", "")
	var sites []*site
	for _, p := range []proxy{nginx(), caddy(), recentCaddy()} {
		servertest.Need(t, p.probe...)
		sites = append(sites, p.start(t, node.HTTPAddr, edits...))
	}
	sites = append(sites, envoy().start(t, node.GRPCAddr, edits...), extAuthz().start(t, node.GRPCAddr, edits...))
	for _, s := range sites {
		expectStatus(t, s, login(), http.StatusTooManyRequests)
	}
	node.Stop(t)
	for _, s := range sites {
		s.awaitOutage(t)
		expectStatus(t, s, login(), http.StatusOK)
	}
}

// TestNginxDenyRule checks that a 403 of nginx itself does not become a 429.
func TestNginxDenyRule(t *testing.T) {
	t.Parallel()
	servertest.Need(t, nginx().probe...)
	s := nginx().start(t, servertest.FreeAddr(t), "location / {", "location / { deny all;")
	s.expect(t, request{line: "GET /pages/1"}, http.StatusForbidden)
}

// checkOpen checks that a visitor without units reaches the application.
func checkOpen(t *testing.T, s *site) {
	t.Helper()
	s.awaitOutage(t)
	for range 2 {
		got := s.send(t, request{line: "POST /login", body: "user=ada"})
		if got.status != http.StatusOK || got.app.BodyHash != hash("user=ada") {
			t.Errorf("got %d %s, want the application's response", got.status, got.body)
		}
		expectNoLimits(t, s, got)
	}
	checkCrash(t, s)
	checkUpgrades(t, s)
}

func basic(credentials string) string {
	return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(credentials))
}

func limitHeaders() []string {
	return []string{"RateLimit", "RateLimit-Policy", "X-RateLimit-Limit", "X-RateLimit-Remaining", "X-RateLimit-Reset"}
}

func expectNoLimits(t *testing.T, s *site, got response) {
	t.Helper()
	for _, name := range append(limitHeaders(), "Retry-After") {
		if values := s.limits(got).Values(name); len(values) > 0 {
			t.Errorf("%s is %q, want no such header", name, values)
		}
	}
}

// expectLimits checks that each header of rlserver arrived once, and describes the policy.
func expectLimits(t *testing.T, s *site, got response, policy, limit string) {
	t.Helper()
	h := s.limits(got)
	for _, name := range limitHeaders() {
		if len(h.Values(name)) != 1 || h.Get(name) == "" || strings.Contains(h.Get(name), "{") {
			t.Errorf("%s is %q, want one value from rlserver", name, h.Values(name))
		}
	}
	if !strings.HasPrefix(h.Get("RateLimit-Policy"), strconv.Quote(policy)) || h.Get("X-RateLimit-Limit") != limit {
		t.Errorf("got the headers %v, want policy %s with limit %s", h, policy, limit)
	}
}
