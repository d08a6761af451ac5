package httpapi

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/proxy/token"
	"github.com/rlserver/rlserver/tests/provider"
)

const byToken = "client=jwt:sub&tier=jwt:plan&attr.org=jwt:org.id"

// withTokens returns withCustomer's server, which also has the client beta without a tier, and accepts p's tokens.
func withTokens(tb testing.TB, p *provider.Provider) *testServer {
	tb.Helper()
	s := withCustomer(tb, "s3cret")
	const more = `policies:
  - {name: org, attr: {org: big}, per: org, priority: 1, endpoint: POST /login, limit: 50, window: 1h}
  - {name: quota, tier: trial, endpoint: POST /login, algo: fixed-window, limit: 1, window: 1mo}`
	rules, _, err := policy.CheckSet(strings.NewReader(more), limit.DefaultBounds())
	if err != nil {
		tb.Fatal(err)
	}
	records := s.view.Records().Copy()
	key, _ := policy.HashKey([]byte("s3cret-of-beta"))
	records.Put(&policy.Record{Name: "beta", Keys: []policy.KeyHash{key}})
	s.view = s.view.Set(rules[0].WithVersion(9)).Set(rules[1].WithVersion(10)).WithRecords(records)

	cfg, fetched := s.cfg, make(chan error, 9)
	cfg.Tokens = token.New(token.Config{
		Keys: p.Flags(tb)[1], Issuer: provider.Issuer, Audiences: []string{provider.Audience}, Now: time.Now,
		Transport: &http.Transport{DisableKeepAlives: true},
	})
	go cfg.Tokens.Follow(tb.Context(), func(err error) { fetched <- err })
	if err := <-fetched; err != nil {
		tb.Fatal(err)
	}
	s.Server = New(cfg)
	return s
}

func TestForwardAuthTokens(t *testing.T) {
	own, forger := provider.New(t), provider.New(t)
	s := withTokens(t, own)
	bearer := func(p *provider.Provider, claims provider.Claims) string {
		return "Authorization: Bearer " + p.Sign(t, claims)
	}
	ann, big := bearer(own, provider.Claims{"sub": "ann", "plan": "pro"}), provider.Claims{"id": "big"}
	const keyInAuthorization = "&api_key=header:Authorization"
	for _, c := range []struct {
		query   string
		headers []string
		want    string // the status, the limit and the remaining units
	}{
		{byToken, []string{ann}, "200 100 99"},
		{byToken, []string{ann, "X-Forwarded-For: 192.0.2.8"}, "200 100 98"},
		{byToken + keyInAuthorization, []string{ann}, "200 100 97"},
		{byToken + keyParameter, []string{ann, "X-Api-Key: invented"}, "200 100 96"},
		{byToken, []string{bearer(own, provider.Claims{"sub": "bob"})}, "200 2 1"},
		{byToken, []string{bearer(own, provider.Claims{"sub": "cy", "org": big})}, "200 50 49"},
		{byToken, []string{bearer(own, provider.Claims{"sub": "di", "org": big})}, "200 50 48"},
		{"client=address&tier=jwt:plan", []string{ann, "X-Forwarded-For: 192.0.2.9"}, "200 100 99"},

		// A quota follows the user to another address, and to a new token.
		{byToken, []string{bearer(own, provider.Claims{"sub": "fay", "plan": "trial"})}, "200 1 0"},
		{byToken, []string{bearer(own, provider.Claims{"sub": "fay", "plan": "trial", "jti": "2"}), "X-Forwarded-For: 192.0.2.8"}, "429 1 0"},

		// A record applies to a token's user, and its tier wins.
		{byToken + keyParameter, []string{bearer(own, provider.Claims{"sub": "acme", "plan": "free"})}, "200 100 99"},
		// A known key wins over the token, which then gives neither a tier nor an attribute.
		{byToken + keyParameter, []string{ann, "X-Api-Key: s3cret"}, "200 100 98"},
		{byToken + keyInAuthorization, []string{"Authorization: Bearer s3cret"}, "200 100 97"},
		{byToken + keyParameter, []string{bearer(own, provider.Claims{"sub": "cy", "plan": "pro", "org": big}), "X-Api-Key: s3cret-of-beta"}, "200 2 1"},

		// All of these share the bucket of their address.
		{byToken, nil, "200 2 1"},
		{byToken, []string{bearer(forger, provider.Claims{"sub": "eve", "plan": "pro"})}, "200 2 0"},
		{byToken, []string{bearer(forger, provider.Claims{"sub": "acme", "org": big})}, "429 2 0"},
		{byToken, []string{bearer(own, provider.Claims{"sub": "ann", "plan": "pro", "exp": 1})}, "429 2 0"},
		{byToken, []string{bearer(own, provider.Claims{"plan": "pro"})}, "429 2 0"},
		{byToken, []string{"Authorization: wrong"}, "429 2 0"},

		{byToken, []string{ann, ann}, "400"},
		{byToken, []string{ann + " " + own.Sign(t, provider.Claims{"sub": "bob"})}, "400"},
	} {
		s.expectLogin(t, c.query, c.headers, c.want, "eyJ")
	}
}

// TestProxyLoginHeader checks that the parameters say where the proxy's login is, and not the visitor.
func TestProxyLoginHeader(t *testing.T) {
	s := withTokens(t, provider.New(t))
	const own, usual = "X-Proxy-Authorization: wrong", "Authorization: wrong"
	for _, c := range []struct{ query, header, want string }{
		{"client=address", usual, "500"},
		{"client=address", own, "200"},
		{byToken, usual, "200"},
		{byToken, own, "500"},
		{"client=address&api_key=header:authorization", usual, "200"},
		{"client=address&api_key=header:authorization", own, "500"},
		{"client=jtw:sub", usual, "500"},
		{"client=jtw:sub", own, "500"},
		{"client=jwt:", "X-Proxy-Authorization: team", `400 client must be address, header:NAME, jwt:CLAIM or text:VALUE, got "jwt:"`},
	} {
		if got := summary(s.do(forwardRequest(c.query, visitor("GET", "/", c.header)...))); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s with %s: got %s, want %s", c.query, c.header, got, c.want)
		}
	}
	if !strings.Contains(s.log.String(), "so the proxy's own must be in X-Proxy-Authorization") {
		t.Errorf("the log does not name the header: %s", &s.log)
	}
	got := summary(newTestServer(t).do(forwardRequest(byToken, visitor("GET", "/")...)))
	if want := "400 jwt:CLAIM needs a node or gateway with --jwks"; !strings.HasPrefix(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}

// BenchmarkToken compares a repeated token of about 900 bytes with an API key, and with a forged token.
func BenchmarkToken(b *testing.B) {
	own := provider.New(b)
	claims := provider.Claims{"sub": "ann", "plan": "pro", "org": provider.Claims{"id": 7}, "scope": strings.Repeat("read ", 50)}
	for _, c := range []struct{ name, query, header string }{
		{"key", "client=address" + keyParameter, "X-Api-Key: s3cret"},
		{"token", byToken + keyParameter, "Authorization: Bearer " + own.Sign(b, claims)},
		{"token-or-key", byToken + "&api_key=header:Authorization", "Authorization: Bearer " + own.Sign(b, claims)},
		{"forged", byToken + keyParameter, "Authorization: Bearer " + own.Sign(b, claims)[:800] + strings.Repeat("A", 4)},
	} {
		b.Run(c.name, func(b *testing.B) {
			s, w, r := withTokens(b, own), discard{}, forwardRequest(c.query, visitor("GET", "/many", c.header)...)
			b.ReportAllocs()
			for b.Loop() {
				clear(w)
				s.ServeHTTP(w, r)
			}
		})
	}
}
