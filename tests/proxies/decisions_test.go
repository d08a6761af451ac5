package proxies_test

import (
	"net/http"
	"strconv"
	"strings"
	"testing"
)

// checkDecisions checks what all proxies do while rlserver runs with the policies of startNode.
func checkDecisions(t *testing.T, s *site) {
	t.Helper()
	for name, check := range map[string]func(*testing.T, *site){
		"allowed": checkAllowed, "denied": checkDenied, "no policy": checkNoPolicy, "the application's 403": checkForbidden,
		"forged headers": checkForgedHeaders, "forged query": checkForgedQuery, "paths": checkPaths, "large headers": checkLargeHeaders,
		"upgrades": checkUpgrades, "the application's crash": checkCrash,
	} {
		t.Run(name, func(t *testing.T) { check(t, s) })
	}
}

func checkAllowed(t *testing.T, s *site) {
	t.Helper()
	for _, r := range []request{
		{line: "GET /pages/1?sort=new"},
		{line: "POST /pages/1", body: strings.Repeat("text ", 800)},
		{line: "DELETE /pages/1", headers: []string{"Authorization: Bearer ada", "Origin: https://shop.example"}},
	} {
		got := s.send(t, r)
		if got.status != http.StatusOK || got.app.Line != r.line || got.app.BodyHash != hash(r.body) || got.header.Get("Retry-After") != "" {
			t.Errorf("%s: got %d %v %.200s", r.line, got.status, got.header, got.body)
		}
		expectLimits(t, s, got, "pages", "1000")
		// The application gets the visitor's password, and never that of the proxy.
		want := ""
		if r.headers != nil {
			want = "Bearer ada"
		}
		if sent := got.app.Header.Get("Authorization"); sent != want {
			t.Errorf("%s: the application got Authorization %q, want %q", r.line, sent, want)
		}
	}
	remaining := func() int {
		n, _ := strconv.Atoi(s.limits(s.send(t, request{line: "GET /pages/1"})).Get("X-RateLimit-Remaining"))
		return n
	}
	if before, after := remaining(), remaining(); after != before-1 {
		t.Errorf("a request left %d of %d units", after, before)
	}
	expectLimits(t, s, s.send(t, request{line: "GET /login", host: "GOLD.example.:8080"}), "gold-host", "1000")
}

func checkDenied(t *testing.T, s *site) {
	t.Helper()
	if got := s.send(t, request{line: "GET /login", from: "127.0.0.2"}); !got.passed() {
		t.Errorf("another visitor got %d %s, want the application's response", got.status, got.body)
	}
	for _, r := range []request{{line: "GET /login"}, {line: "POST /login", body: "user=ada"}} {
		got := s.expect(t, r, http.StatusTooManyRequests)
		expectLimits(t, s, got, "login", "1")
		if seconds, err := strconv.Atoi(got.header.Get("Retry-After")); err != nil || seconds < 3000 || seconds > 3600 {
			t.Errorf("%s: Retry-After is %q, want almost an hour", r.line, got.header.Get("Retry-After"))
		}
		if s.name != "nginx" && !strings.Contains(got.body, `"violated-policies":["login"]`) {
			t.Errorf("%s: the body %q does not name the policy", r.line, got.body)
		}
	}
}

func checkNoPolicy(t *testing.T, s *site) {
	t.Helper()
	got := s.send(t, request{line: "GET /free", headers: []string{"X-RateLimit-Remaining: 99"}})
	if !got.passed() {
		t.Errorf("got %d %s, want the application's response", got.status, got.body)
	}
	expectNoLimits(t, s, got)
}

func checkForbidden(t *testing.T, s *site) {
	t.Helper()
	got := s.send(t, request{line: "GET /private"})
	if got.status != http.StatusForbidden || !got.passed() || got.header.Get("Retry-After") != "" {
		t.Errorf("got %d %v %s, want the application's 403", got.status, got.header, got.body)
	}
}

func checkForgedHeaders(t *testing.T, s *site) {
	t.Helper()
	for _, headers := range [][]string{
		{"X-Forwarded-For: 203.0.113.1"},
		{"X-Forwarded-For: 203.0.113.2, 203.0.113.3", "X-Forwarded-For: 203.0.113.4"},
		{"X-Forwarded-For: nonsense"},
		{"X_Forwarded_For: 203.0.113.5"},
		{"X-Real-Ip: 203.0.113.6"},
		{"Forwarded: for=203.0.113.7;host=gold.example"},
		{"X-Forwarded-Uri: /free"},
		{"X-Forwarded-Method: not a method"},
		{"X-Forwarded-Host: gold.example"},
		{"X-Forwarded-Prefix: /free", "X-Forwarded-Proto: https", "X-Original-Uri: /free"},
		{"X-Tier: gold", "Tier: gold"},
		{basic("proxy:wrong")},
		{"Connection: X-Forwarded-For, X-Forwarded-Uri, X-Forwarded-Method, Authorization"},
		{"Connection: Upgrade", "Upgrade: websocket"},
	} {
		s.expect(t, request{line: "GET /login", headers: headers}, http.StatusTooManyRequests)
	}
}

func checkForgedQuery(t *testing.T, s *site) {
	t.Helper()
	for _, query := range []string{"client=text:eve", "tier=text:gold", "attr.host=text:gold.example", "cost=0", "deny=403", "hops=2", "unknown=%zz"} {
		s.expect(t, request{line: "GET /login?" + query, headers: []string{"X-Forwarded-For: 203.0.113.1"}}, http.StatusTooManyRequests)
	}
}

func checkPaths(t *testing.T, s *site) {
	t.Helper()
	for _, target := range []string{"//login", "/./login", "/free/../login", "/%6Cogin", "/login?/../free", "http://shop.example/login"} {
		s.expect(t, request{line: "GET " + target}, http.StatusTooManyRequests)
	}
	// rlserver refuses encoded dot segments, but Traefik resolves them before it asks.
	encodedDots := http.StatusBadRequest
	if s.name == "traefik" {
		encodedDots = http.StatusTooManyRequests
	}
	s.expect(t, request{line: "GET /free/%2e%2e/login"}, encodedDots)
	s.expect(t, request{line: "GET /free/..%2flogin"}, http.StatusBadRequest)
	s.expect(t, request{line: "GET /login%zz"}, http.StatusBadRequest)
	s.expect(t, request{line: "GET /pages/" + strings.Repeat("p", 3000)}, http.StatusRequestURITooLong)

	if s.name == "nginx" {
		s.expect(t, request{line: "GET /_rlserver"}, http.StatusNotFound)
	}
}

// checkLargeHeaders checks that a visitor cannot make the proxy fail open with a request that is
// too large for rlserver.
func checkLargeHeaders(t *testing.T, s *site) {
	t.Helper()
	for _, size := range []int{7_000, 19_000, 70_000, 900_000} {
		for _, r := range []request{
			{line: "GET /login", headers: []string{"Accept: " + strings.Repeat("a", size)}},
			{line: "GET /login", headers: []string{"X-Api-Key: " + strings.Repeat("k", size)}},
			{line: "GET /login?" + strings.Repeat("\xff", size)},
			{line: "GET /login", host: strings.Repeat("h", size)},
		} {
			if got := s.send(t, r); got.passed() {
				t.Errorf("a request of %d bytes reached the application", size)
			}
		}
	}
}

// checkUpgrades checks that a WebSocket works, and that HTTP/2 cannot be tunneled, because the proxy
// would not see its requests.
func checkUpgrades(t *testing.T, s *site) {
	t.Helper()
	upgrade := func(protocols ...string) response {
		headers := []string{"Connection: keep-alive, Upgrade"}
		for _, protocol := range protocols {
			headers = append(headers, "Upgrade: "+protocol)
		}
		return s.send(t, request{line: "GET /pages/socket", headers: headers})
	}
	if got := upgrade("websocket"); got.status != http.StatusSwitchingProtocols || got.body != "hello" {
		t.Errorf("a WebSocket got %d %.200s", got.status, got.body)
	}
	for _, protocols := range [][]string{{"h2c"}, {"H2C"}, {"websocket, h2c"}, {"h2c", "websocket"}} {
		if got := upgrade(protocols...); strings.Contains(strings.ToLower(got.header.Get("Upgrade")), "h2c") {
			t.Errorf("an upgrade to %q got %d %v", protocols, got.status, got.header)
		}
	}
}

// checkCrash checks that the application's failure is not taken for one of rlserver.
func checkCrash(t *testing.T, s *site) {
	t.Helper()
	before := s.crashes.Load()
	got := s.send(t, request{line: "POST /pages/crash"})
	if sent := s.crashes.Load() - before; got.status < http.StatusInternalServerError || sent != 1 {
		t.Errorf("got %d after the application received the request %d times, want an error after 1", got.status, sent)
	}
}
