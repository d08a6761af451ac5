package admin

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// fakePolicies is an in-memory implementation of ops.Policies.
type fakePolicies struct {
	mu    sync.Mutex
	view  *policy.View
	index uint64
	err   error // if set, every write fails with this error
	// clusterView simulates a lagging node. If it is set, the next call of Latest catches up to it.
	clusterView *policy.View
}

func newFakePolicies() *fakePolicies { return &fakePolicies{view: &policy.View{}} }

func (f *fakePolicies) View() *policy.View {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.view
}

func (f *fakePolicies) Latest(done func(*policy.View, error)) {
	f.mu.Lock()
	if f.clusterView != nil {
		f.view, f.clusterView = f.clusterView, nil
	}
	view, err := f.view, f.err
	f.mu.Unlock()
	done(view, err)
}

func (f *fakePolicies) Bounds() limit.Bounds { return limit.DefaultBounds() }

func (f *fakePolicies) check(name string, ifVersion *uint64) error {
	have := uint64(0)
	if old := f.view.Get(name); old != nil {
		have = old.Version
	}
	if f.err == nil && ifVersion != nil && *ifVersion != have {
		return &policy.VersionError{Want: *ifVersion, Have: have}
	}
	return f.err
}

func (f *fakePolicies) Set(p *policy.Policy, ifVersion *uint64, done func(uint64, error)) {
	done(f.set(p, ifVersion))
}

func (f *fakePolicies) set(p *policy.Policy, ifVersion *uint64) (version uint64, _ error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.check(p.Name, ifVersion); err != nil {
		return 0, err
	}
	rule, err := policy.Compile(*p, f.Bounds())
	if err != nil {
		return 0, err
	}
	f.index++
	f.view = f.view.Set(rule.WithVersion(f.index))
	return f.index, nil
}

func (f *fakePolicies) Delete(name string, ifVersion *uint64, done func(bool, error)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.check(name, ifVersion); err != nil {
		done(false, err)
		return
	}
	existed := f.view.Get(name) != nil
	f.view = f.view.Delete(name)
	done(existed, nil)
}

func (f *fakePolicies) ChangeList(changes []policy.Change, done func(error)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range changes {
		if err := f.check(c.Name, &cmp.Or(c.Old, &policy.Rule{}).Version); err != nil {
			done(err)
			return
		}
	}
	f.index++
	next, err := f.view.Apply(changes, f.index)
	if err == nil {
		f.view = next
	}
	done(err)
}

// policyServer returns a server without authentication and its empty in-memory policy set.
func policyServer(t *testing.T) (*Server, *fakePolicies) {
	t.Helper()
	fake := newFakePolicies()
	cfg := config(newFakeNode())
	cfg.Ops.Policies = fake
	return New(cfg), fake
}

// call sends a request, written as "METHOD /path | Header: value | ...", with the given body.
func call(s *Server, request, body string) *httptest.ResponseRecorder {
	parts := strings.Split(request, " | ")
	method, path, _ := strings.Cut(parts[0], " ")
	r := httptest.NewRequest(method, "http://localhost"+path, strings.NewReader(body))
	for _, header := range parts[1:] {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Set(name, value)
	}
	return serveRequest(s, r, "127.0.0.1:5000", "127.0.0.1:8379")
}

func TestPolicyAPI(t *testing.T) {
	s, _ := policyServer(t)
	for _, step := range []struct {
		request, body string
		status        int
		etag, want    string
	}{
		{"GET /v1/policies", "", 200, "", "{\"policies\": [\n]}\n"},
		{"GET /v1/policies/free", "", 404, "", `{"title":"Not Found","status":404,"detail":"no policy is named \"free\"; GET /v1/policies lists them"}` + "\n"},
		{"PUT /v1/policies/free", `{"limit": 10, "window": "1m", "tier": "free"}`, 201, `"1"`, `{"name": "free", "limit": 10, "window": "1m", "tier": "free", "version": 1}` + "\n"},
		{"GET /v1/policies/free", "", 200, `"1"`, `{"name": "free", "limit": 10, "window": "1m", "tier": "free", "version": 1}` + "\n"},
		{"PUT /v1/policies/free", "limit: 20\nwindow: 1m\n", 200, `"2"`, `{"name": "free", "limit": 20, "window": "1m", "version": 2}` + "\n"},
		{`PUT /v1/policies/free | If-Match: "1"`, `{"limit": 1, "window": "1m"}`, 412, "", "IFVERSION is 1, but the policy has version 2; nothing was changed"},
		{`PUT /v1/policies/free | If-None-Match: *`, `{"limit": 1, "window": "1m"}`, 412, "", "IFVERSION is 0, but the policy exists with version 2"},
		{`PUT /v1/policies/free | If-Match: "2"`, `{"limit": 30, "window": "1m"}`, 200, `"3"`, `"limit": 30`},
		{`PUT /v1/policies/free | If-Match: 3`, `{"limit": 1, "window": "1m"}`, 400, "", "If-Match must be the ETag of a policy"},
		{"PUT /v1/policies/free", `{"limit": -1, "window": "1m"}`, 400, "", `limit must be an integer between 0 and 1000000000000, got \"-1\"`},
		{"PUT /v1/policies/free", `{"name": "other", "limit": 1, "window": "1m"}`, 400, "", `name must be \"free\", got \"other\"`},
		{"PUT /v1/policies/free", `{"limit": 1`, 400, "", "line 1: invalid JSON"},
		{"PUT /v1/policies/free", strings.Repeat("x", maxSetBody+1), 413, "", "the body must be at most 16777216 bytes"},
		{"PUT /v1/policies/login", `{"limit": 5, "window": "1m", "endpoint": "POST /login"}`, 201, `"4"`, `"endpoint": "POST /login"`},
		{
			"PUT /admin/policies/acme", `{"limit": 100, "window": "1s", "burst": 50, "on_error": "fail_open"}`, 201, `"5"`,
			`{"name": "client:acme", "limit": 100, "window": "1s", "burst": 50, "client": "acme", "on_error": "local", "version": 5, ` +
				`"warnings": ["no record has this name`,
		},
		{"GET /admin/policies/acme", "", 200, `"5"`, `"client": "acme"`},
		{"GET /admin/policies/nobody", "", 404, "", `client \"nobody\" has no override; its policy would be named \"client:nobody\"`},
		{"PUT /admin/policies/a%2Fb%20c", `{"limit": 1, "window": "1s"}`, 201, `"6"`, `"name": "client:a/b c"`},
		{"PUT /admin/policies/acme", `{"limit": 1, "window": "1s", "client": "other"}`, 400, "", `client must be \"acme\" or left out, got \"other\"`},
		{"PUT /admin/policies/acme", `{"limit": 0, "client": ["acme", "b"]}`, 400, "", "or left out, got a list of 2"},
		{"GET /v1/policies?count=2", "", 200, "", `], "next": "free"}`},
		{"GET /v1/policies?count=2&from=free", "", 200, "", "{\"policies\": [\n{\"name\": \"free\""},
		{"GET /v1/policies?count=0", "", 400, "", `count must be 1 to 1000, got \"0\"`},
		{`DELETE /v1/policies/free | If-Match: "2"`, "", 412, "", "IFVERSION is 2"},
		{"DELETE /v1/policies/free", "", 204, "", ""},
		{"DELETE /v1/policies/free", "", 404, "", "no policy is named"},
		{"DELETE /admin/policies/acme", "", 204, "", ""},
		{
			"PUT /v1/policies/spelled", `{"limit": 10, "window": "1m", "algo": "sliding-window-log", "on_error": "FAIL_CLOSED"}`, 201, `"7"`,
			`"algo": "sliding-log", "on_error": "closed"`,
		},
		{"POST /v1/policies", "{}", 405, "", "this path allows only GET, HEAD, PUT requests"},
		{"DELETE /v1/policies", "", 405, "", "this path allows only GET, HEAD, PUT requests"},
		{"PATCH /v1/policies/login", "{}", 405, "", "this path allows only GET, HEAD, PUT, DELETE requests"},
		{"POST /admin/policies/acme", "{}", 405, "", "this path allows only GET, HEAD, PUT, DELETE requests"},
		{"PUT /healthz", "{}", 405, "", ""},
	} {
		w := call(s, step.request, step.body)
		body := w.Body.String()
		if w.Code != step.status || w.Header().Get("ETag") != step.etag || !strings.Contains(body, step.want) {
			t.Errorf("%s %.80s: %d %s %s\nwant %d %s %s", step.request, step.body, w.Code, w.Header().Get("ETag"), body, step.status, step.etag, step.want)
		}
		if kind := w.Header().Get("Content-Type"); w.Code >= 400 && w.Code != 405 && kind != "application/problem+json" {
			t.Errorf("%s: the error is %s", step.request, kind)
		}
	}
}

// A long list fits one request, and ends a page of the listing.
func TestLongLists(t *testing.T) {
	s, _ := policyServer(t)
	clients := make([]string, maxListedSize/policy.MaxValue)
	for i := range clients {
		clients[i] = fmt.Sprintf("%0*d", policy.MaxValue, i)
	}
	for name, list := range map[string][]string{"long": clients, "short": {"a", "b"}} {
		body := `{"limit": 0, "client": ["` + strings.Join(list, `", "`) + `"]}`
		if w := call(s, "PUT /v1/policies/"+name, body); w.Code != http.StatusCreated {
			t.Fatalf("%s: %d %.200s", name, w.Code, w.Body)
		}
	}
	page := call(s, "GET /v1/policies", "").Body.String()
	if !strings.Contains(page, clients[len(clients)-1]) || !strings.HasSuffix(page, `"next": "short"}`+"\n") {
		t.Errorf("the first page ends in %s", page[len(page)-100:])
	}
}

func TestPolicySetAPI(t *testing.T) {
	s, fake := policyServer(t)
	const first = "policies:\n- {name: a, limit: 1, window: 1s}\n- {name: b, limit: 1, window: 1s}\n"
	const second = `{"policies": [{"name": "a", "limit": 2, "window": "1s"}, {"name": "c", "limit": 1, "window": "1s"}]}`
	for _, step := range []struct {
		request, body string
		status        int
		want, have    string
	}{
		{"PUT /v1/policies?dry_run=true", first, 200, "{\"changes\": [\n\"+ a  LIMIT 1 WINDOW 1s\",\n\"+ b  LIMIT 1 WINDOW 1s\"\n]}\n", ""},
		{"PUT /v1/policies", first, 200, "+ b", "a1 b1"},
		{"PUT /v1/policies", first, 200, "{\"changes\": [\n]}\n", "a1 b1"},
		{"PUT /v1/policies?keep=1", second, 200, "~ a  LIMIT 1 -> 2", "a2 b1 c2"},
		{"PUT /v1/policies", second, 200, "- b  LIMIT 1 WINDOW 1s", "a2 c2"},
		{"PUT /v1/policies", second[:len(second)-2] + `, {"name": "d"}]}`, 400, "policies[2] (line 1): LIMIT and WINDOW must be given", "a2 c2"},
		{"PUT /v1/policies?keep=maybe", second, 400, `keep must be true or false, got \"maybe\"`, "a2 c2"},
	} {
		w := call(s, step.request, step.body)
		if w.Code != step.status || !strings.Contains(w.Body.String(), step.want) {
			t.Errorf("%s: %d %s\nwant %d %s", step.request, w.Code, w.Body, step.status, step.want)
		}
		var have []string
		for r := range fake.View().From("") {
			have = append(have, fmt.Sprintf("%s%d", r.Name, r.Version))
		}
		if got := strings.Join(have, " "); got != step.have {
			t.Errorf("after %s there is %s, want %s", step.request, got, step.have)
		}
	}
}

// A policy write that had no effect gets status 503, and a write with an unknown outcome gets 504.
func TestPolicyWriteFails(t *testing.T) {
	s, fake := policyServer(t)
	for _, c := range []struct {
		err    error
		status int
		retry  string
	}{
		{fmt.Errorf("no majority: %w", policy.ErrNotWritten), 503, "1"},
		{fmt.Errorf("%w: no answer", policy.ErrOutcomeUnknown), 504, ""},
	} {
		fake.err = c.err
		for _, request := range []string{"PUT /v1/policies/a", "DELETE /v1/policies/a", "PUT /v1/policies"} {
			body := `{"limit": 1, "window": "1s"}`
			if request == "PUT /v1/policies" {
				body = `{"policies": [{"name": "a", "limit": 1, "window": "1s"}]}`
			}
			if w := call(s, request, body); w.Code != c.status || w.Header().Get("Retry-After") != c.retry || !strings.Contains(w.Body.String(), c.err.Error()) {
				t.Errorf("%s: %d %s", request, w.Code, w.Body)
			}
		}
	}
}

// Readers can read policies, and only admins can change them. Cross-origin writes are refused even
// with an admin's credentials.
func TestPolicyAccess(t *testing.T) {
	fake := newFakePolicies()
	cfg := config(newFakeNode())
	cfg.Ops.Policies = fake
	cfg.Access = func(user, password string) (v Visitor) {
		v.Role = map[string]Role{"reader:r": RoleReader, "admin:a": RoleAdmin}[user+":"+password]
		return v
	}
	s := New(cfg)
	for _, c := range []struct {
		user, request string
		status        int
	}{
		{"", "GET /v1/policies", 401},
		{"", "PUT /v1/policies/a", 401},
		{"", "DELETE /v1/policies/a", 401},
		{"reader:r", "GET /v1/policies", 200},
		{"reader:r", "PUT /v1/policies/a", 403},
		{"reader:r", "PUT /v1/policies", 403},
		{"reader:r", "DELETE /admin/policies/a", 403},
		{"reader:r", "PUT /admin/policies/a", 403},
		{"admin:x", "PUT /v1/policies/a", 401},
		{"admin:a", "PUT /v1/policies/a", 201},
		{"admin:a", "PUT /v1/policies/a | Origin: http://evil.example", 403},
		{"admin:a", "DELETE /v1/policies/a | Sec-Fetch-Site: cross-site", 403},
	} {
		request := c.request
		user, password, _ := strings.Cut(c.user, ":")
		if c.user != "" {
			r := httptest.NewRequest(http.MethodGet, "/", http.NoBody)
			r.SetBasicAuth(user, password)
			request += " | Authorization: " + r.Header.Get("Authorization")
		}
		body := ""
		if !strings.HasPrefix(request, "GET") {
			body = `{"limit": 1, "window": "1s"}`
		}
		if w := call(s, request, body); w.Code != c.status {
			t.Errorf("%s %s: %d %s, want %d", c.user, c.request, w.Code, w.Body, c.status)
		}
	}
}

// Replacing the policy set compares against the cluster's latest set, so that a lagging node does
// not wrongly report "no changes".
func TestReplaceComparesWithLatest(t *testing.T) {
	s, fake := policyServer(t)
	const set = `{"policies": [{"name": "a", "limit": 1, "window": "1s"}]}`
	call(s, "PUT /v1/policies", set)
	fake.clusterView = fake.view.Delete("a")
	for _, query := range []string{"?dry_run=true", ""} {
		if got := call(s, "PUT /v1/policies"+query, set); got.Code != 200 || !strings.Contains(got.Body.String(), `"+ a `) {
			t.Errorf("%s: %d %s", query, got.Code, got.Body)
		}
	}
}

// slowPolicies makes ChangeList take longer than the HTTP server's writeTimeout.
type slowPolicies struct{ *fakePolicies }

func (p slowPolicies) ChangeList(changes []policy.Change, done func(error)) {
	<-time.After(2 * writeTimeout)
	p.fakePolicies.ChangeList(changes, done)
}

// The client gets a response even if replacing the policy set takes longer than writeTimeout.
func TestSlowSetIsAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, ln := config(newFakeNode()), newPipeListener()
		cfg.Ops.Policies, cfg.Ops.Now = slowPolicies{newFakePolicies()}, func() int64 { return time.Now().UnixNano() }
		cfg.Access = func(string, string) (v Visitor) {
			v.Role = RoleAdmin
			return v
		}
		s := New(cfg)
		served := make(chan error, 1)
		go func() { served <- s.Serve(ln) }()
		conn := ln.dial()
		const body = "policies: [{name: a, limit: 1, window: 1s}]"
		go func() {
			_, _ = fmt.Fprintf(conn, "PUT /v1/policies HTTP/1.1\r\nHost: localhost\r\nAuthorization: Basic YTph\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
		}()
		answer, err := io.ReadAll(conn)
		if err != nil || !strings.HasPrefix(string(answer), "HTTP/1.1 200 OK") {
			t.Errorf("%q, %v", answer, err)
		}
		if err := s.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
		expectStopped(t, served)
	})
}

func TestDryRunChecksThePoliciesThatStay(t *testing.T) {
	s, _ := policyServer(t)
	call(s, "PUT /v1/policies", `{"policies": [{"name": "a", "limit": 1, "window": "1s"}]}`)
	const set = `{"policies": [{"name": "b", "bucket": "a", "limit": 1, "window": "1h"}]}`
	for keep, want := range map[string]int{"true": 400, "false": 200} {
		if got := call(s, "PUT /v1/policies?dry_run=true&keep="+keep, set); got.Code != want {
			t.Errorf("keep=%s: %d %s", keep, got.Code, got.Body)
		}
	}
}
