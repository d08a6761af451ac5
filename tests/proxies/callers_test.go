package proxies_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const smallService = `
policies:
  - {name: office, exempt: true, attr: {address: [198.51.100.0/24, "2001:db8:1::/48"]}}
  - {name: probes, exempt: true, endpoint: [GET /health, GET /ready]}
  - {name: abuse, limit: 0, scope: blocks, attr: {address: [203.0.113.0/24]}}
  - {name: anonymous, limit: 60, window: 1m}
  - {name: free, tier: free, limit: 600, window: 1m}
  - {name: pro, tier: [pro, enterprise], limit: 6000, window: 1m}
  - {name: logins, scope: logins, endpoint: "POST /login*", per: address, prefix4: 24, prefix6: 48, limit: 20, window: 15m}
`

// balancer is the address from which the tests play a load balancer in front of the proxy.
const balancer = "127.0.0.2"

func startSmallService(t *testing.T) *harness.Server {
	t.Helper()
	node := harness.StartServer(t, "--http-addr", servertest.FreeAddr(t))
	file := servertest.WriteFile(t, "policies.yaml", smallService)
	apply := harness.ServerCommand(t, "policies", "apply", "--url", "http://"+node.AdminAddr, file)
	if out, err := apply.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return node
}

// nginxWith returns the edits that replace the parameter client=address, and make nginx pass more headers on.
func nginxWith(parameters string) []string {
	return append(patient(), "client=address", parameters, "X-Forwarded-For $remote_addr;", `
		X-Forwarded-For $proxy_add_x_forwarded_for;
		proxy_set_header CF-Connecting-IP $http_cf_connecting_ip;
		proxy_set_header X-User $http_x_user;
		proxy_set_header X-Tier $http_x_tier;`)
}

// balanced is a site behind a balancer that reports the visitor's address in a header.
type balanced struct {
	*site

	header string
}

func (b balanced) from(visitor, line string, headers ...string) request {
	return request{line: line, from: balancer, headers: append(headers, b.header+": "+visitor)}
}

func expectExempt(t *testing.T, s *site, r request) {
	t.Helper()
	got := s.send(t, r)
	if !got.passed() || s.limits(got).Get("RateLimit") != "" {
		t.Errorf("%s with %q: got %d %v, want an exempt request", r.line, r.headers, got.status, got.header)
	}
	expectNoLimits(t, s, got)
}

func expectCounted(t *testing.T, s *site, r request, policy, limit string) {
	t.Helper()
	got := s.send(t, r)
	if !got.passed() || !strings.Contains(s.limits(got).Get("RateLimit"), policy) {
		t.Errorf("%s with %q: got %d %v, want it allowed by %s", r.line, r.headers, got.status, got.header, policy)
	}
	expectLimits(t, s, got, policy, limit)
}

func TestSmallServiceBehindNginx(t *testing.T) {
	t.Parallel()
	servertest.Need(t, nginx().probe...)
	for header, parameter := range map[string]string{
		"X-Forwarded-For":  "",
		"CF-Connecting-IP": "&address=header:CF-Connecting-IP",
	} {
		t.Run(header, func(t *testing.T) {
			node := startSmallService(t)
			edits := nginxWith("client=address&tier=header:X-Tier&trusted=10.0.0.0/8," + balancer + parameter)
			b := balanced{nginx().start(t, node.HTTPAddr, edits...), header}
			t.Run("exemptions", b.checkExemptions)
			t.Run("tiers", b.checkTiers)
			t.Run("logins", b.checkLogins)
			t.Run("forgeries", b.checkForgeries)
			t.Run("blocks", func(t *testing.T) { b.checkBlocks(t, node) })
		})
	}
}

func (b balanced) checkExemptions(t *testing.T) {
	for _, office := range []string{"198.51.100.7", "::ffff:198.51.100.255", "2001:db8:1:ffff::7"} {
		for range 21 {
			expectExempt(t, b.site, b.from(office, "POST /login"))
		}
	}
	for _, neighbor := range []string{"198.51.101.7", "2001:db8:2::7"} {
		expectCounted(t, b.site, b.from(neighbor, "GET /"), "anonymous", "60")
	}
	for _, line := range []string{"GET /health", "GET /ready", "GET /health?from=//a/../b"} {
		expectExempt(t, b.site, b.from("192.0.2.1", line))
	}
	for _, line := range []string{
		"GET /HEALTH", "GET //health", "GET /x/../health", "GET /./health", "GET /health/", "GET /health;x",
		"GET /health#/../a", "POST /health",
	} {
		expectCounted(t, b.site, b.from("192.0.2.1", line), "anonymous", "60")
	}
}

func (b balanced) checkTiers(t *testing.T) {
	const visitor = "192.0.2.2"
	expectCounted(t, b.site, b.from(visitor, "GET /", "X-Tier: unknown"), "anonymous", "60")
	servertest.Eventually(t, "the anonymous limit is used up", func() bool {
		for range 60 {
			if b.send(t, b.from(visitor, "GET /")).status == http.StatusTooManyRequests {
				return true
			}
		}
		return false
	})
	expectExempt(t, b.site, b.from(visitor, "GET /health"))
	expectCounted(t, b.site, b.from(visitor, "GET /", "X-Tier: free"), "free", "600")
	expectCounted(t, b.site, b.from(visitor, "GET /", "X-Tier: pro"), "pro", "6000")
	expectCounted(t, b.site, b.from(visitor, "GET /", "X-Tier: enterprise"), "pro", "6000")
}

func (b balanced) checkLogins(t *testing.T) {
	for network, neighbor := range map[string]string{"100.64.1.%d": "100.64.2.1", "2001:db8:5:%d::1": "2001:db8:6::1"} {
		for i := range 20 {
			expectCounted(t, b.site, b.from(fmt.Sprintf(network, i), "POST /login"), "logins", "20")
		}
		visitor := fmt.Sprintf(network, 99)
		for _, path := range []string{"/login", "/login.json", "/LOGIN/", "//a/../%6Cogin2?x", "/Login.php;x"} {
			expectLimits(t, b.site, b.expect(t, b.from(visitor, "POST "+path), http.StatusTooManyRequests), "logins", "20")
		}
		expectCounted(t, b.site, b.from(visitor, "GET /login"), "anonymous", "60")
		expectCounted(t, b.site, b.from(neighbor, "POST /login"), "logins", "20")
	}
}

func (b balanced) checkForgeries(t *testing.T) {
	t.Helper()
	const office = "198.51.100.7"
	forged := []string{"X-Forwarded-For: " + office + ", " + balancer, "CF-Connecting-IP: " + office}
	expectCounted(t, b.site, request{line: "GET /", headers: forged}, "anonymous", "60")

	// A balancer appends to X-Forwarded-For, and replaces its own header.
	through := request{line: "GET /", from: balancer}
	through.headers = []string{forged[0] + ", 203.0.113.9, 10.0.0.1", "CF-Connecting-IP: 203.0.113.9"}
	b.expect(t, through, http.StatusTooManyRequests)
	b.expect(t, b.from(office+", unknown", "GET /"), http.StatusBadRequest)
}

func (b balanced) checkBlocks(t *testing.T, node *harness.Server) {
	t.Helper()
	for _, line := range []string{"GET /", "GET /health"} {
		b.expect(t, b.from("203.0.113.9", line, "X-Tier: pro"), http.StatusTooManyRequests)
	}
	b.expect(t, b.from("64:ff9b::203.0.113.9", "GET /"), http.StatusTooManyRequests)

	c := harness.Dial(t, node.Addr, nil)
	c.Expect(t, "RL.POLICY.SET laptops LIMIT 0 SCOPE blocks ATTR address 198.51.100.66 ATTR address 2001:DB8:1::66", ":")
	c.Expect(t, "RL.POLICY.SET bot LIMIT 0 CLIENT 2001:db8:7::66", ":")
	for _, blocked := range []string{"198.51.100.66", "2001:db8:1::66", "2001:db8:7::66"} {
		b.expect(t, b.from(blocked, "GET /"), http.StatusTooManyRequests)
	}
	expectExempt(t, b.site, b.from("2001:db8:1::67", "GET /"))
	expectCounted(t, b.site, b.from("2001:db8:7::67", "GET /"), "anonymous", "60")
}

// TestTrustedBalancer makes the changes that docs/forward-auth.md lists for Caddy and Traefik.
func TestTrustedBalancer(t *testing.T) {
	t.Parallel()
	edits := append(patient(), "client=address", "client=address&trusted=10.0.0.0/8,"+balancer,
		"transport http {", "trusted_proxies "+balancer+"\ntransport http {",
		"trustForwardHeader: false", "trustForwardHeader: true",
		"  web:", "  web:\n    forwardedHeaders: {trustedIPs: ["+balancer+"]}")
	for name, p := range map[string]proxy{"caddy": caddy(), "recent caddy": recentCaddy(), "traefik": traefik()} {
		t.Run(name, func(t *testing.T) {
			servertest.Need(t, p.probe...)
			b := balanced{p.start(t, startSmallService(t).HTTPAddr, edits...), "X-Forwarded-For"}
			expectExempt(t, b.site, b.from("198.51.100.7", "GET /"))
			b.checkForgeries(t)
		})
	}
}

// TestAddressCannotBeHidden checks that a visitor cannot pass for the peer of a Unix socket, to which
// no policy with an address applies.
func TestAddressCannotBeHidden(t *testing.T) {
	t.Parallel()
	for name, p := range map[string]proxy{"nginx": nginx(), "caddy": caddy(), "recent caddy": recentCaddy(), "traefik": traefik()} {
		t.Run(name, func(t *testing.T) {
			servertest.Need(t, p.probe...)
			node := harness.StartServer(t, "--http-addr", servertest.FreeAddr(t))
			harness.Dial(t, node.Addr, nil).Expect(t, "RL.POLICY.SET local LIMIT 0 ATTR address 127.0.0.0/8", ":")
			s := p.start(t, node.HTTPAddr, nginxWith("client=text:site")...)
			for _, header := range []string{"Connection: X-Forwarded-For", "X-Forwarded-For: unix:", "X-Forwarded-For:"} {
				s.expect(t, request{line: "GET /", headers: []string{header}}, http.StatusTooManyRequests)
			}
		})
	}
}

// TestUnixSocket checks that a proxy without an address to send still limits by a header.
func TestUnixSocket(t *testing.T) {
	t.Parallel()
	for name, p := range map[string]proxy{"nginx": nginx(), "caddy": caddy(), "recent caddy": recentCaddy()} {
		t.Run(name, func(t *testing.T) {
			servertest.Need(t, p.probe...)
			node := startSmallService(t)
			p.socket = filepath.Join(t.TempDir(), "s")
			s := p.start(t, node.HTTPAddr, append(nginxWith("client=header:X-User"),
				"listen 127.0.0.1:8080", "listen unix:"+p.socket, "bind 127.0.0.1", "bind unix/"+p.socket)...)

			headers := []string{"X-User: k", "X-Forwarded-For: 198.51.100.7"}
			expectCounted(t, s, request{line: "POST /login", headers: headers}, "anonymous", "60")
			s.expect(t, request{line: "GET /", headers: headers[1:]}, http.StatusBadRequest)
			line := node.ExpectLog(t, "forward-auth got no visitor's address, so policies that need one do not apply")
			if policy := harness.LogField(line, "policy"); policy != "office" && policy != "abuse" && policy != "logins" {
				t.Errorf("the warning names the policy %q", policy)
			}
		})
	}
}
