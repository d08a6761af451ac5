package policy

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

// drawPolicy generates a random policy from few distinct values, so that policies often overlap.
func drawPolicy(t *rapid.T) Policy {
	maybe := func(label string, values ...string) string {
		return rapid.SampledFrom(append(values, "", "")).Draw(t, label)
	}
	// some returns no value half of the time, and otherwise mostly one.
	some := func(label string, values ...string) []string {
		n := rapid.SampledFrom([]int{0, 0, 0, 0, 1, 1, 1, 3}).Draw(t, label)
		if n == 0 {
			return nil
		}
		return rapid.SliceOfN(rapid.SampledFrom(values), n, n).Draw(t, label)
	}
	p := Policy{
		Name:    fmt.Sprintf("p%d", rapid.IntRange(0, 12).Draw(t, "name")),
		Clients: some("client", "a", "b", "10.0.0.0/8", "10.1.0.0/16", "10.1.2.3", "2001:db8::/64", "2001:DB8::1"),
		Tiers:   some("tier", "gold", "free"),
		Endpoints: some("endpoint", "/x", "GET /x", "/x/y", "POST /x/y", "/x/*", "GET /x/*", "/*/y", "/x/**", "/**", "GET /**", "/*/**", "/*",
			"/x*", "/xy*", "/x/y*", "/x*/**"),
		Scope:    maybe("scope", "s", DefaultScope),
		Priority: rapid.SampledFrom([]int64{0, 0, 0, -1, 1}).Draw(t, "priority"),
		Mode:     rapid.SampledFrom([]Mode{Enforce, Enforce, Shadow, Off}).Draw(t, "mode"),
	}
	for _, attr := range [][]string{
		{"address", "0.0.0.0/0", "10.0.0.0/8", "::ffff:10.1.0.0/112", "10.1.2.0/23", "64:ff9b::a01:203", "::/0", "2001:db8::/32", "2001:db8::1", "10.1.*", "10.0.0.0/33"},
		{"k", "1", "2", "*", "1?", "?", "1*", "12*"},
		{"l", "1", "*", "10.1.0.0/16", "10.1.2.0/24"},
	} {
		for _, value := range some(attr[0], attr[1:]...) {
			p.Attrs = append(p.Attrs, Attr{attr[0], value})
		}
	}
	switch maybe("kind", "", "", "", "block", "exemption") {
	case "exemption":
		p.Exempt, p.Mode = true, rapid.SampledFrom([]Mode{Enforce, Off}).Draw(t, "mode")
		return p
	case "block":
		p.Block = true
	default:
		p.Limit = rapid.Int64Range(1, 3).Draw(t, "limit")
		p.Window = rapid.SampledFrom([]int64{1e9, 1e9, 60e9, QuotaWindow}).Draw(t, "window")
		p.Algorithm = rapid.SampledFrom([]limit.Algorithm{0, 0, 0, 0, limit.Concurrency}).Draw(t, "algorithm")
		p.Cost = maybe("cost", "", "", "tokens")
		p.Prefix4 = rapid.SampledFrom([]int64{0, 24}).Draw(t, "prefix4")
	}
	switch maybe("per", "-", "tier", "l") {
	case "-":
		p.Per, p.Prefix4 = []string{}, 0
	case "tier":
		p.Per = []string{"client", "tier"}
	case "l":
		p.Per = []string{"l"}
	}
	return p
}

func drawRequest(t *rapid.T) *Request {
	addresses := []string{"10.1.2.3", "::ffff:10.1.3.1", "10.2.0.0/16", "10.0.0.0/7", "2001:db8::/64", "2001:db8:0::1", "10.0.0.0/33"}
	pairs := []string{"client=" + rapid.SampledFrom(append([]string{"a", "b", "c"}, addresses...)).Draw(t, "client")}
	for _, attr := range [][]string{
		{"tier", "gold", "free"},
		{"endpoint", "/x", "GET /x", "POST /x/y", "GET /x/y", "GET /z/y", "/", "/x/", "/x/y/z", "x", "/xyz", "/x/yz", "/x//y"},
		append([]string{"address"}, addresses...),
		{"k", "1", "2", "12"},
		{"l", "1", "3", "10.1.2.3"},
	} {
		if i := rapid.IntRange(0, len(attr)-1).Draw(t, attr[0]); i > 0 {
			pairs = append(pairs, attr[0]+"="+attr[i])
		}
	}
	req := request(pairs...)
	req.Address, _ = netip.ParseAddr(rapid.SampledFrom([]string{"", "2001:db8::1", "2001:db8::2", "2001:db9::1"}).Draw(t, "full address"))
	req.UncleanPath = rapid.IntRange(0, 4).Draw(t, "unclean") == 4
	return req
}

// After any sequence of changes, Resolve agrees with a scan of all policies. Later changes do not
// affect earlier views.
func TestResolveEqualsAScan(t *testing.T) {
	type revision struct {
		view *View
		all  map[string]*Rule
	}
	rapid.Check(t, func(t *rapid.T) {
		v, all := &View{}, map[string]*Rule{}
		var history []revision
		onlyAttrs := rapid.Bool().Draw(t, "only attributes") // gives many ties between ranges
		for i := range rapid.IntRange(1, 30).Draw(t, "changes") {
			p := drawPolicy(t)
			if onlyAttrs {
				p.Clients, p.Tiers, p.Endpoints, p.Priority = nil, nil, nil, 0
			}
			if rapid.IntRange(0, 4).Draw(t, "delete") == 0 {
				v = v.Delete(p.Name)
				delete(all, p.Name)
			} else {
				r, err := Compile(p, limit.DefaultBounds())
				if err != nil {
					t.Fatal(err)
				}
				r = r.WithVersion(uint64(i + 1))
				v = v.Set(r)
				all[p.Name] = v.Get(p.Name)
			}
			copied := map[string]*Rule{}
			for name, r := range all {
				copied[name] = r
			}
			history = append(history, revision{v, copied})
		}
		for _, m := range history {
			compareWithScan(t, m.view, m.all, drawRequest(t))
		}
	})
}

func compareWithScan(t *rapid.T, v *View, all map[string]*Rule, req *Request) {
	if v.Len() != len(all) {
		t.Fatalf("%d policies, want %d", v.Len(), len(all))
	}
	picks, exempt := v.Resolve(req, nil), map[string]bool{}
	for _, p := range picks {
		if p.Exempt != nil && naiveMatchesAny(p.Exempt, req) {
			exempt[p.Scope] = true
		}
	}
	if want := naiveExemptions(all, req); !maps.Equal(exempt, want) {
		t.Fatalf("%+v is exempt in %v, want %v", req, exempt, want)
	}
	var want []string
	for _, scope := range []string{DefaultScope, "s"} {
		want = slices.Concat(want, naiveResolve(all, req, scope, Enforce), naiveResolve(all, req, scope, Shadow))
	}
	want = naiveLift(all, want, exempt)
	slices.Sort(want)
	if got := picked(picks); !slices.Equal(got, want) {
		t.Fatalf("%+v resolves to %q, want %q", req, got, want)
	}
	var explained []Pick
	for _, e := range v.Explain(req) {
		explained = append(explained, e.Pick)
	}
	if got := picked(explained); !slices.Equal(got, want) {
		t.Fatalf("explained %q, want %q", got, want)
	}
	var names []string
	p := v.matcher.lookup(req)
	for r := range v.From("") {
		if !all[r.Name].Equal(&r.Policy) || v.Get(r.Name) != r {
			t.Fatalf("%s differs from the stored rule", r.Name)
		}
		if attr, n := r.misses(p, ""); (n == 0) != naiveMatchesAny(r, req) {
			t.Fatalf("%+v misses %+v for %d attributes, %s", req, r.Policy, n, attr)
		}
		names = append(names, r.Name)
	}
	if len(names) != len(all) || !slices.IsSorted(names) {
		t.Fatalf("listed %q", names)
	}
}

// Goroutines can read a view while a writer derives new views, and never see a partial change.
func TestConcurrentReadersAndWriter(t *testing.T) {
	var mu sync.Mutex
	current := viewOf(t, "a ENDPOINT /a", "b")
	latest := func() *View {
		mu.Lock()
		defer mu.Unlock()
		return current
	}
	var readers sync.WaitGroup
	stop := make(chan struct{})
	for range 4 {
		readers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				v := latest()
				// The writer always gives policies a and b the same limit, or deletes both.
				if a, b := v.Get("a"), v.Get("b"); (a == nil) != (b == nil) || a != nil && a.Limit != b.Limit {
					t.Errorf("partial change: %+v, %+v", a, b)
					return
				}
				if got := pick(v, request("endpoint=/a")); v.Get("a") != nil && got != "a" {
					t.Errorf("picked %q", got)
					return
				}
			}
		})
	}
	v := latest()
	for i := range 2000 {
		if i%10 == 9 {
			v = v.Delete("a").Delete("b")
		} else {
			words := fmt.Sprintf(" LIMIT %d WINDOW 1s", i+1)
			v = v.Set(mustRead(t, "a ENDPOINT /a"+words)).Set(mustRead(t, "b"+words)).Set(mustRead(t, fmt.Sprintf("c%d CLIENT x%d", i, i)+words))
		}
		mu.Lock()
		current = v
		mu.Unlock()
	}
	close(stop)
	readers.Wait()
}

func TestResolveDoesNotAllocate(t *testing.T) {
	v := viewOf(t, rankedPolicies()...)
	req, picks := rankedRequest(), make([]Pick, 0, MaxScopes)
	var home, bucket []byte
	if n := testing.AllocsPerRun(100, func() {
		picks = v.Resolve(req, picks[:0])
		home, bucket = picks[0].Rule.Home(home[:0], req), picks[0].Rule.Bucket(bucket[:0], req)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestScopesAreBounded(t *testing.T) {
	v := viewOf(t, "default0")
	for i := range ScopeLimit - 1 {
		r := mustRead(t, fmt.Sprintf("p%d LIMIT 1 WINDOW 1s SCOPE s%02d", i, i))
		if err := v.Check(r); err != nil {
			t.Fatal(err)
		}
		v = v.Set(r)
	}
	for text, want := range map[string]string{
		"new SCOPE more": `SCOPE must be one of the 256 scopes in use, because that is the maximum; got "more"`,
		"p3 SCOPE more":  "", // p3 leaves its old scope empty, so there are still only 256 scopes
		"p3 SCOPE s04":   "",
		"new SCOPE s14":  "",
		"new":            "",
	} {
		err := v.Check(mustRead(t, text+" LIMIT 1 WINDOW 1s"))
		if want == "" && err != nil || want != "" && (err == nil || !strings.HasPrefix(err.Error(), want)) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// A bucket is strict (it starts without units after a data loss) only while its policy exists, has
// ONLOSS empty and keeps the same PER list.
func TestStrictBuckets(t *testing.T) {
	set := func(v *View, text string) *View { return v.Set(mustRead(t, text+" WINDOW 1m")) }
	v := set(&View{}, "p TIER gold LIMIT 10 ONLOSS empty")
	bucket := v.Get("p").Bucket(nil, request("tier=gold"))
	for _, c := range []struct {
		name string
		v    *View
		want bool
	}{
		{"unchanged", v, true},
		{"another limit", set(v, "p TIER gold LIMIT 1 ONLOSS empty"), true},
		{"not strict", set(v, "p TIER gold LIMIT 10"), false},
		{"different PER", set(v, "p TIER gold LIMIT 10 ONLOSS empty PER tier"), false},
		{"deleted", v.Delete("p"), false},
	} {
		if got := c.v.Strict(bucket); got != c.want {
			t.Errorf("%s: %t", c.name, got)
		}
	}
}

// View.Newer returns the updated policy of a bucket only if the policy still matches the same
// requests.
func TestNewerRuleOfABucket(t *testing.T) {
	set := func(v *View, version uint64, text string) *View {
		return v.Set(mustRead(t, text+" WINDOW 1m").WithVersion(version))
	}
	old := set(set(&View{}, 1, "other LIMIT 1"), 2, "p TIER gold LIMIT 10")
	bucket := old.Get("p").Bucket(nil, request("tier=gold"))
	newer := set(set(old, 5, "p TIER gold LIMIT 20 ONERROR closed"), 7, "p TIER gold LIMIT 30 ALGO leaky-bucket")
	for _, c := range []struct {
		name    string
		v       *View
		known   uint64
		version uint64 // expected version of the returned rule; 0 if nil is expected
	}{
		{"the same set", old, 2, 0},
		{"the sender has a newer set", old, 9, 0},
		{"one change", newer, 5, 7},
		{"two changes", newer, 2, 7},
		{"policy created after the known version", newer, 1, 0},
		{"another policy changed", set(old, 5, "other LIMIT 2"), 2, 0},
		{"a newer set without it", newer.Delete("p"), 2, 0},
		{"deleted and created again", set(newer.Delete("p"), 9, "p TIER gold LIMIT 10"), 7, 0},
		{"different TIER", set(newer, 9, "p TIER silver LIMIT 1"), 2, 0},
		{"different TIER, and changed again", set(set(newer, 9, "p TIER silver LIMIT 1"), 11, "p TIER silver LIMIT 2"), 7, 0},
		{"different PER", set(newer, 9, "p TIER gold LIMIT 1 PER tier"), 7, 0},
		{"no longer decides", set(newer, 9, "p TIER gold LIMIT 1 MODE shadow"), 7, 0},
	} {
		got := uint64(0)
		if r := c.v.Newer(bucket, c.known); r != nil {
			got = r.Version
		}
		if got != c.version {
			t.Errorf("%s: version %d, want %d", c.name, got, c.version)
		}
	}
	for _, garbage := range []string{"", "\x80", "\x7fp"} {
		if r := newer.Newer([]byte(garbage), 2); r != nil {
			t.Errorf("%q has the rule %s", garbage, r.Name)
		}
	}
}
