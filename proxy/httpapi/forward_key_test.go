package httpapi

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

const keyParameter = "&api_key=header:x-api-key"

// withCustomer returns a server on which acme has the tier pro and the given keys.
func withCustomer(tb testing.TB, secrets ...string) *testServer {
	tb.Helper()
	s := newTestServer(tb)
	const plan = "policies: [{name: pro, tier: pro, endpoint: POST /login, limit: 100, window: 1h}]"
	rules, _, err := policy.CheckSet(strings.NewReader(plan), limit.DefaultBounds())
	if err != nil {
		tb.Fatal(err)
	}
	change := policy.RecordChange{Name: "acme", Tier: new("pro")}
	for _, secret := range secrets {
		hash, err := policy.HashKey([]byte(secret))
		if err != nil {
			tb.Fatal(err)
		}
		change.AddKeys = append(change.AddKeys, hash)
	}
	records := s.view.Records().Copy()
	if _, err := records.Apply(&change, 1, 0); err != nil {
		tb.Fatal(err)
	}
	s.view = s.view.Set(rules[0].WithVersion(8)).WithRecords(records)
	return s
}

// expectLogin asks about a login. want has the status, the limit and the remaining units. Neither the reply nor the
// log may show secret.
func (s *testServer) expectLogin(t *testing.T, query string, headers []string, want, secret string) {
	t.Helper()
	w := s.do(forwardRequest(query, visitor("POST", "/login", headers...)...))
	h := w.Header()
	got := fmt.Sprint(w.Code, " ", h.Get("X-RateLimit-Limit"), " ", h.Get("X-RateLimit-Remaining"))
	if strings.TrimSpace(got) != want {
		t.Errorf("%s %.60q: got %s, want %s", query, headers, got, want)
	}
	if shown := fmt.Sprint(h, w.Body, &s.log); strings.Contains(shown, secret) {
		t.Errorf("%s %.60q: the secret is in %.300s", query, headers, shown)
	}
}

func TestForwardAuthKeys(t *testing.T) {
	const key, address, byName = "X-Api-Key: ", "client=address" + keyParameter, "client=header:U" + keyParameter
	longest := strings.Repeat("s3cret", policy.MaxAPIKey)[:policy.MaxAPIKey]
	s := withCustomer(t, "s3cret", "Bearers3cret", "s3cret two", longest)
	for _, c := range []struct {
		query   string
		headers []string
		want    string // the status, the limit and the remaining units
	}{
		{address, []string{key + "s3cret"}, "200 100 99"},
		{address, []string{key + "Bearer s3cret"}, "200 100 98"},
		{address, []string{key + "bEARER \t s3cret two"}, "200 100 97"},
		{address, []string{key + "Bearers3cret"}, "200 100 96"},
		{address, []string{key + "Bearer " + longest}, "200 100 95"},
		{byName, []string{key + "s3cret", "U: eve"}, "200 100 94"},
		{"client=text:acme" + keyParameter, nil, "200 100 93"},
		{"client=header:U", []string{"U: acme"}, "200 100 92"},

		{address, nil, "200 2 1"},
		{address, []string{key + "s3cret-invented"}, "200 2 0"},
		{address, []string{key}, "429 2 0"},
		{address, []string{key + "Bearer"}, "429 2 0"},
		{address, []string{key + "Basic aW52ZW50ZWQ6"}, "429 2 0"},
		{address, []string{key + longest + "x"}, "429 2 0"},
		{"client=address", []string{key + "s3cret"}, "429 2 0"},
		{address, []string{key + "s3cret", key + "s3cret"}, "400"},
		{address, []string{key + threeLongWords()}, "400"},
		{byName, []string{"U: acme"}, "200 2 1"},
		{byName, []string{"U: acme", key + "s3cret-invented"}, "200 2 0"},
	} {
		s.expectLogin(t, c.query, c.headers, c.want, "s3cret")
	}
	if httprate.MaxAPIKey != policy.MaxAPIKey {
		t.Errorf("a header may hold a key of %d bytes, but a record one of %d", httprate.MaxAPIKey, policy.MaxAPIKey)
	}
}

func TestKeyParameter(t *testing.T) {
	const twice = " cannot both read the header X-Api-Key, which holds a secret"
	for query, want := range map[string]string{
		"client=address&api_key=s3cret":                               "must be header:NAME",
		"client=address&api_key=text:s3cret":                          "must be header:NAME",
		"client=address&api_key=header:s3cret=":                       "must be header:NAME",
		"client=address&api_key=":                                     "must be header:NAME",
		"client=address&api_key=s3cret%":                              "has a bad escape",
		"client=address&api_key=header:x-forwarded-host":              "and forward-auth itself cannot both",
		"client=header:X-API-KEY" + keyParameter:                      "and client" + twice,
		"client=address" + keyParameter + "&tier=header:X-Api-Key":    "and tier" + twice,
		"client=address&attr.a=header:X-Api-Key" + keyParameter:       `and "attr.a"` + twice,
		"client=text:a&trusted=::1&address=header:K&api_key=header:K": "and address cannot both",
	} {
		got := summary(newTestServer(t).do(forwardRequest(query, visitor("GET", "/", "X-Api-Key: s3cret")...)))
		if !strings.HasPrefix(got, "400 api_key "+want) || strings.Contains(got, "s3cret") {
			t.Errorf("%s:\n got %s\nwant %s", query, got, want)
		}
	}
}

// FuzzForwardAuthKey checks that no unknown key gets a visitor without units past the limit. A value that cannot
// be shortened is refused instead, because a key could be anywhere in it.
func FuzzForwardAuthKey(f *testing.F) {
	for _, value := range []string{"", "Bearer", "bearer\t\tx", "\xff", strings.Repeat("k", 5000), threeLongWords()} {
		f.Add(value)
	}
	s := withCustomer(f, "s3cret")
	s.do(forwardRequest("client=address&cost=2", visitor("POST", "/login")...))
	f.Fuzz(func(t *testing.T, value string) {
		w := s.do(forwardRequest("client=address"+keyParameter, visitor("POST", "/login", "X-Api-Key: "+value)...))
		want := http.StatusTooManyRequests
		if len(httprate.APIKey(value)) > policy.MaxAPIKey {
			want = http.StatusBadRequest
		}
		if w.Code != want && !strings.Contains(value, "s3cret") {
			t.Fatal(summary(w))
		}
	})
}

// threeLongWords returns words that could each be an API key, but are too long together.
func threeLongWords() string {
	return strings.Repeat("a", 2000) + "," + strings.Repeat("b", 2000) + "," + strings.Repeat("c", 2000)
}
