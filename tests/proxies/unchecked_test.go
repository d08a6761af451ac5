package proxies_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// operator returns a connection with all rights to a node of startNode.
func operator(t *testing.T, node *harness.Server) *harness.Client {
	t.Helper()
	c := harness.Dial(t, node.Addr, nil)
	c.Expect(t, "AUTH ops ops-secret", "+OK")
	return c
}

// startOpenNode starts a node without passwords, on which each visitor may send 1,000 requests below /flood.
func startOpenNode(t *testing.T) *harness.Server {
	t.Helper()
	node := harness.StartServer(t, harness.ProxyFlags()...)
	applyExampleDomain(t, node)
	apply(t, node, "policies", servertest.WriteFile(t, "limits.yaml", `policies:
  - {name: plenty, endpoint: /flood/**, limit: 1000, window: 1d}
  - {name: just-one, endpoint: /once, limit: 1, window: 1d}
  - {name: abuse, attr: {address: 127.0.9.1}, scope: blocks, limit: 0}`))
	return node
}

func (p proxy) startFor(t *testing.T, node *harness.Server, edits ...string) *site {
	t.Helper()
	servertest.Need(t, p.probe...)
	if p.speaksGRPC() {
		return p.start(t, node.GRPCAddr, edits...)
	}
	return p.start(t, node.HTTPAddr, edits...)
}

// logged sends a request with a target of its own, and returns its line of the access log in lower case.
func (s *site) logged(t *testing.T, target, from string) (line string) {
	t.Helper()
	s.send(t, request{line: "GET " + target, from: from, headers: keys("s3cret")})
	servertest.Eventually(t, "the log has "+target, func() bool {
		log, _ := os.ReadFile(filepath.Join(s.dir, "access.log"))
		for line = range strings.Lines(string(log)) {
			if strings.Contains(line, target) && strings.HasSuffix(line, "\n") {
				return true
			}
		}
		return false
	})
	return strings.ToLower(line)
}

func TestAccessLogShowsTheDecision(t *testing.T) {
	t.Parallel()
	for name, p := range allProxies() {
		t.Run(name, func(t *testing.T) {
			servertest.Need(t, p.probe...)
			node := startOpenNode(t)
			s := p.startFor(t, node)
			expect := func(target, from, decision, policy string) {
				t.Helper()
				line := s.logged(t, target, from)
				for _, word := range []string{"denied", "unchecked", "s3cret"} {
					if strings.Contains(line, word) != (word == decision) || !strings.Contains(line, policy) {
						t.Fatalf("want the decision %s by %q, and no API key, in %s", decision, policy, line)
					}
				}
			}
			expect("/no-policy", "", "allowed", "")
			expect("/once?1", "", "allowed", "")
			expect("/once?2", "", "denied", "just-one")
			expect("/blocked", "127.0.9.1", "denied", "abuse")
			if node.Stop(t); name != "traefik" {
				s.awaitOutage(t)
				expect("/once?3", "", "unchecked", "")
			}
		})
	}
}

// slowCeiling returns the edits that slow the refill of the ceiling down, so that exactly its burst passes.
func slowCeiling() []string {
	return []string{"rate=10r/s", "rate=1r/m", "tokens_per_fill: 10, fill_interval: 1s", "tokens_per_fill: 1, fill_interval: 3600s"}
}

func TestCeiling(t *testing.T) {
	t.Parallel()
	for name, burst := range map[string]int{"nginx": 101, "envoy": 100, "ext-authz": 100} {
		t.Run(name, func(t *testing.T) {
			p := allProxies()[name]
			servertest.Need(t, p.probe...)
			node := startOpenNode(t)
			s := p.startFor(t, node, slowCeiling()...)
			twoVisitors := flood{conns: 20, streams: 1, rounds: 30, addresses: 2}
			if got := twoVisitors.send(t.Context(), s, 1); got["200"] != 600 {
				t.Errorf("within their limits, two visitors got %v, want all 600 to pass", got)
			}
			node.Stop(t)
			if got := twoVisitors.send(t.Context(), s, 1); got["200"] != 2*burst || got["429"] != 600-2*burst {
				t.Errorf("in an outage, two visitors got %v, want %d to pass for each, and 429 for the rest", got, burst)
			}
			if line := s.logged(t, "/above", "127.0.1.1"); !strings.Contains(line, "decision=capped") && !strings.Contains(line, `"rl"`) {
				t.Errorf("the log does not show the ceiling: %s", line)
			}
		})
	}
}

// TestCeilingBehindABalancer makes the changes that the guides describe.
func TestCeilingBehindABalancer(t *testing.T) {
	t.Parallel()
	edits := append(slowCeiling(), "#xff_num", "xff_num", "http {", "http { set_real_ip_from "+balancer+"; real_ip_header X-Forwarded-For;")
	for _, p := range []proxy{nginx(), envoy(), extAuthz()} {
		servertest.Need(t, p.probe...)
		s := p.start(t, servertest.FreeAddr(t), edits...)
		visitor := func(address string) request {
			return request{line: "GET /", from: balancer, headers: []string{"X-Forwarded-For: " + address}}
		}
		for range 101 {
			s.send(t, visitor("192.0.2.1"))
		}
		expectStatus(t, s, visitor("192.0.2.1"), http.StatusTooManyRequests)
		expectStatus(t, s, visitor("192.0.2.2"), http.StatusOK)
	}
}

// TestGatewayLimitsWhileNodesHang checks that the fallback decides for each proxy that asks a gateway.
func TestGatewayLimitsWhileNodesHang(t *testing.T) {
	t.Parallel()
	servertest.Long(t)
	c := startFloodedCluster(t, 100)
	sites := []*site{c.startProxy(t, nginx()), c.startProxy(t, caddy()), c.startProxy(t, recentCaddy()), c.startProxy(t, traefik())}
	for _, n := range c.nodes {
		n.Signal(t, syscall.SIGSTOP)
		t.Cleanup(func() { n.Signal(t, syscall.SIGCONT) })
	}
	for i, s := range sites {
		if got := (flood{conns: 20, streams: 1, rounds: 5, addresses: 1}).send(t.Context(), s, 1+i); got["200"] != 25 || got["429"] != 75 {
			t.Errorf("%s: got %v, want the gateway's share of 25 to pass, and 429 for the rest", s.name, got)
		}
	}
}

// TestEnvoyRetriesEveryCall sends many requests at once, while Envoy still takes a dead node for healthy.
func TestEnvoyRetriesEveryCall(t *testing.T) {
	t.Parallel()
	for _, p := range []proxy{envoy(), extAuthz()} {
		servertest.Need(t, p.probe...)
		node, dying := startOpenNode(t), startOpenNode(t)
		s := p.start(t, node.GRPCAddr+","+dying.GRPCAddr, "interval: 0.25s", "interval: 3600s")
		dying.Stop(t)
		if got := (flood{conns: 300, streams: 1, rounds: 1, addresses: 1}).send(t.Context(), s, 9); got["429"] != 300 {
			t.Errorf("%s: a blocked visitor got %v, want only 429", p.name, got)
		}
	}
}

// TestNginxKeepsItsConnectionAfterADenial also checks that the last release's example still limits.
func TestNginxKeepsItsConnectionAfterADenial(t *testing.T) {
	t.Parallel()
	servertest.Need(t, nginx().probe...)
	node := startNode(t, servertest.FreeAddr(t), examplePassword)
	ops := operator(t, node)
	for _, name := range []string{"current", "last"} {
		p := nginx()
		if name != "current" {
			p.files = filepath.Join(servertest.Release(t, "../..", name), "examples/proxies/nginx")
		}
		s := p.start(t, node.HTTPAddr)
		expectLimits(t, s, expectStatus(t, s, request{line: "GET /pages/1"}, http.StatusOK), "pages", "1000")
		connections := func() int64 { return harness.NumberAfter(ops.Do(t, "INFO stats"), "total_connections_received:") }
		before := connections()
		for range 20 {
			s.expect(t, login(), http.StatusTooManyRequests)
		}
		if after := connections(); before == 0 || after != before {
			t.Errorf("%s: 20 denials have raised the connections from %d to %d", name, before, after)
		}
	}
}
