package proxies_test

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const responsesPage = "docs/guides/envoy.md"

// responsesFile returns a file of the recipe that responsesPage links to.
func responsesFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../examples/proxies/envoy-responses", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// responsesSite is Envoy and a node, set up as responsesPage says.
type responsesSite struct {
	*site

	node  *harness.Client
	admin string // the address of Envoy's admin server
}

func startResponses(t *testing.T) responsesSite {
	t.Helper()
	servertest.Need(t, envoy().probe...)
	users := "user ops on >ops-secret ~* +@all\nuser proxy on >" + examplePassword + " ~* +@decide -rl.refund\n"
	node := harness.StartServer(t, "--grpc-addr", servertest.FreeAddr(t),
		"--acl-file", servertest.WriteFile(t, "users.acl", users+servertest.PageBlocks(t, responsesPage, "acl")[0]))
	applyExampleDomain(t, node, "--user", "ops", "--password-file", servertest.WriteFile(t, "password", "ops-secret"),
		servertest.WriteFile(t, "responses.yaml", responsesFile(t, "responses.yaml")))

	s := responsesSite{node: harness.Dial(t, node.Addr, nil), admin: servertest.FreeAddr(t)}
	s.node.Expect(t, "AUTH ops ops-secret", "+OK")
	const router = "- name: envoy.filters.http.router"
	filter := strings.ReplaceAll(responsesFile(t, "filter.yaml"), "\n", "\n"+strings.Repeat(" ", 18))
	admin := "admin: {address: {socket_address: {address: " + strings.Replace(s.admin, ":", ", port_value: ", 1) + "}}}\n"
	s.site = envoy().start(t, node.GRPCAddr, router, filter+router, "static_resources:", admin+"static_resources:")
	return s
}

// awaitStat waits until one of Envoy's statistics has the given value.
func (s responsesSite) awaitStat(t *testing.T, name string, value int) {
	t.Helper()
	want := fmt.Sprintf("%s: %d\n", name, value)
	servertest.Eventually(t, want, func() bool {
		_, stats := servertest.HTTPGet(t, "http://"+s.admin+"/stats?filter="+name, "", "")
		return strings.Contains(stats, want)
	})
}

// awaitRefunds waits until all requests have ended, and rlserver has answered their refunds.
func (s responsesSite) awaitRefunds(t *testing.T) {
	t.Helper()
	s.awaitStat(t, "http.public.downstream_rq_active", 0)
	// Envoy's only worker answers this itself, after it has sent the refunds.
	s.expect(t, request{line: "OPTIONS *"}, http.StatusNotFound)
	s.awaitStat(t, "cluster.rlserver.upstream_rq_active", 0)
}

// visit sends a request, checks its status and waits for its refund.
func (s responsesSite) visit(t *testing.T, r request, status int) response {
	t.Helper()
	got := s.send(t, r)
	if got.status != status {
		t.Fatalf("%s: got %d, want %d", r.line, got.status, status)
	}
	s.awaitRefunds(t)
	return got
}

func TestEnvoyCountsFailedLogins(t *testing.T) {
	t.Parallel()
	s := startResponses(t)
	s.node.Expect(t, "RL.POLICY.SET rate LIMIT 1000 WINDOW 366d PER -", ":")

	const from = "127.0.0.2"
	right := request{line: "POST /login?status=303", from: from}
	for _, path := range []string{"/login", "/LOGIN/", "//login", "/%6Cogin", "/a/../login"} {
		s.visit(t, right, http.StatusSeeOther)
		s.visit(t, request{line: "POST " + path + "?status=401", from: from}, http.StatusUnauthorized)
	}
	if got := s.visit(t, right, http.StatusTooManyRequests); got.header.Get("Retry-After") == "" {
		t.Errorf("the denial has no Retry-After: %v", got.header)
	}
	if got := remainingUnits(s.visit(t, request{line: "GET /", from: from}, http.StatusOK)); got != 988 {
		t.Errorf("the rate has %d units left after 12 requests, want 988", got)
	}

	guesses := make([]net.Conn, 100)
	for i := range guesses {
		guesses[i] = s.begin(t, "POST /login?slow", "")
	}
	s.awaitStat(t, "cluster.application.ratelimit.over_limit", 1+95)
	servertest.Eventually(t, "the application has five guesses", func() bool { return s.waiting.Load() == 5 })
	// Neither the denials nor the disconnects earn a refund.
	for _, conn := range guesses {
		conn.Close()
	}
	s.awaitRefunds(t)
	s.visit(t, request{line: "POST /login"}, http.StatusTooManyRequests)
}

func TestEnvoyQuotaByStatus(t *testing.T) {
	t.Parallel()
	day := time.Now().UTC().Day()
	s := startResponses(t)
	s.node.Expect(t, "RL.POLICY.SET health EXEMPT ENDPOINT /health", ":")
	s.node.Expect(t, "RL.POLICY.SET closed LIMIT 0 ENDPOINT /closed", ":")
	// No policy applies to /free, so the headers are those of the quota. Asking costs one unit.
	ask := func() int {
		return remainingUnits(s.visit(t, request{line: "GET /free", headers: keys("a")}, http.StatusOK))
	}
	left := ask()
	for _, c := range []struct {
		path         string
		status, cost int
	}{
		{"/", 200, 1},
		{"/", 307, 0},
		{"/", 404, 0},
		{"/", 422, 1},
		{"/", 500, 0},
		{"/pages/crash", 503, 0},
		{"/health", 404, 0},
		{"/closed", 429, 0},
	} {
		s.visit(t, request{line: fmt.Sprintf("GET %s?status=%d", c.path, c.status), headers: keys("Bearer a")}, c.status)
		before := left
		left = ask()
		if time.Now().UTC().Day() != day {
			t.Skip("the quota's day has ended")
		}
		if cost := before - left - 1; cost != c.cost {
			t.Errorf("%s with status %d cost %d, want %d", c.path, c.status, cost, c.cost)
		}
	}
}
