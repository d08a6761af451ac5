package policy

import (
	"bytes"
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

func looseRequest(endpoint string) *Request {
	req := request("endpoint=" + endpoint)
	req.LoosePath = true
	return req
}

// describePicks lists the policies that apply to req. A loose one is followed by its bucket's endpoint.
func describePicks(v *View, req *Request) string {
	var all []string
	for _, p := range v.Resolve(req, nil) {
		for _, r := range []*Rule{p.Rule, p.Shadow} {
			if r != nil && p.Loose {
				all = append(all, fmt.Sprintf("%s(%s)", r.Name, r.AppendLooseEndpoint(nil, req)))
			} else if r != nil {
				all = append(all, r.Name)
			}
		}
	}
	return strings.Join(all, " ")
}

func TestLoosePicks(t *testing.T) {
	v := viewOf(t, "all", `login ENDPOINT "POST /api/login"`, "api ENDPOINT /api/**", "trial ENDPOINT /Api/Login/ MODE shadow",
		"posts ENDPOINT /Users/*/posts/*/", "file ENDPOINT /files/*", "tree ENDPOINT /files/**", "repo ENDPOINT /repos/*",
		"ours ENDPOINT /repos/a%2Fb", "blobs ENDPOINT /repos/a%2Fb/*", "cafe ENDPOINT /caf%C3%A9/**", "vip CLIENT vip",
		"star ENDPOINT /%2A/*", "slashes ENDPOINT //**", "dots ENDPOINT /..;/**")
	for endpoint, want := range map[string]string{
		"POST /api/login":          "login trial(POST /Api/Login/)",
		"POST /API/LOGIN?x":        "all login(POST /api/login) trial(POST /Api/Login/)",
		"POST /api/login;x":        "api login(POST /api/login) trial(POST /Api/Login/)",
		"GET /Api/Login/":          "all trial api(GET /api/Login)",
		"GET /api/Docs/":           "api",
		"/API":                     "all api(/api)",
		"/API;a%2Fb/Docs;c%2Fd/":   "all api(/api/Docs)",
		"/users/Ab;x/POSTS%2F7":    "all posts(/Users/Ab/posts/7/)",
		"/users/a%2Fb/posts/7":     "all posts(/Users/a%2Fb/posts/7/)",
		"/files/a%2Fb":             "file tree(/files/a/b)",
		"/repos/c%2Fd":             "repo",
		"/REPOS/;x":                "all repo(/repos/;x)",
		"/repos/a%2Fb":             "ours",
		"/REPOS/a%2Fb/c%2Fd":       "all blobs(/repos/a%2Fb/c%2Fd)",
		"/café/50%25":              "all cafe(/caf%C3%A9/50%25)",
		"/CAFÉ":                    "all",
		"/other/x":                 "all",
		"OPTIONS *":                "all",
		"":                         "all",
		"CONNECT //api//login//;x": "slashes api(CONNECT /api/login) trial(CONNECT /Api/Login/)",
	} {
		if got := describePicks(v, looseRequest(endpoint)); got != want {
			t.Errorf("%s: got %s, want %s", endpoint, got, want)
		}
	}
	override := looseRequest("POST /API/login")
	override.Client = []byte("vip")
	if got := describePicks(v, override); got != "vip trial(POST /Api/Login/) login(POST /api/login)" {
		t.Errorf("a client's policy frees it from a loose one: %s", got)
	}
	if got := describePicks(v, request("endpoint=POST /API/LOGIN")); got != "all" {
		t.Errorf("without LoosePath: %s", got)
	}
}

// Every winner applies, and of those that share a bucket the one with the lowest limit.
func TestLoosePicksOfSentPaths(t *testing.T) {
	v := viewOf(t, "all", "list ENDPOINT /items", "item ENDPOINT /Items/*", "api ENDPOINT /api/**",
		"login ENDPOINT /api/login", "dir ENDPOINT /dirs/", "file ENDPOINT /dirs/*", "high ENDPOINT /high/** BUCKET b")
	v = v.Set(mustRead(t, "low ENDPOINT /low/** BUCKET b LIMIT 1 WINDOW 1m"))
	for paths, want := range map[string]string{
		"/items/":                    "all list(/items) item(/Items/)",
		"/dirs/":                     "dir",
		"/API/LOGIN/":                "all login(/api/login)",
		"/ITEMS /api/../ITEMS":       "all list(/items) api(/api/../ITEMS)",
		"/ /items/..":                "all item(/Items/..)",
		"/api/login /api//login":     "login api(/api/login)",
		"/api/login /x/../api/login": "login all(/api/login)",
		"/HIGH /low/../HIGH":         "all low(/low/../HIGH)",
	} {
		endpoint, sent, _ := strings.Cut(paths, " ")
		req := looseRequest(endpoint)
		req.SentPaths = bytes.Fields([]byte(sent))
		if got := describePicks(v, req); got != want {
			t.Errorf("%s: got %s, want %s", paths, got, want)
		}
	}
}

func TestLooseResolveDoesNotAllocate(t *testing.T) {
	v := viewOf(t, "all", "users ENDPOINT /Users/*/**")
	req, picks := looseRequest("GET /users%2F7;x/"+strings.Repeat("A", 2000)), make([]Pick, 0, 2)
	var endpoint []byte
	if n := testing.AllocsPerRun(10, func() {
		picks = v.Resolve(req, picks[:0])
		endpoint = picks[1].Rule.AppendLooseEndpoint(endpoint[:0], req)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

var (
	parameters = regexp.MustCompile(`;[^/]*`)
	slashes    = regexp.MustCompile(`/+`)
)

// naiveReadings returns a path in lower case as each reading divides it, with its empty segments.
func naiveReadings(path string) []string {
	cut := func(s string) string { return parameters.ReplaceAllString(s, "") }
	split := strings.NewReplacer("%2F", "/", `\`, "/").Replace
	path = strings.NewReplacer("%2f", "%2F", "%78", "x").Replace(path)
	all := []string{split(cut(path)), cut(split(path)), cut(path), split(path), path}
	for i := range all {
		all[i] = strings.ToLower(all[i])
	}
	return all
}

func squeeze(path string) string { return "/" + strings.Trim(slashes.ReplaceAllString(path, "/"), "/") }

// cutPath splits an endpoint before its path.
func cutPath(endpoint string) (method, path string) {
	at := strings.Index(endpoint, "/")
	return endpoint[:at], endpoint[at:]
}

// naiveForm is one folded form of a request's path.
type naiveForm struct {
	path        string
	reading     int
	empty, sent bool
}

func naiveForms(path string, sent bool) (all []naiveForm) {
	readings := naiveReadings(path)
	if !strings.Contains(path, "%2F") && !strings.ContainsAny(path, `;\`) {
		readings = readings[:1]
	}
	for i, read := range readings {
		all = append(all, naiveForm{squeeze(read), i, false, sent})
		if strings.Contains(read+"/", "//") {
			all = append(all, naiveForm{read, i, true, sent})
		}
		if strings.Contains(read, "//") {
			all = append(all, naiveForm{strings.TrimSuffix(read, "/"), i, true, sent})
		}
	}
	return all
}

// matches reports whether a rule with one value in each list matches req with this form of its path.
func (f naiveForm) matches(one *Rule, req *Request) bool {
	method, _ := cutPath(string(req.Endpoint))
	matches := func(endpoint, path string) bool {
		rule, asked := *one, *req
		rule.Endpoint, asked.Endpoint = endpoint, []byte(method+path)
		return naiveMatches(&rule, &asked)
	}
	if one.Endpoint == "" {
		return matches("", f.path)
	}
	patternMethod, pattern := cutPath(one.Endpoint)
	folded := patternMethod + squeeze(naiveReadings(pattern)[f.reading])
	// Only * and ** match the segment _, and a folded pattern has no empty one, except in the path /.
	filled := strings.Split(f.path, "/")
	for i := 1; i < len(filled); i++ {
		filled[i] = cmp.Or(filled[i], "_")
	}
	switch plain := matches(folded, f.path); {
	case !f.empty:
		return plain
	case strings.HasSuffix(pattern, "/") && matches(one.Endpoint, f.path):
		return true
	case plain:
		return f.sent
	}
	return matches(folded, strings.Join(filled, "/"))
}

// naiveLoose returns the policies that apply beside the exact ones of a scope and mode.
func naiveLoose(all map[string]*Rule, req *Request, scope string, mode Mode) (winners []string) {
	_, path := cutPath(string(req.Endpoint))
	forms := naiveForms(path, false)
	for _, sent := range req.SentPaths {
		forms = append(forms, naiveForms(string(sent), true)...)
	}
	exact := naiveResolve(all, req, scope, mode)
	for _, form := range forms {
		for _, name := range naiveApplying(all, scope, mode, func(one *Rule) bool { return form.matches(one, req) }) {
			isNew := !slices.Contains(exact, name) && !slices.Contains(winners, name)
			if isNew && (form.sent || all[name].EndpointValues() != nil) {
				winners = append(winners, name)
			}
		}
	}
	return winners
}

// compareLoosePicks checks the picks of req, which has no LoosePath yet, against a scan of all.
func compareLoosePicks(t *rapid.T, v *View, all map[string]*Rule, req *Request) {
	isExemption := func(p Pick) bool { return p.Exempt != nil }
	exact, exempt := slices.DeleteFunc(v.Resolve(req, nil), isExemption), naiveExemptions(all, req)
	var want, loose []string
	for _, scope := range []string{DefaultScope, "s"} {
		want = slices.Concat(want, naiveLoose(all, req, scope, Enforce), naiveLoose(all, req, scope, Shadow))
	}
	want = naiveLift(all, want, exempt)
	req.LoosePath = true
	got := slices.DeleteFunc(v.Resolve(req, nil), isExemption)
	var explained []Pick
	for _, e := range v.Explain(req) {
		if e.Exempt = nil; e.Rule != nil || e.Shadow != nil {
			explained = append(explained, e.Pick)
		}
	}
	if !slices.Equal(explained, got) {
		t.Fatalf("%s resolves to %+v, but is explained as %+v", req.Endpoint, got, explained)
	}
	for _, p := range got[len(exact):] {
		for _, r := range []*Rule{p.Rule, p.Shadow} {
			if r != nil && p.Loose {
				loose = append(loose, r.Name)
			}
		}
	}
	slices.Sort(want)
	slices.Sort(loose)
	if !slices.Equal(got[:len(exact)], exact) || !slices.Equal(loose, want) {
		t.Fatalf("%s and %s resolve to %+v with %s, want %+v with %s", req.Endpoint, req.SentPaths, got, loose, exact, want)
	}
}

func drawPath(t *rapid.T, parts ...string) string {
	method := rapid.SampledFrom([]string{"", "GET "}).Draw(t, "method")
	segments := rapid.SliceOfN(rapid.SampledFrom(parts), 1, 3).Draw(t, "segments")
	return method + "/" + strings.Join(segments, "/") + rapid.SampledFrom([]string{"", "", "/"}).Draw(t, "end")
}

// After any changes, a loose request gets the exact picks, and the loose ones that a scan finds.
func TestLooseResolveEqualsAScan(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		v, all := &View{}, map[string]*Rule{}
		for range rapid.IntRange(1, 40).Draw(t, "changes") {
			p := drawPolicy(t)
			if rapid.Bool().Draw(t, "only an endpoint") {
				p.Clients, p.Tiers, p.Attrs, p.Per = nil, nil, nil, nil
			}
			for i := range p.Endpoints {
				p.Endpoints[i] = drawPath(t, "x", "X", "y", "*", "*", "**", "x*", "X*", "%78", "x;a", "x%2fy", "x;a%2Fy")
			}
			// A misplaced ** is an error, which serves to delete policies.
			if r, err := Compile(p, limit.DefaultBounds()); err == nil {
				v = v.Set(r)
				all[p.Name] = v.Get(p.Name)
			} else {
				v = v.Delete(p.Name)
				delete(all, p.Name)
			}
		}
		for range 10 {
			req := drawRequest(t)
			req.Endpoint = []byte(drawPath(t, "x", "x", "X", "Xy", "y", "Y", ";b", "x;a", "x%2Fy", "X;a%2Fy", `y\x`, "%2F"))
			compareWithScan(t, v, all, req)
			if rapid.Bool().Draw(t, "has a sent path") {
				_, sent := cutPath(drawPath(t, "x", "X", "y", "", "..", "x;a"))
				req.SentPaths = [][]byte{[]byte(sent)}
			}
			compareLoosePicks(t, v, all, req)
		}
		for name := range all {
			v = v.Delete(name)
		}
		if len(v.matcher.limits.shapes)+len(v.matcher.exemptions.shapes) > 0 || v.census.listed != 0 || v.NeedingAddress() != nil || v.matcher.folded != 0 || v.matcher.limits.groups != (groupTree{}) && groupsIn(v.matcher.limits.groups).Len() > 0 {
			t.Fatalf("an empty view has the shapes %+v and %d folded rules", v.matcher.limits.shapes, v.matcher.folded)
		}
	})
}
