package policy

import (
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
	if got := describePicks(v, override); got != "vip trial(POST /Api/Login/)" {
		t.Errorf("a client's policy does not win loosely too: %s", got)
	}
	if got := describePicks(v, request("endpoint=POST /API/LOGIN")); got != "all" {
		t.Errorf("without LoosePath: %s", got)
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

// naiveFolds returns an endpoint as each reading folds it.
func naiveFolds(endpoint string) (all []string) {
	cut := func(s string) string { return parameters.ReplaceAllString(s, "") }
	split := strings.NewReplacer("%2F", "/", `\`, "/").Replace
	at := strings.Index(endpoint, "/")
	if at < 0 {
		return slices.Repeat([]string{endpoint}, 5)
	}
	path := strings.NewReplacer("%2f", "%2F", "%78", "x").Replace(endpoint[at:])
	for _, read := range []string{split(cut(path)), cut(split(path)), cut(path), split(path), path} {
		all = append(all, endpoint[:at]+"/"+strings.ToLower(strings.Trim(slashes.ReplaceAllString(read, "/"), "/")))
	}
	return all
}

// naiveLoose returns the policy that applies beside the exact winner of a scope and mode, or nil.
func naiveLoose(all map[string]*Rule, req *Request, scope string, mode Mode) *Rule {
	exact, endpoints := naiveResolve(all, req, scope, mode), naiveFolds(string(req.Endpoint))
	if !strings.Contains(string(req.Endpoint), "%2F") && !strings.ContainsAny(string(req.Endpoint), `;\`) {
		endpoints = endpoints[:1]
	}
	var inAnyReading []*Rule
	var winners []string
	best := ""
	for reading, endpoint := range endpoints {
		var matching []*Rule
		for _, r := range all {
			for _, one := range naiveCombinations(r) {
				foldedRule, foldedRequest := *one, *req
				foldedRule.Endpoint, foldedRequest.Endpoint = naiveFolds(one.Endpoint)[reading], []byte(endpoint)
				if !r.Exempt && r.ScopeName() == scope && r.Mode == mode && naiveMatches(&foldedRule, &foldedRequest) {
					matching = append(matching, one)
				}
			}
		}
		inAnyReading = append(inAnyReading, matching...)
		if winner := all[naiveWinner(matching)]; winner != nil && winner != exact && winner.EndpointValues() != nil {
			winners = append(winners, winner.Name)
		}
	}
	for _, name := range winners {
		best = naiveWinner(slices.DeleteFunc(slices.Clone(inAnyReading), func(r *Rule) bool { return r.Name != name && r.Name != best }))
	}
	return all[best]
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
			isExemption := func(p Pick) bool { return p.Exempt != nil }
			want, exempt := slices.DeleteFunc(v.Resolve(req, nil), isExemption), naiveExemptions(all, req)
			exact := len(want)
			for _, scope := range []string{DefaultScope, "s"} {
				p := Pick{Scope: scope, Rule: naiveLoose(all, req, scope, Enforce), Shadow: naiveLoose(all, req, scope, Shadow), Loose: true}
				p.Rule, p.Shadow = naiveLift(p.Rule, exempt), naiveLift(p.Shadow, exempt)
				if p.Rule != nil || p.Shadow != nil {
					want = append(want, p)
				}
			}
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
			slices.SortFunc(got[exact:], func(a, b Pick) int { return strings.Compare(a.Scope, b.Scope) })
			if !slices.Equal(got, want) {
				t.Fatalf("%s resolves to %+v, want %+v", req.Endpoint, got, want)
			}
		}
		for name := range all {
			v = v.Delete(name)
		}
		if len(v.limits.shapes)+len(v.exemptions.shapes) > 0 || v.listed != 0 || v.NeedingAddress() != nil || v.folded != 0 || v.limits.groups != nil && v.limits.groups.Len() > 0 {
			t.Fatalf("an empty view has the shapes %+v and %d folded rules", v.limits.shapes, v.folded)
		}
	})
}
