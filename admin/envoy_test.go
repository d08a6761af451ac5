package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
)

// fakeDomains is an in-memory envoyconfig.Store for one goroutine.
type fakeDomains struct {
	view, latest *envoyconfig.Set // view is always one write behind
	writes       uint64

	latestErr, writeErr error
}

func (f *fakeDomains) View() *envoyconfig.Set { return f.view }

func (f *fakeDomains) Latest(done func(*envoyconfig.Set, error)) { done(f.latest, f.latestErr) }

func (f *fakeDomains) Replace(domains []*envoyconfig.Domain, keep bool, done func(error)) {
	if f.writeErr == nil {
		f.writes++
		f.view, f.latest = f.latest, f.latest.Replace(domains, keep, f.writes)
	}
	done(f.writeErr)
}

func envoyServer(t *testing.T, access func(user, password string) Visitor) (*Server, *fakeDomains) {
	t.Helper()
	fake := &fakeDomains{}
	cfg := config(newFakeNode())
	cfg.Ops.Domains = fake
	cfg.Access = access
	return New(cfg), fake
}

func TestEnvoyAPI(t *testing.T) {
	s, fake := envoyServer(t, everybodyIsAdmin)
	const (
		unchanged = `{"added":[],"changed":[],"deleted":[],"warnings":[]}`
		exported  = "domain: a # first\n---\ndomain: b\n"
		longLog   = "domain: a\ncharge: allowed\ndescriptors: [{key: k, rate_limit: {unit: day, requests_per_unit: 100001, algo: sliding-log}}]"
	)
	for _, step := range []struct {
		request, body string
		status        int
		want          string
		writes        uint64
	}{
		{"GET /v1/envoy", "", 200, "[]\n", 0},
		{"PUT /v1/envoy", "[]\n", 200, unchanged, 0},
		{"PUT /v1/envoy?dry_run=true", "domain: a", 200, `"added":["a"]`, 0},
		{"PUT /v1/envoy", "domain: b\n---\ndomain: a # first", 200, `{"added":["a","b"],"changed":[],"deleted":[],"warnings":[]}`, 1},
		{"GET /v1/envoy", "", 200, exported, 1},
		{"PUT /v1/envoy", exported, 200, unchanged, 1},
		{"PUT /v1/envoy?keep=true", "domain: b\nname: x", 200, `"changed":["b"],"deleted":[],"warnings":["line 2: name is ignored`, 2},
		{"PUT /v1/envoy", "", 400, "the document is empty", 2},
		{"PUT /v1/envoy", "domain: c\n---\ndomian: d", 400, `line 3: \"domian\" is not a field`, 2},
		{"PUT /v1/envoy", longLog, 400, "line 3: requests_per_unit must be at most 100000", 2},
		{"PUT /v1/envoy?dryrun=true", "[]", 400, "did you mean dry_run?", 2},
		{"PUT /v1/envoy", strings.Repeat("#", envoyconfig.MaxBytes+1), 413, "at most 4194304 bytes", 2},
		{"PUT /v1/envoy?keep=true&dry_run=true", "domain: c\n" + strings.Repeat("#", envoyconfig.MaxBytes-20), 400, "all domains together", 2},
		{"PUT /v1/envoy | Origin: https://example.com", "[]", 403, "cross-origin", 2},
		{"DELETE /v1/envoy", "", 405, "GET, HEAD, PUT", 2},
		{"PUT /v1/envoy", "[]", 200, `"deleted":["a","b"]`, 3},
	} {
		got := call(s, step.request, step.body)
		if got.Code != step.status || !strings.Contains(got.Body.String(), step.want) || fake.writes != step.writes {
			t.Errorf("%s %.40q: got %d %s after %d writes, want %d %s after %d",
				step.request, step.body, got.Code, got.Body, fake.writes, step.status, step.want, step.writes)
		}
	}
}

func TestEnvoyAPIWithoutMajority(t *testing.T) {
	s, fake := envoyServer(t, everybodyIsAdmin)
	call(s, "PUT /v1/envoy", "domain: a")
	call(s, "PUT /v1/envoy", "domain: b")
	fake.writeErr = policy.ErrOutcomeUnknown
	if got := call(s, "PUT /v1/envoy", "domain: c"); got.Code != http.StatusGatewayTimeout {
		t.Errorf("an unconfirmed write: got %d %s", got.Code, got.Body)
	}
	fake.latestErr = policy.ErrNotWritten
	if got := call(s, "PUT /v1/envoy", "domain: c"); got.Code != http.StatusServiceUnavailable {
		t.Errorf("a write without a majority: got %d %s", got.Code, got.Body)
	}
	if got := call(s, "GET /v1/envoy", ""); got.Body.String() != "domain: a\n" {
		t.Errorf("got %d %s, want the node's own copy", got.Code, got.Body)
	}
}

func TestEnvoyAPIRights(t *testing.T) {
	for role, want := range map[Role][2]int{RoleNobody: {401, 401}, RoleUser: {403, 403}, RoleReader: {200, 403}, RoleAdmin: {200, 200}} {
		s, _ := envoyServer(t, func(string, string) Visitor { return Visitor{Role: role} })
		const login = " | Authorization: Basic dTpw"
		if got := [2]int{call(s, "GET /v1/envoy"+login, "").Code, call(s, "PUT /v1/envoy"+login, "[]").Code}; got != want {
			t.Errorf("role %d: GET and PUT got %v, want %v", role, got, want)
		}
	}
}
