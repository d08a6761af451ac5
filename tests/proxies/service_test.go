package proxies_test

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// visit is a request to the small service, with the answer that every proxy must give.
type visit struct {
	command string // if set, this is no request, but a command for rlserver
	from    string // the X-Forwarded-For of the balancer
	line    string // GET / if empty
	headers []string
	times   int  // how often it is sent, if more than once
	drains  bool // it is repeated until it is denied
	want    answer
}

// answer is what a visitor gets.
type answer struct {
	status      int
	envoyStatus int    // if set, Envoy refuses the request with this status instead
	policy      string // "" if the response has no rate limit headers
	remaining   string // of the last repetition; "" if it depends on the time
}

func exempt() answer { return answer{status: http.StatusOK} }

func blocked() answer { return answer{status: http.StatusTooManyRequests} }

func allowed(policy, remaining string) answer {
	return answer{status: http.StatusOK, policy: policy, remaining: remaining}
}

func denied(policy string) answer {
	return answer{status: http.StatusTooManyRequests, policy: policy, remaining: "0"}
}

func refused(nginxStatus, envoyStatus int) answer {
	return answer{status: nginxStatus, envoyStatus: envoyStatus}
}

func keys(values ...string) (headers []string) {
	for _, value := range values {
		headers = append(headers, "X-Api-Key: "+value)
	}
	return headers
}

// visits returns the cases in groups that share no bucket. {n} is the number of the repetition.
//
//nolint:funlen // it is one table
func visits() map[string][]visit {
	const office = "198.51.100.7"
	anonymous := allowed("anonymous", "")
	billed := time.Now().UTC().AddDate(0, 0, -10).Format(time.DateOnly) // so that no month ends during the test
	return map[string][]visit{
		"office": {
			{from: office, line: "POST /login", times: 21, want: exempt()},
			{from: "::ffff:198.51.100.255", want: exempt()},
			{from: "2001:db8:1:ffff::7", line: "POST /login", times: 21, want: exempt()},
			{from: "198.51.101.7", want: allowed("anonymous", "59")},
			{from: "2001:db8:2::7", want: allowed("anonymous", "59")},
		},
		"probes": {
			{from: "192.0.2.1", line: "GET /health", want: exempt()},
			{from: "192.0.2.1", line: "GET /ready", want: exempt()},
			{from: "192.0.2.1", line: "GET /health?from=//a/../b", want: exempt()},
			{from: "192.0.2.1", line: "POST /health", want: allowed("anonymous", "59")},
			{from: "192.0.2.1", line: "GET /HEALTH", want: anonymous},
			{from: "192.0.2.1", line: "GET //health", want: anonymous},
			{from: "192.0.2.1", line: "GET /x/../health", want: anonymous},
			{from: "192.0.2.1", line: "GET /./health", want: anonymous},
			{from: "192.0.2.1", line: "GET /health/", want: anonymous},
			{from: "192.0.2.1", line: "GET /health;x", want: anonymous},
			{from: "192.0.2.1", line: "GET /health#/../a", want: answer{status: 200, policy: "anonymous", envoyStatus: 400}},
		},
		"blocks": {
			{from: "203.0.113.9", want: blocked()},
			{from: "203.0.113.9", line: "GET /health", want: blocked()},
			{from: "64:ff9b::203.0.113.9", want: blocked()},
			{command: "RL.CLIENT.SET rich TIER pro APIKEY k-rich"},
			{from: "203.0.113.9", headers: keys("k-rich"), want: blocked()},
			{command: "RL.POLICY.SET laptop LIMIT 0 SCOPE blocks ATTR address 2001:DB8:1::66"},
			{from: "2001:db8:1::66", want: blocked()},
			{from: "2001:db8:1::67", want: exempt()},
			{command: "RL.POLICY.SET bot LIMIT 0 CLIENT 2001:db8:7::66"},
			{from: "2001:db8:7::66", want: blocked()},
			{from: "2001:db8:7::67", want: allowed("anonymous", "59")},
		},
		"tiers": {
			{from: "192.0.2.2", headers: keys("invented-{n}"), drains: true, want: denied("anonymous")},
			{from: "192.0.2.2", line: "GET /health", want: exempt()},
			{command: "RL.CLIENT.SET ada TIER free APIKEY k-ada"},
			{from: "192.0.2.2", headers: keys("k-ada"), want: allowed("free", "599")},
			{command: "RL.CLIENT.SET acme TIER pro APIKEY k-acme"},
			{from: "192.0.2.2", headers: keys("Bearer k-acme"), want: allowed("pro", "5999")},
			{command: "RL.CLIENT.SET globex TIER enterprise APIKEY k-globex"},
			{from: "192.0.2.2", headers: keys("k-globex"), want: allowed("pro", "5999")},
			{from: "192.0.2.3", headers: keys("acme"), want: allowed("anonymous", "59")},
			{from: "192.0.2.3", headers: keys(strings.Repeat("k", 5000)), want: anonymous},
			{from: "192.0.2.3", headers: []string{"X-Tier: pro", "Tier: pro", "Client: acme"}, want: anonymous},
		},
		"logins": {
			{from: "100.64.1.{n}", line: "POST /login", times: 20, want: allowed("logins", "0")},
			{from: "100.64.1.99", line: "POST /login", want: denied("logins")},
			{from: "100.64.1.99", line: "POST /login.json", want: denied("logins")},
			{from: "100.64.1.99", line: "POST /LOGIN/", want: denied("logins")},
			{from: "100.64.1.99", line: "POST //a/../%6Cogin2?x", want: denied("logins")},
			{from: "100.64.1.99", line: "GET /login", want: allowed("anonymous", "59")},
			{from: "100.64.2.1", line: "POST /login", want: allowed("logins", "19")},
			{from: "2001:db8:5:{n}::1", line: "POST /login", times: 20, want: allowed("logins", "0")},
			{from: "2001:db8:5:99::1", line: "POST /Login.php;x", want: denied("logins")},
			{from: "2001:db8:6::1", line: "POST /login", want: allowed("logins", "19")},
		},
		"quota": {
			{command: "RL.CLIENT.SET heavy TIER free APIKEY k-heavy-1 APIKEY k-heavy-2 ANCHOR " + billed},
			{command: "RL.POLICY.SET bulk EXEMPT SCOPE default CLIENT heavy"},
			{command: "RL.CHECK heavy COST 9998"},
			{command: "RL.POLICY.DEL bulk"},
			{from: "192.0.2.4", headers: keys("k-heavy-1"), want: allowed("free-month", "1")},
			{from: "192.0.2.5", headers: keys("k-heavy-2"), want: allowed("free-month", "0")},
			{from: "192.0.2.4", headers: keys("k-heavy-1"), want: denied("free-month")},
			{command: "RL.CLIENT.SET heavy TIER pro"},
			{from: "192.0.2.4", headers: keys("k-heavy-1"), want: allowed("pro-month", "989999")},
			{command: "RL.CLIENT.SET heavy TIER free"},
			{from: "192.0.2.4", headers: keys("k-heavy-1"), want: denied("free-month")},
		},
		"forgeries": {
			{from: office + ", 203.0.113.9", want: blocked()},
			{from: "unknown, " + balancer + ", 203.0.113.9", want: blocked()},
			{from: strings.Repeat(office+", ", 50) + "203.0.113.9", want: blocked()},
			{from: "203.0.113.9", headers: []string{"X-Forwarded-For: " + office}, want: blocked()},
			{from: "203.0.113.9", headers: []string{"X-Envoy-External-Address: " + office}, want: blocked()},
			{
				from: "192.0.2.6", headers: []string{"X-Forwarded-Uri: /health", "X-Envoy-Original-Path: /health"},
				want: allowed("anonymous", "59"),
			},
		},
		"refused paths": {
			{from: "192.0.2.7", line: "POST /a/%2e%2e/login", want: refused(400, 429)},
			{from: "192.0.2.7", line: "POST /a/..;x/login", want: refused(400, 429)},
			{from: office, line: "POST /a%2F..%2Flogin", want: refused(400, 429)},
			{from: "192.0.2.7", line: "GET /" + strings.Repeat("x", 3000), want: refused(414, 429)},
			{from: "192.0.2.7", line: "GET ?x", want: refused(400, 400)},
		},
	}
}

// TestSmallService checks that one file of policies gives the same results behind nginx and Envoy.
func TestSmallService(t *testing.T) {
	t.Parallel()
	t.Run("nginx", func(t *testing.T) {
		servertest.Need(t, nginx().probe...)
		node := startSmallService(t)
		s := nginx().start(t, node.HTTPAddr, nginxWith("client=address&trusted="+balancer)...)
		checkVisits(t, s, node)
	})
	t.Run("envoy", func(t *testing.T) {
		servertest.Need(t, envoy().probe...)
		node := startSmallService(t)
		applyExampleDomain(t, node)
		s := envoy().start(t, node.GRPCAddr, enable(t, "xff_num_trusted_hops")...)
		checkVisits(t, s, node)
	})
	t.Run("ext_authz", func(t *testing.T) {
		servertest.Need(t, envoy().probe...)
		node := startSmallService(t)
		s := extAuthz().start(t, node.GRPCAddr, "user: proxy", "trusted: "+balancer)
		checkVisits(t, s, node)
	})
}

func checkVisits(t *testing.T, s *site, node *harness.Server) {
	t.Helper()
	admin := harness.Dial(t, node.Addr, nil)
	for name, group := range visits() {
		t.Run(name, func(t *testing.T) {
			for _, v := range group {
				if v.command != "" {
					if reply := admin.Do(t, v.command); strings.HasPrefix(reply, "-") {
						t.Fatalf("%s: %s", v.command, reply)
					}
					continue
				}
				name := fmt.Sprintf("%.40s from %.40s", cmp.Or(v.line, "GET /"), v.from)
				t.Run(name, func(t *testing.T) { v.want.check(t, s, v.send(t, s)) })
			}
		})
	}
}

// send returns the response to the last repetition.
func (v visit) send(t *testing.T, s *site) (got response) {
	t.Helper()
	const most = 1000 // far more than an anonymous visitor has
	for n := range most {
		number := strings.NewReplacer("{n}", strconv.Itoa(n))
		r := request{line: cmp.Or(v.line, "GET /"), from: balancer}
		for _, header := range v.headers {
			r.headers = append(r.headers, number.Replace(header))
		}
		r.headers = append(r.headers, "X-Forwarded-For: "+number.Replace(v.from))
		got = s.send(t, r)
		if !got.passed() || !v.drains && n+1 >= v.times {
			break
		}
	}
	return got
}

func (a answer) check(t *testing.T, s *site, got response) {
	t.Helper()
	if s.name == "envoy" && a.envoyStatus != 0 {
		a = answer{status: a.envoyStatus}
	}
	if s.name == "ext-authz" && a.envoyStatus == http.StatusBadRequest { // Envoy's own refusal
		a = answer{status: a.envoyStatus}
	}
	if got.status != a.status || got.passed() != (a.status == http.StatusOK) {
		t.Fatalf("got %d %v %.200s, want %d", got.status, got.header, got.body, a.status)
	}
	if a.policy == "" {
		expectNoLimits(t, s, got)
		return
	}
	limits := map[string]string{
		"anonymous": "60", "free": "600", "pro": "6000", "logins": "20", "free-month": "10000", "pro-month": "1000000",
	}
	expectLimits(t, s, got, a.policy, limits[a.policy])
	remaining := cmp.Or(a.remaining, got.header.Get("X-RateLimit-Remaining"))
	state := fmt.Sprintf("%q;a=%s;w=", a.policy, remaining)
	if got.header.Get("X-RateLimit-Remaining") != remaining || !strings.HasPrefix(got.header.Get("RateLimit"), state) {
		t.Errorf("got the headers %v, want %s units left", got.header, remaining)
	}
	if wait, _ := strconv.Atoi(got.header.Get("Retry-After")); (wait > 0) == got.passed() {
		t.Errorf("the status %d comes with Retry-After %q", got.status, got.header.Get("Retry-After"))
	}
}
