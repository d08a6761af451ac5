package policy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

func TestBuiltinNamesMatchInAnyCase(t *testing.T) {
	req := &Request{Client: []byte("acme"), Tier: []byte("gold"), Endpoint: []byte("/a")}
	for _, words := range []string{"PER CLIENT", "PER Tier,ENDPOINT", "ATTR TIER gold", "ATTR Client ac*"} {
		if picks := viewOf(t, "p "+words).Resolve(req, nil); len(picks) != 1 {
			t.Errorf("%s does not match", words)
		}
	}
	r := mustRead(t, "p LIMIT 1 WINDOW 1m PER CLIENT")
	if got := string(r.Bucket(nil, req)); !strings.HasSuffix(got, "acme") {
		t.Errorf("the bucket is %q, want the client's", got)
	}
	req.Attrs = []RequestAttr{{[]byte("CLIENT"), []byte("own")}}
	if got := string(r.Bucket(nil, req)); !strings.HasSuffix(got, "own") {
		t.Errorf("the bucket is %q, want the attribute's", got)
	}
}

func TestTypoWarnings(t *testing.T) {
	for fields, want := range map[string]string{
		"endpoint: ANY /login":                 `use "/login" for all methods`,
		"endpoint: PSOT /login":                `did you mean "POST /login"?`,
		"endpoint: '/users/{$}'":               `did you mean "/users/"?`,
		"endpoint: '/a//{b}/{c...}'":           `did you mean "/a/*/**"?`,
		"per: none":                            "use PER -",
		"per: [client, endpoints]":             "did you mean endpoint?",
		"per: minute":                          "use WINDOW",
		"client: 'acme '":                      `did you mean "acme"?`,
		`tier: '"gold"'`:                       `did you mean "gold"?`,
		"client: '*'":                          "leave CLIENT out",
		"client: 'acme-*'":                     "use ATTR",
		"client: '${NAME}'":                    "template variable",
		"tier: 'gold,silver'":                  "one policy for each value",
		"attr: {country: ' ch'}":               `did you mean "ch"?`,
		"attr: {country: 'ch|de'}":             "regular expression",
		"attr: {teir: gold}":                   "did you mean tier?",
		"attr: {host: Shop.example}":           `never matches in forward-auth, which sees only the host's name, in lower case; did you mean "shop.example"?`,
		"attr: {host: '*.example:8080'}":       `did you mean "*.example"?`,
		"attr: {host: 'https://a.example./x'}": `did you mean "a.example"?`,
		"attr: {host: .example}":               `did you mean "*.example"?`,
		"attr: {host: '[::1]:80'}":             `did you mean "::1"?`,
		"attr: {host: 'a.example,b.example'}":  "one policy for each value",
		"attr: {host: café.example}":           "xn--",
		"attr: {Host: a.example}":              "did you mean host?",
		"attr: {host: '2001:db8::*', app: A}":  "",
		"attr: {host: '*.a?.example'}":         "",
		"algo: sliding-window":                 "only about 8 per window",
		"per: [user, address, CLIENT]":         "",
		"endpoint: 'PURGE /v1/a:b/'":           "",
		"client: 'CN=acme inc,O=abroad'":       "",
	} {
		r, err := ReadOne([]byte("{limit: 9, window: 1s, "+fields+"}"), "p", limit.DefaultBounds())
		if err != nil {
			t.Fatal(fields, err)
		}
		if got := strings.Join(new(View).Warnings(r), "\n"); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", fields, got, want)
		}
	}
}

func TestDocumentForms(t *testing.T) {
	for name, test := range map[string][2]string{
		"alias in a list": {"policies: [{name: a, limit: 1, window: 1s, scope: &t team, per: [*t, endpoint]}]", "LIMIT 1 WINDOW 1s PER team,endpoint SCOPE team"},
		"alias as a key":  {"policies: [{name: &n a, limit: 1, window: 1s, attr: {*n : *n}}]", "LIMIT 1 WINDOW 1s ATTR a a"},
		"defaults":        {"x-defaults: &d {limit: 1, window: 1s}\npolicies: [{name: a, limit: 2, <<: *d}]", "LIMIT 2 WINDOW 1s"},
		"trailing ---":    {"---\npolicies: [{name: a, limit: 1, window: 1s}]\n---\n# end\n", "LIMIT 1 WINDOW 1s"},
		"JSON floats":     {`{"policies": [{"name": "a", "limit": 1000.0, "burst": 2e3, "window": 60.0}]}`, "LIMIT 1000 WINDOW 1m BURST 2000"},
		"duration":        {"policies: [{name: a, limit: 1, window: 1h30m}]", "LIMIT 1 WINDOW 90m"},
		"text stays text": {"policies: [{name: a, limit: 1_000, window: 1s, force: yes, client: 007, tier: no}]", "LIMIT 1000 WINDOW 1s CLIENT 007 TIER no FORCE"},
	} {
		set, _, err := CheckSet(strings.NewReader(test[0]), limit.DefaultBounds())
		if got := fmt.Sprint(new(View).Diff(set, false)); err != nil || got != "[+ a  "+test[1]+"]" {
			t.Errorf("%s: got %s, %v; want %s", name, got, err, test[1])
		}
	}
}

func TestErrorsNameTheFieldsLine(t *testing.T) {
	const head = "policies:\n- name: a\n  limit: 1\n  window: 1s\n"
	scopes := "policies:\n"
	for i := range ScopeLimit + 1 {
		scopes += fmt.Sprintf("- {name: p%d, limit: 1, window: 1s, scope: s%[1]d}\n", i)
	}
	for text, want := range map[string]string{
		head + "  brust: 2":                       `(line 5): "brust" is not a policy field`,
		head + "  endpoint: login":                "(line 5): ENDPOINT must",
		head + "  algo: fixed-window\n  burst: 5": "(line 6): BURST must",
		head + "  attr:\n    a: b\n    c: ''":     "(line 7): ATTR c must",
		head + "  attr:\n    a: null":             `in line 6, "a" has no value`,
		head + "  per: [null]":                    "(line 5): per must be a list of names",
		head + "- limit: 1\n  name: ~":            "(line 6): name has no value",
		head + "policies: []":                     "line 5: policies is given twice",
		"{\"policies\": [{\n\n\"limit\": -1}]}":   "(line 3): limit must",
		`{"policies": null}`:                      "line 1: policies has no value",
		"x-policies: []":                          "line 1: the document must",
		scopes:                                    "(line 258): SCOPE must",
	} {
		if _, _, err := CheckSet(strings.NewReader(text), limit.DefaultBounds()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

func TestSpellingsOfPer(t *testing.T) {
	const start = "name: a\nlimit: 1\nwindow: 1s\nendpoint: /a/*\n"
	for _, field := range []string{"per: client, path.1", "per: client ,path.1", "per: ['client, path.1']"} {
		r, err := ReadOne([]byte(start+field), "", limit.DefaultBounds())
		if err != nil || strings.Join(r.Per, "|") != "client|path.1" {
			t.Errorf("%s: got %v, %v", field, r, err)
		}
	}
	for text, want := range map[string]string{
		start + "per: query.user[email]":                       "did you mean query.user.email?",
		start + "per: query.tags[]":                            "did you mean query.tags?",
		start + "per: path[1]":                                 "did you mean path.1?",
		start + `attr: {"query['q']": a}`:                      "did you mean query.q?",
		start + "per: client path.1":                           "separate several names with commas",
		"{name: a, limit: 1, window: 1s, per: client, path.1}": "as in per: [client, path.1]",
		"{name: a, limit: 1, window: 1s, tier: free, pro}":     "put several values in brackets",
	} {
		if _, err := ReadOne([]byte(text), "", limit.DefaultBounds()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}
