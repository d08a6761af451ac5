package embedded_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver"
	"github.com/rlserver/rlserver/tests/transports"
)

// TestVisitorsAgreeWithForwardAuth checks that URI and ADDRESS select the same policies and buckets
// as forward-auth, over each transport. Each transport has a server of its own.
func TestVisitorsAgreeWithForwardAuth(t *testing.T) {
	const policies = `
policies:
  - {name: office, exempt: true, attr: {address: [198.51.100.0/24, "2001:db8:1::/48"]}}
  - {name: probes, exempt: true, endpoint: GET /health}
  - {name: bot, limit: 0, scope: blocks, client: "2001:db8::66"}
  - {name: all, limit: 100, window: 365d}
  - {name: logins, scope: logins, endpoint: "POST /login*", per: address, prefix4: 24, limit: 3, window: 365d}
`
	// brief reduces a reply to "allowed remaining policy".
	brief := func(reply string) string {
		if words := strings.Fields(reply); len(words) > 5 && words[0] != "ERR" {
			return fmt.Sprint(words[0], " ", words[2], " ", words[5])
		}
		return reply
	}
	command := func(address, uri string) string {
		return fmt.Sprintf("RL.CHECK %s ADDRESS %[1]s URI %q", address, uri)
	}
	for name, ask := range map[string]func(s *rlserver.Server, address, uri string) string{
		"RESP": func(s *rlserver.Server, address, uri string) string {
			return transports.RedisCLI(t, s.Addr(), command(address, uri))
		},
		"JSON": func(s *rlserver.Server, address, uri string) string {
			return transports.JSON(t, s.HTTPAddr(), command(address, uri))
		},
		"Go": func(s *rlserver.Server, address, uri string) string {
			d, err := s.Check(t.Context(), rlserver.Request{Client: address, Address: address, URI: uri})
			noError(t, err)
			return fmt.Sprint(d.Granted, " ", d.Remaining, " ", d.Policy.Name)
		},
		"forward-auth": func(s *rlserver.Server, address, uri string) string { return askAsProxy(t, s, address, uri) },
	} {
		s := startServer(t, rlserver.Options{Addr: anyPort, HTTPAddr: anyPort})
		noError(t, s.ApplyPolicies(t.Context(), strings.NewReader(policies)))
		for _, c := range []struct{ address, uri, want string }{
			{"198.51.100.7", "POST /login", "1 0 office"},
			{"[2001:DB8:1:2::7]:80", "GET /", "1 0 office"},
			{"192.0.2.1", "HEAD /health?a=//", "1 0 probes"},
			{"192.0.2.1", "GET /HEALTH", "1 99 all"},
			{"::ffff:192.0.2.1", "GET //health", "1 98 all"},
			{"192.0.2.1:4711", "GET /x/../health", "1 97 all"},
			{"2001:db8::1", "GET /", "1 99 all"},
			{"2001:db8::2", "GET /?" + strings.Repeat("x", 3000), "1 98 all"},
			{"2001:db8::66", "GET /health", "0 0 bot"},
			{"192.0.2.2", "POST /login", "1 2 logins"},
			{"192.0.2.3", "post https://example.com/Login.json/", "1 1 logins"},
			{"192.0.2.4", "POST /%6Cogin;x", "1 0 logins"},
			{"192.0.2.5", "POST /login", "0 0 logins"},
		} {
			want := c.want
			if name == "forward-auth" { // only a limit has headers
				want = strings.NewReplacer("office", "-", "probes", "-", "bot", "-").Replace(want)
			}
			if got := brief(ask(s, c.address, c.uri)); got != want {
				t.Errorf("%s, %.60s from %s: got %q, want %q", name, c.uri, c.address, got, want)
			}
		}
	}
}

// askAsProxy asks forward-auth, and returns "allowed remaining policy", with "-" for no policy.
func askAsProxy(t *testing.T, s *rlserver.Server, address, uri string) string {
	t.Helper()
	r, err := http.NewRequest(http.MethodGet, "http://"+s.HTTPAddr()+"/v1/forward-auth?client=address", nil)
	noError(t, err)
	method, target, _ := strings.Cut(uri, " ")
	r.Header = http.Header{"X-Forwarded-For": {address}, "X-Forwarded-Method": {method}, "X-Forwarded-Uri": {target}}
	response, err := http.DefaultClient.Do(r)
	noError(t, err)
	defer response.Body.Close()
	allowed := map[int]string{http.StatusOK: "1", http.StatusTooManyRequests: "0"}[response.StatusCode]
	policy, _, found := strings.Cut(response.Header.Get("RateLimit"), ";")
	if !found {
		return allowed + " 0 -"
	}
	return fmt.Sprint(allowed, " ", response.Header.Get("X-RateLimit-Remaining"), " ", strings.Trim(policy, `"`))
}
