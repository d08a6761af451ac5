package admin

import (
	"crypto/sha256"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/policy"
)

func (f *fakePolicies) ChangeRecords(changes []policy.RecordChange, done func(policy.RecordResult, error)) {
	f.mu.Lock()
	next, err := f.view.Records().Copy(), f.err
	var result policy.RecordResult
	for i := 0; i < len(changes) && err == nil; i++ {
		result, err = next.Apply(&changes[i], f.index+1, start)
	}
	if err == nil {
		f.index++
		f.view = f.view.WithRecords(next)
	}
	f.mu.Unlock()
	done(result, err)
}

func (f *fakePolicies) SetGrant(g policy.Grant, done func(int64, error)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	next := f.view.Records().Copy()
	previous, err := next.SetGrant(g)
	f.view = f.view.WithRecords(next)
	done(previous, err)
}

// recordServer has the users reader, app, billing and team. The last one sees only team:*.
func recordServer(t *testing.T) (*Server, *fakePolicies, *int64) {
	t.Helper()
	fake, now := newFakePolicies(), new(start)
	cfg := config(newFakeNode())
	cfg.Ops.Policies, cfg.Ops.Records = fake, fake
	cfg.Ops.Now = func() int64 { return *now }
	cfg.Access = func(user, _ string) Visitor {
		return map[string]Visitor{
			"": {Role: RoleAdmin, ManagesRecords: true}, "reader": {Role: RoleReader}, "app": {Role: RoleUser},
			"billing": {Role: RoleUser, ManagesRecords: true},
			"team":    {Role: RoleAdmin, Sees: func(name string) bool { return strings.HasPrefix(name, "team:") }},
		}[user]
	}
	return New(cfg), fake, now
}

// recordStep is a request as for call, and a part of its response. H1 stands for the hash of the key K1.
type recordStep struct {
	request, body string
	status        int
	want          string
}

func runRecordSteps(t *testing.T, s *Server, user string, steps []recordStep) {
	t.Helper()
	const secret = "sk_live_4eC39HqLyj"
	hash := func(key string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(key))) }
	keys := strings.NewReplacer("K1", secret+"1", "K2", secret+"2", "H1", hash(secret+"1"), "H2", hash(secret+"2"))
	login := httptest.NewRequest("GET", "/", nil)
	if user != "" {
		login.SetBasicAuth(user, "password")
	}
	for _, step := range steps {
		w := call(s, keys.Replace(step.request)+" | Authorization: "+login.Header.Get("Authorization"), keys.Replace(step.body))
		got := w.Header().Get("ETag") + " " + w.Body.String()
		if w.Code != step.status || !strings.Contains(got, keys.Replace(step.want)) || strings.Contains(got, secret) {
			t.Errorf("%s %.80s: %d %s\nwant %d %s", step.request, step.body, w.Code, got, step.status, step.want)
		}
	}
}

func TestRecordAPI(t *testing.T) {
	s, _, _ := recordServer(t)
	const acme = `{"name": "acme", "tier": "pro", "anchor": "2026-01-31", "attr": {"a": "1"}, "api_key_hash": ["H1"], "version": 1}`
	runRecordSteps(t, s, "", []recordStep{
		{"GET /v1/clients", "", 200, "{\"clients\": [\n]}"},
		{"GET /v1/clients/K1", "", 404, "this client has no record"},
		{"PUT /v1/clients/acme", `{"tier": "pro", "api_key": "K1", "anchor": "2026-01-31 00:00", "attr": {"a": 1}}`, 201, `"1" ` + acme},
		{"GET /v1/clients/acme", "", 200, `"1" ` + acme},
		{"PUT /v1/clients/acme", acme, 200, `"1" ` + acme},
		{`PATCH /v1/clients/acme | If-Match: "1"`, `{"tier": "max", "anchor": null, "attr": {"a": null, "b": "2"}}`, 200, `"3" {"name": "acme", "tier": "max", "attr": {"b": "2"}, "api_key_hash": ["H1"]`},
		{`PATCH /v1/clients/acme | If-Match: "1"`, `{}`, 412, "has version 3"},
		{`PUT /v1/clients/acme | If-None-Match: *`, `{}`, 412, "exists with version 3"},
		{"PATCH /v1/clients/acme", `{"api_key_hash": ["H2"], "del_key": "H1"}`, 200, `"api_key_hash": ["H2"]`},
		{"PATCH /v1/clients/other", `{"api_key": ["K2"]}`, 400, "another client has it"},
		{"PUT /v1/clients/acme", `{}`, 200, `{"name": "acme", "version": 5}`},
		{"PATCH /v1/clients/a%2Fb%25%20c", `{}`, 201, `"name": "a/b% c"`},
		{"PUT /v1/clients/%2E%2E", `{}`, 201, `"name": ".."`},
		{"GET /v1/clients?count=1&from=a", "", 200, "{\"clients\": [\n{\"name\": \"a/b% c\", \"version\": 6}\n], \"next\": \"acme\"}"},
		{"GET /v1/clients?count=10001", "", 400, "count must be 1 to 10000"},
		{"PUT /v1/clients/acme", `{"name": "K1"}`, 400, "name must be that in the path"},
		{"PUT /v1/clients/acme", `{"teir": "pro"}`, 400, `field \"teir\": want name, tier`},
		{"PUT /v1/clients/acme", `{"K1": "pro"}`, 400, "not shown"},
		{"PUT /v1/clients/acme", `{"api_key_hash": "K1"}`, 400, "64 hex digits"},
		{"PUT /v1/clients/acme", `{"anchor": "31.01.2026"}`, 400, "must be a date"},
		{"PUT /v1/clients/acme", `{"api_key": K1}`, 400, "invalid JSON at byte 12"},
		{"PUT /v1/clients/acme", `{"api_key": ""}`, 400, "must be 1 to 4096 bytes"},
		{"PUT /v1/clients/acme", `{"attr": {"address": "x"}}`, 400, "any name but"},
		{"PUT /v1/clients/acme", `{"tier": "a", "tier": "b"}`, 400, "given twice"},
		{"PUT /v1/clients/acme", `{} {}`, 400, "want nothing after"},
		{"PUT /v1/clients/acme", ``, 400, "incomplete"},
		{"PUT /v1/clients/acme", strings.Repeat(" ", maxRecordsBody+1), 413, "at most 4194304 bytes"},
		{"PATCH /v1/clients/acme", `{"delete": true}`, 400, "use the method DELETE"},
		{"DELETE /v1/clients/acme?dry_run=true", "", 400, "only PATCH /v1/clients takes dry_run"},
		{`DELETE /v1/clients/acme | If-Match: "1"`, "", 412, "has version 5"},
		{"DELETE /v1/clients/acme | Origin: http://example.com", "", 403, "cross-origin"},
		{"DELETE /v1/clients/acme", "", 204, ""},
		{"DELETE /v1/clients/acme", "", 404, "no record"},
		{"POST /v1/clients", "[]", 405, "only GET, HEAD, PATCH"},
		{"POST /v1/clients/acme", "{}", 405, "only GET, HEAD, PUT, PATCH, DELETE"},
	})
}

func TestRecordBatches(t *testing.T) {
	s, fake, _ := recordServer(t)
	runRecordSteps(t, s, "", []recordStep{
		{"PATCH /v1/clients?dry_run=true", `[{"name": "a"}]`, 200, `{"refused": []}`},
		{"PATCH /v1/clients?dryrun=true", `[{"name": "a"}]`, 400, "did you mean dry_run"},
		{`PATCH /v1/clients | If-Match: "1"`, `[{"name": "a"}]`, 400, "neither If-Match"},
		{"PATCH /v1/clients", `[{"name": "a"}, {}]`, 400, "change 2: client must be"},
		{"PATCH /v1/clients", `[{"name": "a", "api_key": "K1"}, {"name": "b", "api_key": "K1"}]`, 400, "another client"},
		{"PATCH /v1/clients", "[" + strings.Repeat(`{"name": "a"},`, 5000) + `{"name": "a"}]`, 400, "at most 5000 changes"},
		{"PATCH /v1/clients", `[]`, 200, ""},
		{"GET /v1/clients/a", "", 404, ""},
		{"PATCH /v1/clients", `[{"name": "a", "api_key": "K1"}]`, 200, `{"refused": []}`},
		{"PATCH /v1/clients", `[{"name": "a", "delete": true}, {"name": "/", "api_key": "K1"}]`, 200, ""},
		{"GET /v1/clients", "", 200, "[\n" + `{"name": "/", "api_key_hash": ["H1"], "version": 2}` + "\n]"},
	})
	fake.view, fake.clusterView = &policy.View{}, fake.view
	runRecordSteps(t, s, "", []recordStep{
		{"GET /v1/clients", "", 200, "[\n]"},
		{"GET /v1/clients?latest=true", "", 200, `"name": "/"`},
	})
	for status, err := range map[int]error{503: policy.ErrNotWritten, 504: policy.ErrOutcomeUnknown} {
		fake.err = err
		runRecordSteps(t, s, "", []recordStep{
			{"PATCH /v1/clients", `[{"name": "a"}]`, status, err.Error()},
			{"PUT /v1/clients/a", `{}`, status, err.Error()},
		})
	}
}

func TestGrantAPI(t *testing.T) {
	s, _, now := recordServer(t)
	const end = `"end_ms": 1700002800000}`
	const endAndWarning = `"end_ms": 1700002800000, "warnings": ["no record is named \"a/b\"`
	runRecordSteps(t, s, "", []recordStep{
		{"PUT /v1/policies/hour", `{"limit": 10, "window": "1h", "algo": "fixed-window"}`, 201, ""},
		{"PUT /v1/clients/a%2Fb/grants/hour", `{"units": 5}`, 200, `{"previous": 0, ` + endAndWarning},
		{"PUT /v1/clients/a%2Fb/grants/hour", `{"units": 7}`, 200, `{"previous": 5, ` + endAndWarning},
		{"PUT /v1/clients/a%2Fb", `{}`, 201, `"grants": [{"bucket": "hour", "units": 7, ` + end + "]}"},
		{"PUT /v1/clients/a%2Fb/grants/day", `{"units": 7}`, 400, "must be the name of a policy"},
		{"PUT /v1/clients/a%2Fb/grants/hour", `{"units": -1}`, 400, "units must be between"},
		{"PUT /v1/clients/a%2Fb/grants/hour", `{"unit": 1}`, 400, "the body must be like"},
		{"PUT /v1/clients/a%2Fb/grants/hour", `{}`, 400, "the body must be like"},
		{`PUT /v1/clients/a%2Fb/grants/hour | If-Match: "1"`, `{"units": 1}`, 400, "neither If-Match"},
		{"DELETE /v1/clients/a%2Fb/grants/hour", "", 405, "only PUT"},
	})
	*now += 3600e9
	runRecordSteps(t, s, "", []recordStep{{"GET /v1/clients/a%2Fb", "", 200, `"version": 2}`}})
}

func TestRecordRights(t *testing.T) {
	s, _, _ := recordServer(t)
	runRecordSteps(t, s, "billing", []recordStep{
		{"PUT /v1/clients/a", `{"api_key": "K1"}`, 201, ""},
		{"PATCH /v1/clients", `[{"name": "team:a"}, {"name": "z"}]`, 200, ""},
		{"GET /v1/clients/a", "", 200, "H1"},
		{"GET /v1/policies", "", 403, ""},
	})
	writes := []recordStep{
		{"PUT /v1/clients/a", "{}", 403, ""},
		{"PATCH /v1/clients/a", "{}", 403, ""},
		{"DELETE /v1/clients/a", "", 403, ""},
		{"PUT /v1/clients/a/grants/p", `{"units": 1}`, 403, ""},
		{"PATCH /v1/clients", `[{"name": "team:b"}, {"name": "a", "delete": true}]`, 403, ""},
	}
	runRecordSteps(t, s, "reader", append(writes, recordStep{"GET /v1/clients/a", "", 200, "H1"}))
	runRecordSteps(t, s, "app", append(writes, recordStep{"GET /v1/clients", "", 403, ""}))
	runRecordSteps(t, s, "unknown", []recordStep{{"GET /v1/clients", "", 401, ""}})
	runRecordSteps(t, s, "team", append(writes, []recordStep{
		{"GET /v1/clients/a", "", 403, "key patterns"},
		{"GET /v1/clients?count=1", "", 200, "[\n" + `{"name": "team:a", "version": 2}` + "\n]}"},
		{"PATCH /v1/clients?dry_run=true", `[{"name": "team:b"}, {"name": "team:c", "api_key": "K1"}]`, 200, `[{"index":1,"detail":"another client has this API key"}]`},
		{"DELETE /v1/clients/team:a", "", 204, ""},
	}...))

	remote := httptest.NewRequest("DELETE", "http://localhost/v1/clients/a", nil)
	if w := serveRequest(s, remote, "192.0.2.1:5000", "127.0.0.1:8379"); w.Code != 401 {
		t.Errorf("a change from another machine without a password gets %d", w.Code)
	}
}

func TestPostGrant(t *testing.T) {
	s, _, _ := recordServer(t)
	const post, body = "POST /v1/grant | Content-Type: application/json", `{"client": "acme", "policy": "q", "units": 5}`
	runRecordSteps(t, s, "", []recordStep{{"PUT /v1/policies/q", `{"limit": 9, "window": "1d", "algo": "fixed-window"}`, 201, ""}})
	runRecordSteps(t, s, "billing", []recordStep{
		{post, body, 200, `{"previous": 0, "end_ms": 1700006400000,`},
		{post, body, 200, `{"previous": 5,`},
		{post, `{"client": "acme", "policy": "q"}`, 400, "with a whole number"},
		{post, `{"client": "acme", "policy": "q", "units": 1, "for": "1h"}`, 400, "the body must be like"},
		{post, `{"policy": "q", "units": 1}`, 400, "client must be"},
		{post, `{"client": "acme", "policy": "none", "units": 1}`, 400, "must be the name of a policy"},
		{"POST /v1/grant?dry_run=true | Content-Type: application/json", body, 400, "takes dry_run"},
		{"POST /v1/grant | Content-Type: text/plain", body, 415, "must be application/json"},
		{post + " | Origin: http://example.com", body, 403, "cross-origin"},
		{"GET /v1/grant", "", 405, "only POST"},
	})
	runRecordSteps(t, s, "reader", []recordStep{{post, body, 403, "permission"}})
	runRecordSteps(t, s, "team", []recordStep{{post, body, 403, "key patterns"}})
}
