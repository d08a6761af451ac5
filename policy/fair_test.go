package policy

import (
	"slices"
	"strings"
	"testing"
)

const fairCeiling = "p LIMIT 100 WINDOW 1s PER - "

func TestFairRefusals(t *testing.T) {
	for text, want := range map[string]string{
		fairCeiling + "FAIR -":                         "such as FAIR client",
		fairCeiling + "FAIR true":                      `such as FAIR client; got "true"`,
		fairCeiling + "FAIR a,a":                       "names a twice",
		fairCeiling + "FAIR a+b":                       "separate several names with commas",
		fairCeiling + "FAIR client PREFETCH":           "PREFETCH, because",
		fairCeiling + "FAIR client PENALTY 1m":         "PENALTY, because",
		fairCeiling + "FAIR client ALGO fixed-window":  "needs ALGO token-bucket",
		fairCeiling + "FAIR client ALGO leaky-bucket":  "needs ALGO token-bucket",
		fairCeiling + "FAIR client BURST 9":            "of at least 10",
		"p LIMIT 100 WINDOW 1s FAIR Client":            "use PER -",
		"p LIMIT 100 WINDOW 1s PER org,user FAIR user": "each user has its own bucket",
		"p LIMIT 0 FAIR client":                        "FAIR",
		"p EXEMPT CLIENT a FAIR client":                "FAIR",
		"p PRICE 2 FAIR client":                        "FAIR",
	} {
		if _, err := read(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestFairTiers(t *testing.T) {
	const shared = " WINDOW 1s PER - BUCKET b "
	stored := []string{"top LIMIT 100 TIER a" + shared + "FAIR client", "low LIMIT 100 BURST 20" + shared + "FAIR client"}
	for words, want := range map[string]string{
		"LIMIT 100 FAIR client":           "",
		"LIMIT 100 BURST 50 FAIR client":  "",
		"LIMIT 100 BURST 200 FAIR client": "",
		"LIMIT 100 BURST 51 FAIR client":  `of policy "new" must be 100 as in policy "top", or at most 50`,
		"LIMIT 100 BURST 39 FAIR client":  `of policy "low" must be 39 as in policy "new", or at most 19`,
		"LIMIT 100 BURST 199 FAIR client": `of policy "top" must be 199`,
		"LIMIT 50 FAIR client":            "LIMIT",
		"LIMIT 100 FAIR user":             "FAIR",
		"LIMIT 100":                       "got no FAIR",
	} {
		r := mustRead(t, "new TIER b"+shared+words)
		view := new(View).Set(mustRead(t, stored[0]), mustRead(t, stored[1]))
		for way, err := range map[string]error{"alone": view.Check(r), "in a file": view.Set(r).checkShared([]Change{{New: r}})} {
			if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%s, %s: got %v, want %q", words, way, err, want)
			}
		}
	}
}

func TestShares(t *testing.T) {
	long := strings.Repeat("x", MaxValue)
	target := func(uri string) *Request {
		path, _, _ := strings.Cut(uri, "?")
		return &Request{Client: []byte("a"), Endpoint: []byte("GET " + path), Target: uri}
	}
	for _, c := range []struct {
		words string
		req   *Request
		want  []string
	}{
		{"PER - FAIR client", request("client=ada"), []string{"ada"}},
		{"PER org FAIR client,user", request("client=ada", "org=acme", "user=u"), []string{"acme", "ada", "u"}},
		{"FAIR team", request("client=ada"), []string{"ada", ""}},
		{"PER - FAIR client PREFIX4 24", request("client=192.0.2.7"), []string{"192.0.2.0/24"}},
		{"PER - FAIR user", request("client=ada", "user="+long), []string{long}},
		{"PER - FAIR api_key", &Request{KeyHash: &KeyHash{}}, []string{"sha256:" + strings.Repeat("0", 64)}},
		{"PER - FAIR path.1,query.q ENDPOINT /shops/*", target("/shops/7?q=tea"), []string{"7", "tea"}},
	} {
		r := mustRead(t, "p LIMIT 100 WINDOW 1s "+c.words)
		name, names, values, complete := ParseBucket(r.Contender([]byte("kept"), c.req)[len("kept"):])
		if name != "p" || !complete || !slices.Equal(names, r.ContenderNames()) || !slices.Equal(values, c.want) {
			t.Errorf("%s: got %q with %q, want %q", c.words, names, values, c.want)
		}
		if got := pick(new(View).Set(r), c.req); got != "p" {
			t.Errorf("%s does not apply, so a request would avoid the ceiling", c.words)
		}
	}
	r := mustRead(t, fairCeiling+"FAIR user")
	one, other := r.Contender(nil, request("user="+long+"1")), r.Contender(nil, request("user="+long+"2"))
	if len(one) > MaxValue || slices.Equal(one, other) {
		t.Errorf("the shares of long values are %q and %q", one, other)
	}
}

func TestFairWarnings(t *testing.T) {
	for name, want := range map[string]string{"cleint": "did you mean client?", "addr": "is named address", "path.1": "needs an ENDPOINT", "user": "", "apikey": "did you mean api_key?"} {
		found := mustRead(t, fairCeiling+"FAIR "+name).typos
		if (len(found) == 0) != (want == "") || want != "" && !strings.Contains(found[0].String(), want) {
			t.Errorf("FAIR %s: got %v, want %q", name, found, want)
		}
	}
	if viewOf(t, fairCeiling+"FAIR address").NeedingAddress() == nil {
		t.Error("FAIR address does not need the address")
	}
}
