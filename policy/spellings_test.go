package policy

import (
	"bytes"
	"net/netip"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

func TestUserAndIPStandForClientAndAddress(t *testing.T) {
	plain := request("client=ada", "endpoint=/a", "address=192.0.2.7")
	sent := request("client=app", "endpoint=/a", "address=10.0.0.1",
		"user=ada", "User=ada", "ip=192.0.2.7", "IP=192.0.2.7")
	for _, words := range []string{"user", "User", "ip", "IP", "user,endpoint", "ip,user", "ip PREFIX4 24", "- FAIR user,ip"} {
		v := viewOf(t, "p PER "+words)
		r := v.Get("p")
		if pick(v, plain) != "p" || len(r.Warnings()) > 0 {
			t.Errorf("PER %s does not apply, or has the warnings %v", words, r.Warnings())
		}
		if !bytes.Equal(r.Bucket(nil, plain), r.Bucket(nil, sent)) || !bytes.Equal(r.Home(nil, plain), r.Home(nil, sent)) {
			t.Errorf("PER %s: the bucket %q or its slot differs from %q", words, r.Bucket(nil, plain), r.Bucket(nil, sent))
		}
		if r.Fair != nil && !bytes.Equal(r.Contender(nil, plain), r.Contender(nil, sent)) {
			t.Errorf("PER %s: the share is %q", words, r.Contender(nil, plain))
		}
	}
	v := withRecords(t, viewOf(t, "p PER user"), RecordChange{Name: "ada"})
	if !v.OfCustomer(v.Get("p").Bucket(nil, plain)) {
		t.Error("a customer's bucket would be evicted like a stranger's")
	}
	visitor := request("client=ada", "address=2001:db8::/64")
	visitor.Address = netip.MustParseAddr("2001:db8::7")
	for words, want := range map[string]string{
		"ATTR ip 2001:db8::7": "p", "ATTR ip 2001:db8::8": "",
		"ATTR user *": "", // it selects those who have logged in
	} {
		if got := pick(viewOf(t, "p "+words), visitor); got != want {
			t.Errorf("%s: got %q, want %q", words, got, want)
		}
	}
}

func TestRouteParametersAreWildcards(t *testing.T) {
	for route, paths := range map[string][2]string{ // one that matches, and one that does not
		"/users/:id":               {"/users/7", "/users/7/posts"},
		"GET /users/{id}/posts":    {"GET /users/7/posts", "GET /users/7"},
		"/users/{user-id}":         {"/users/7", "/users"},
		"/users/{id:int}":          {"/users/7", "/users"},
		"/users/{id:[0-9]+}":       {"/users/7", "/users"},
		"/users/<id>":              {"/users/7", "/users"},
		"/users/<int:id>/":         {"/users/7/", "/users/7/posts"},
		"/users/[id]":              {"/users/7", "/users"},
		"/files/{path...}":         {"/files/a/b", "/file"},
		"/files/{rest:path}":       {"/files/a/b", "/file"},
		"/files/{rest:.+}":         {"/files/a/b", "/file"},
		"/files/<path:rest>":       {"/files/a/b", "/file"},
		"/files/[...rest]":         {"/files/a/b", "/file"},
		"/v1/users:batchGet":       {"/v1/users:batchGet", "/v1/users:batchPut"},
		"/v1/{parent}/items:clear": {"/v1/7/items:clear", "/v1/7/items"},
	} {
		v := viewOf(t, `p ENDPOINT "`+route+`"`)
		for endpoint, want := range map[string]string{paths[0]: "p", route: "p", paths[1]: ""} {
			if got := pick(v, request("endpoint="+endpoint)); got != want {
				t.Errorf("%s for %s: got %q, want %q", route, endpoint, got, want)
			}
		}
		if r := v.Get("p"); r.Endpoint != route || r.CallerWord() != "" || len(r.Warnings()) > 0 {
			t.Errorf("%s is stored as %s, needs %q, and has the warnings %v", route, r.Endpoint, r.CallerWord(), r.Warnings())
		}
	}
	checkCharged(t, viewOf(t, "p ENDPOINT /users/{id} PER path.1"), map[string]string{"/USERS/Ada/": "p=ada"})

	// An application may send the route as its endpoint.
	own, _ := viewOf(t, `p ENDPOINT "GET /users/{id}" PER client,endpoint`).OwnBuckets(request("client=ada"))
	if len(own) != 1 || string(own[0].Request.Endpoint) != "GET /users/{id}" {
		t.Errorf("the client's buckets are %+v", own)
	}
}

func TestOtherRouteParametersAreRefused(t *testing.T) {
	for route, want := range map[string]string{
		"GET /files/{name}.json": "GET /files/*",
		"/files/:name.json":      "/files/*",
		"/v{version}/users/:id":  "/v*/users/*",
		"/jobs/{id}:cancel":      "/jobs/*",
		"/files/img-<id>":        "/files/img-*",
		`/users/:id(\d+)`:        "/users/*",
		"/users/{id?}":           "/users/*",
		"/users/{id:[^/]+}/a":    "/users/*/a",
		"/files/{path...}/raw":   "/files/*/raw",
		"/files/:path*":          "/files/**",
		"/files/*path":           "/files/**",
		"/files/{*path}":         "/files/**",
		"/files/{path:.*}":       "/files/**",
		"/files/[[...path]]":     "/files/**",
	} {
		p := Policy{Name: "p", Limit: 1, Window: limit.MinWindow, Endpoint: route}
		if _, err := Compile(p, limit.DefaultBounds()); err == nil || !strings.Contains(err.Error(), "write "+quote(want)) {
			t.Errorf("%s: got %v, want %s", route, err, want)
		}
		if _, err := Recompile(p, limit.DefaultBounds()); err != nil && !strings.ContainsAny(route, "*?") {
			t.Errorf("a stored %s does not load: %v", route, err)
		}
	}
}

func TestTiersMatchInAnyCase(t *testing.T) {
	for _, tiers := range [][2]string{{"pro", "Pro"}, {"PRO", "pro"}, {"élite", "Élite"}} {
		change := RecordChange{Name: "ada", Tier: &tiers[1]}
		v := withRecords(t, viewOf(t, "p PER tier TIER "+tiers[0]), change)
		req := request("client=ada")
		v.Identify(req)
		if pick(v, req) != "p" || v.TierWarnings([]RecordChange{change}) != nil {
			t.Errorf("a policy for %s does not apply to %s, or warns of it", tiers[0], tiers[1])
		}
		if r := v.Get("p"); !bytes.Equal(r.Bucket(nil, req), r.Bucket(nil, request("tier="+tiers[0]))) {
			t.Errorf("%s has a bucket of its own", tiers[1])
		}
		picks := make([]Pick, 0, 1)
		if n := testing.AllocsPerRun(10, func() { v.Resolve(req, picks) }); n > 0 {
			t.Errorf("%s: %v allocations", tiers[1], n)
		}
	}
}

func TestSpellingsReplaceEachOther(t *testing.T) {
	req := request("tier=PRO", "address=192.0.2.7", "endpoint=/users/7")
	for _, texts := range [][]string{
		{"a PER address", "b PER ip TIER pro"},
		{"a LIMIT 0 TIER Pro ENDPOINT /users/:id", "b LIMIT 1 WINDOW 1m TIER pro ENDPOINT /users/{id} CLIENT c"},
	} {
		if picks := policies(t, texts...).Resolve(req, nil); len(picks) != 1 || picks[0].Rule.Name != "b" {
			t.Errorf("%q: got %+v", texts, picks)
		}
	}
}
