package admin

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
	"github.com/getkin/kin-openapi/routers/legacy"
	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
)

// describedServer returns a server that has every route, and the description that it serves.
func describedServer(t *testing.T) (*Server, *openapi3.T) {
	t.Helper()
	c, cfg := newFakeCluster(busyNode())
	c.report = activity.Report{Health: []activity.Health{{Node: "node-1"}}, AskedKeys: []activity.Top{{Bucket: "k"}}}
	cfg.Access = everybodyIsAdmin
	c.usage = func(cursor string) activity.UsagePage {
		if cursor == "1" {
			return activity.UsagePage{}
		}
		return activity.UsagePage{Usage: []activity.Usage{{Bucket: "acme", Limit: 5, Used: 1}}, Next: "1"}
	}
	c.previous.Usage = []activity.Usage{{Previous: &activity.Window{Limit: 5, Used: 1}}}
	cfg.Ops.NoteBackup = func() {}
	cfg.Ops.History = newOneChange("acme")
	s := New(cfg)
	doc, err := openapi3.NewLoader().LoadFromData(call(s, "GET /v1/openapi.yaml", "").Body.Bytes())
	if err == nil {
		err = doc.Validate(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	return s, doc
}

// probe is a request as for call, and the status that it must get. A body that begins with { or [ is
// sent as JSON, and any other as YAML.
type probe struct {
	request, body string
	status        int
}

// probes are sent in order. Together they must get every described status except the default.
func probes() []probe {
	const (
		monthly = `{"limit": 9, "window": "1mo", "algo": "fixed-window", "anchor": "2026-01-31", "zone": "Europe/Berlin"}`
		login   = `{"limit": 5, "window": "1m", "burst": 9, "client": ["a", "b"], "attr": {"x": "1"}, "per": ["address"],
			"expires": "1h", "penalty": "1m", "prefix4": 24, "on_error": "open", "mode": "shadow", "priority": 3}`
	)
	return []probe{
		{"GET /v1/openapi.yaml", "", 200},
		{"GET /v1/status", "", 200},
		{"GET /v1/top?by=asked&count=5", "", 200},

		{"PUT /v1/policies?dry_run=false&keep=true", `{"policies": [{"name": "a", "limit": 0}]}`, 200},
		{"PUT /v1/policies", "policies: 1", 400},
		{"GET /v1/status/policies?count=5", "", 200},
		{"PUT /v1/policies/monthly | If-None-Match: *", monthly, 201},
		{"PUT /v1/policies/monthly | If-None-Match: *", monthly, 412},
		{"PUT /v1/policies/monthly", monthly, 200},
		{"PUT /v1/policies/login", login, 201},
		{"GET /v1/policies?count=2&from=a", "", 200},
		{"GET /v1/policies/monthly", "", 200},
		{"GET /v1/policies/monthly | Origin: http://example.com", "", 403},
		{"DELETE /v1/policies/a", "", 204},
		{"DELETE /v1/policies/a", "", 404},

		{"POST /v1/block?client=192.0.2.7", `{"for": "1h"}`, 200},
		{"POST /v1/block?list=drop", `{"addresses": ["192.0.2.0/24"]}`, 200},
		{"GET /v1/explain?client=192.0.2.7&tier=pro", "", 200},
		{"GET /v1/explain", "", 400},
		{"POST /v1/exempt?list=office", `{"addresses": ["192.0.2.9"]}`, 200},
		{"POST /v1/exempt?list=office", `{"addresses": ["192.0.0.0/2"]}`, 400},
		{"POST /v1/exempt?list=office&allow_wide=true", `{"addresses": ["::/0"]}`, 400},
		{"POST /v1/exempt?client=a", `{}`, 400},
		{"POST /v1/unexempt?list=office&dry_run=true", `{}`, 400},
		{"POST /v1/unexempt?list=office", `{}`, 200},
		{"POST /v1/unblock?list=drop", `{}`, 200},
		{"POST /v1/reset?client=a", `{}`, 200},

		{"PUT /v1/envoy", "domain: edge", 200},
		{"GET /v1/envoy", "", 200},

		{"PUT /v1/clients/acme", `{"tier": "pro"}`, 201},
		{"PUT /v1/clients/acme", `{"tier": "pro", "api_key": "k", "anchor": "2026-01-31", "attr": {"a": "1"}}`, 200},
		{"PATCH /v1/clients/globex", `{}`, 201},
		{"PATCH /v1/clients/globex", `{"tier": null}`, 200},
		{"PATCH /v1/clients", `[{"name": "initech", "replace": true}]`, 200},
		{"PUT /v1/clients/acme/grants/monthly", `{"units": 5}`, 200},
		{"POST /v1/grant", `{"client": "acme", "policy": "monthly", "units": 7}`, 200},
		{"POST /v1/grant", "client: acme", 415},
		{"GET /v1/clients?count=1&latest=true", "", 200},
		{"GET /v1/clients/acme", "", 200},
		{"DELETE /v1/clients/globex", "", 204},

		{"GET /v1/history?name=acme&count=1&from=9", "", 200},
		{"GET /v1/history?id=1", "", 200},
		{"GET /v1/history?id=2", "", 404},
		{"GET /v1/history?from=0", "", 400},
		{"POST /v1/undo?dry_run=true", `{"id": 1}`, 200},
		{"POST /v1/undo", `{"id": 1}`, 409},
		{"POST /v1/undo", `{"id": 1, "force": true}`, 200},
		{"POST /v1/undo", `{"id": 1, "force": true, "plan": "another"}`, 409},
		{"POST /v1/undo", `{"id": 1, "dry_run": true}`, 400},
		{"POST /v1/undo", "id: 1", 415},
		{"POST /v1/history/forget", `{"id": 1}`, 200},
		{"POST /v1/history/forget", `{"id": 2}`, 404},
		{"POST /v1/history/forget?dry_run=true", `{"id": 1}`, 400},

		{"POST /v1/nodes/drain", `{"name": "n3"}`, 200},
		{"POST /v1/nodes/undrain", `{"name": "n3"}`, 200},
		{"POST /v1/nodes/remove", `{"name": "n3"}`, 200},
		{"POST /v1/nodes/remove?dry_run=true", `{"name": "n3"}`, 400},
		{"POST /v1/nodes/remove", "name: n3", 415},

		{"GET /v1/backup", "", 200},
		{"POST /v1/backup/saved", "{}", 200},
		{"POST /v1/backup/saved", "a: b", 415},
		{"PUT /v1/restore?force=true&dry_run=false", emptyBackup(), 200},
		{"PUT /v1/restore", emptyBackup()[1:], 400},

		{"GET /v1/usage/monthly?above=1", "", 200},
		{"GET /v1/usage/monthly/previous?above=1", "", 200},
	}
}

func (p probe) newRequest() *http.Request {
	parts := strings.Split(p.request, " | ")
	method, path, _ := strings.Cut(parts[0], " ")
	r := httptest.NewRequest(method, "http://localhost"+path, strings.NewReader(p.body))
	switch {
	case strings.HasPrefix(p.body, "{"), strings.HasPrefix(p.body, "["):
		r.Header.Set("Content-Type", "application/json")
	case p.body != "":
		r.Header.Set("Content-Type", "application/yaml")
	}
	for _, header := range parts[1:] {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Set(name, value)
	}
	return r
}

// send returns the response of s, and the request in the form for validation.
func (p probe) send(
	t *testing.T, s *Server, router routers.Router,
) (*httptest.ResponseRecorder, *openapi3filter.RequestValidationInput) {
	t.Helper()
	route, params, err := router.FindRoute(p.newRequest())
	if err != nil {
		t.Fatalf("%s: %v", p.request, err)
	}
	return serveRequest(s, p.newRequest(), "127.0.0.1:5000", "127.0.0.1:8379"), &openapi3filter.RequestValidationInput{
		Request: p.newRequest(), Route: route, PathParams: params,
		Options: &openapi3filter.Options{AuthenticationFunc: openapi3filter.NoopAuthenticationFunc},
	}
}

// Every response and every accepted request is valid, and each described status can occur.
func TestOpenAPIResponses(t *testing.T) {
	s, doc := describedServer(t)
	router, err := legacy.NewRouter(doc)
	if err != nil {
		t.Fatal(err)
	}
	seen := map[*openapi3.Operation][]string{}
	for _, p := range probes() {
		w, request := p.send(t, s, router)
		if w.Code != p.status {
			t.Fatalf("%s: %d %s", p.request, w.Code, w.Body)
		}
		if err := openapi3filter.ValidateRequest(t.Context(), request); err != nil && w.Code < http.StatusBadRequest {
			t.Errorf("%s: %v", p.request, err)
		}
		err = openapi3filter.ValidateResponse(t.Context(), &openapi3filter.ResponseValidationInput{
			RequestValidationInput: request, Status: w.Code, Header: w.Header(), Body: w.Result().Body,
			Options: &openapi3filter.Options{IncludeResponseStatus: true},
		})
		if err != nil {
			t.Errorf("%s: %s: %v", p.request, w.Body, err)
		}
		seen[request.Route.Operation] = append(seen[request.Route.Operation], strconv.Itoa(w.Code))
	}
	for path, item := range doc.Paths.Map() {
		for method, op := range item.Operations() {
			for status := range op.Responses.Map() {
				if status != "default" && !slices.Contains(seen[op], status) {
					t.Errorf("%s %s: no probe gets status %s", method, path, status)
				}
			}
		}
	}
}

// The description has exactly the routes below /v1 that the server registers.
func TestOpenAPIRoutes(t *testing.T) {
	s, doc := describedServer(t)
	described, served := map[string]bool{}, map[string]bool{}
	for path, item := range doc.Paths.Map() {
		described[path] = true
		for method := range item.Operations() {
			described[method+" "+path] = true
		}
	}
	for _, pattern := range patternsOf(reflect.ValueOf(s.routes()).Elem().FieldByName("tree")) {
		if at := strings.Index(pattern, "/v1/"); at >= 0 {
			served[pattern] = true
			served[pattern[at:]] = true
		}
	}
	if diff := cmp.Diff(described, served); diff != "" {
		t.Errorf("-described +served:\n%s", diff)
	}
}

// patternsOf returns the patterns in the tree of an http.ServeMux, which has no method to list them.
func patternsOf(v reflect.Value) (all []string) {
	switch kind := v.Kind(); {
	case kind == reflect.Pointer && !v.IsNil():
		return patternsOf(v.Elem())
	case kind == reflect.Struct && v.Type().Name() == "pattern":
		return []string{v.FieldByName("str").String()}
	case kind == reflect.Struct:
		for i := range v.NumField() {
			all = append(all, patternsOf(v.Field(i))...)
		}
	case kind == reflect.Slice, kind == reflect.Map:
		for _, item := range v.Seq2() {
			all = append(all, patternsOf(item)...)
		}
	}
	return all
}

func TestOpenAPIPolicyFields(t *testing.T) {
	_, doc := describedServer(t)
	want := []string{"name", "version", "warnings"}
	for _, word := range policy.Words() {
		want = append(want, word.Field)
	}
	slices.Sort(want)
	if diff := cmp.Diff(slices.Sorted(maps.Keys(doc.Components.Schemas["Policy"].Value.Properties)), want); diff != "" {
		t.Errorf("-described +served:\n%s", diff)
	}
}
