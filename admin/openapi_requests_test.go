package admin

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers/legacy"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/policy"
)

// A method that is not described gets 405 and a list of the described ones, also if it has a body.
func TestOpenAPIOtherMethods(t *testing.T) {
	s, doc := describedServer(t)
	for path, item := range doc.Paths.Map() {
		want := slices.Collect(maps.Keys(item.Operations()))
		if item.Get != nil {
			want = append(want, http.MethodHead)
		}
		slices.Sort(want)
		for method := range strings.FieldsSeq("GET HEAD POST PUT PATCH DELETE OPTIONS TRACE") {
			if slices.Contains(want, method) {
				continue
			}
			for _, body := range []string{"", "{}"} {
				w := call(s, method+" "+path, body)
				got := slices.Sorted(strings.SplitSeq(w.Header().Get("Allow"), ", "))
				if w.Code != http.StatusMethodNotAllowed || !slices.Equal(got, want) {
					t.Errorf("%s %s %s: got %d and %q, want 405 and %q", method, path, body, w.Code, got, want)
				}
			}
		}
	}
}

// edgeValues returns values on both sides of the schemas' rules. A key is a request as for call, then
// " <- " and its body, with %v in place of the value.
func edgeValues() map[string][]any {
	text := func(n int) string { return `"` + strings.Repeat("a", n) + `"` }
	lengths := func(most int) []any { return []any{text(0), text(1), text(most), text(most + 1)} }
	between := func(least, most int64) []any { return []any{least - 1, least, most, most + 1} }
	lists := []any{`""`, `"/a"`, `[]`, `[""]`, `["/a"]`}
	hashes := []any{text(63), text(64), text(65), `["x"]`, "[" + strings.ToUpper(text(64)) + "]"}
	actions := []any{`null`, `{}`, `{"for": "1h"}`, `{"addresses": ["192.0.2.7"]}`}
	algorithms := []any{`"x"`}
	for _, a := range limit.AllAlgorithms() {
		algorithms = append(algorithms, `"`+a.String()+`"`)
	}
	const (
		file   = `PUT /v1/policies?dry_run=true <- `
		rule   = `PUT /v1/policies/p <- {"limit": 1000, "window": "1s", `
		record = `PUT /v1/clients/a <- `
		grant  = `POST /v1/grant <- {"policy": "monthly", `
	)
	return map[string][]any{
		file + `%v`: {`{}`, `{"policies": []}`, `{"policies": [], "x-a": 1}`, `{"policies": [{"limit": 0}]}`},
		file + `{"policies": [{"limit": 0, "name": %v}]}`: lengths(policy.MaxName),

		`PUT /v1/policies/p <- {"window": "1s", "limit": %v}`: {-1, int64(limit.MaxUnits), int64(limit.MaxUnits + 1)},

		rule + `"burst": %v}`:       between(0, limit.MaxUnits),
		rule + `"priority": %v}`:    between(-policy.MaxPriority, policy.MaxPriority),
		rule + `"prefix4": %v}`:     between(1, 32),
		rule + `"prefix6": %v}`:     between(1, 128),
		rule + `"algo": %v}`:        algorithms,
		rule + `"warnings": %v}`:    {`["a"]`},
		rule + `"scope": %v}`:       lengths(policy.MaxScope),
		rule + `"bucket": %v}`:      lengths(policy.MaxName),
		rule + `"cost": %v}`:        lengths(policy.MaxAttrName),
		rule + `"client": %v}`:      lists,
		rule + `"tier": %v}`:        lists,
		rule + `"endpoint": %v}`:    lists,
		rule + `"attr": {"a": %v}}`: lists,
		rule + `"%v": ""}`:          {"anchor", "zone", "expires", "penalty"},

		record + `%v`:                   {`{"x": 1}`, `{"version": 1, "grants": [], "warnings": []}`},
		record + `{"api_key": %v}`:      append(lengths(policy.MaxAPIKey), lists...),
		record + `{"api_key_hash": %v}`: hashes,
		record + `{"del_key": %v}`:      hashes,

		record + `{"%v": false}`: {"tier", "anchor", "api_key", "replace"},

		`POST /v1/block?client=a <- %v`: {`null`, `{}`, `{"for": "1h"}`},
		`POST /v1/unblock?list=a <- %v`: actions,
		`POST /v1/reset?client=a <- %v`: actions,

		`PATCH /v1/clients <- [%v]`:           {`{}`, `{"name": false}`},
		`PATCH /v1/clients <- [{"name": %v}]`: lengths(policy.MaxValue),

		grant + `"units": 1, "client": %v}`:   append(lengths(policy.MaxValue), true, false),
		grant + `"client": "a", "units": %v}`: between(0, limit.MaxUnits-1),

		`DELETE /v1/policies/none | If-Match: %v`: {`"7"`, `"0"`, `7`, `W/"7"`, `*`, ``, `"9223372036854775808"`},
		`GET /v1/explain?list=%v`:                 {"A.b-c_1", "%C3%A9", strings.Repeat("a", ops.MaxListName+1)},
	}
}

// The description and the server refuse the same values.
func TestOpenAPIEdges(t *testing.T) {
	_, doc := describedServer(t)
	router, err := legacy.NewRouter(doc)
	if err != nil {
		t.Fatal(err)
	}
	for format, values := range edgeValues() {
		// Each row has its own server, because what one row stores can make the server refuse another:
		// a record's API key is no longer allowed in a policy.
		s, _ := describedServer(t)
		call(s, "PUT /v1/policies/monthly", `{"limit": 1, "window": "1mo", "algo": "fixed-window"}`)
		for _, value := range values {
			var p probe
			p.request, p.body, _ = strings.Cut(fmt.Sprintf(format, value), " <- ")
			p.request += " | Content-Type: application/json"
			w, request := p.send(t, s, router)
			err := openapi3filter.ValidateRequest(t.Context(), request)
			if (err != nil) != (w.Code == http.StatusBadRequest) {
				t.Errorf("%s %.99s: the description says %.200v, the server %d %.200s",
					p.request, p.body, err, w.Code, w.Body)
			}
		}
	}
}
