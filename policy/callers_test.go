package policy

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

const exampleFile = `policies:
  - {name: office, exempt: true, attr: {address: [198.51.100.0/24, "2001:db8:1::/48"]}}
  - {name: probes, exempt: true, endpoint: [GET /health, GET /ready]}
  - {name: abuse, limit: 0, scope: blocks, attr: {address: [203.0.113.0/24]}}
  - {name: anonymous, limit: 60, window: 1m}
  - {name: free, tier: free, limit: 600, window: 1m}
  - {name: pro, tier: [pro, enterprise], limit: 6000, window: 1m}
  - {name: logins, scope: logins, endpoint: "POST /login*", per: address, prefix4: 24, prefix6: 48, limit: 20, window: 15m}
  - {name: free-month, scope: quota, bucket: monthly, tier: free, limit: 10000, window: 1mo, algo: fixed-window}
  - {name: pro-month, scope: quota, bucket: monthly, tier: pro, limit: 1000000, window: 1mo, algo: fixed-window}
`

// policies returns a view of the given policies. The limits among them get a rate.
func policies(t *testing.T, texts ...string) *View {
	t.Helper()
	v := &View{}
	for _, text := range texts {
		if !strings.Contains(text, "LIMIT") && !strings.Contains(text, "EXEMPT") && !strings.Contains(text, "PRICE") {
			text += rate
		}
		v = v.Set(mustRead(t, text))
	}
	return v
}

// applying returns the names of all policies in the picks of req.
func applying(v *View, req *Request) string {
	var names []string
	for _, p := range v.Resolve(req, nil) {
		for _, r := range []*Rule{p.Rule, p.Shadow, p.Exempt} {
			if r != nil {
				names = append(names, r.Name)
			}
		}
	}
	return strings.Join(names, " ")
}

func TestExampleFile(t *testing.T) {
	set, warnings, err := CheckSet(strings.NewReader(exampleFile), limit.DefaultBounds())
	if warnings = append(warnings, Conflicts(set)...); err != nil || len(warnings) > 0 {
		t.Fatal(err, warnings)
	}
	v := new(View).Set(set...)
	for pairs, want := range map[string]string{
		"address=192.0.2.1":                          "anonymous",
		"address=192.0.2.1,tier=enterprise":          "pro",
		"address=192.0.2.1,tier=free":                "free free-month",
		"address=192.0.2.1,endpoint=POST /login.php": "anonymous logins",
		"address=192.0.2.1,endpoint=POST /login/x":   "anonymous",
		"address=192.0.2.1,endpoint=GET /ready":      "probes",
		"address=203.0.113.9,endpoint=GET /ready":    "abuse probes",
		"address=198.51.100.7,endpoint=POST /login":  "office",
		"address=2001:db8:1:2::/64":                  "office",
	} {
		if got := applying(v, request(strings.Split(pairs, ",")...)); got != want {
			t.Errorf("%s: %q, want %q", pairs, got, want)
		}
	}
	req, picks := request("address=203.0.113.9", "endpoint=POST /Login"), make([]Pick, 0, MaxScopes)
	req.LoosePath = true
	if n := testing.AllocsPerRun(100, func() { picks = v.Resolve(req, picks[:0]) }); n != 0 || len(picks) != 3 {
		t.Errorf("%v allocations for %d picks", n, len(picks))
	}
}

func TestRangesMatchByBits(t *testing.T) {
	for _, c := range []struct {
		condition, value string
		want             bool
	}{
		{"203.0.113.0/24", "203.0.113.255", true},
		{"203.0.113.0/24", "203.0.114.0", false},
		{"203.0.113.0/24", "203.0.113.128/25", true},
		{"203.0.113.0/24", "203.0.112.0/23", false},
		{"203.0.113.0/24", "::FFFF:cb00:7101", true},
		{"203.0.113.0/24", "64:ff9b::203.0.113.1", true},
		{"203.0.113.0/24", "203.0.113.1:80", false},
		{"203.0.113.9/24", "203.0.113.1", true},
		{"::ffff:203.0.113.0/120", "203.0.113.1", true},
		{"64:ff9b::/96", "203.0.113.1", true},
		{"::/0", "203.0.113.1", false},
		{"0.0.0.0/0", "::1", false},
		{"0.0.0.0/0", "alice", false},
		{"2001:db8::1", "2001:0DB8:0:0:0:0:0:1", true},
		{"2001:db8::1", "2001:db8::/64", false},
		{"fe80::/10", "fe80::1%eth0", true},
		{"fe80::1%eth0", "fe80::1%eth0", true},
		{"10.0.0.0/33", "10.0.0.0/33", true},
		{"10.0.0.0/33", "10.0.0.0", false},
	} {
		for _, field := range []string{"CLIENT", "ATTR ip"} {
			v := policies(t, "p "+field+" "+c.condition)
			if got := pick(v, request("client="+c.value, "ip="+c.value)) == "p"; got != c.want {
				t.Errorf("%s %s matches %s: %t", field, c.condition, c.value, got)
			}
		}
	}
	if v := policies(t, "p TIER 10.0.0.0/8"); pick(v, request("tier=10.0.0.1")) != "" {
		t.Error("a tier matches by bits")
	}
}

// With Request.Address, ranges see all bits, and patterns and buckets the text.
func TestFullAddress(t *testing.T) {
	const network = "2001:db8::/64"
	req := request("client="+network, "address="+network, "origin="+network)
	req.Address = netip.MustParseAddr("2001:db8::7")
	for condition, want := range map[string]bool{
		"CLIENT 2001:db8::7": true, "CLIENT 2001:db8::8": false, "CLIENT " + network: true,
		"ATTR address 2001:db8::/120": true, "ATTR address *::/64": true, "ATTR address *::7": false,
		"ATTR origin 2001:db8::7": false,
	} {
		if got := pick(policies(t, "p "+condition), req) == "p"; got != want {
			t.Errorf("%s: %t", condition, got)
		}
	}
	for options, want := range map[string]string{"": network, "PREFIX6 48": "2001:db8::/48", "PREFIX6 128": "2001:db8::7"} {
		if got := mustRead(t, "p PER address "+options+rate).Home(nil, req); string(got) != want {
			t.Errorf("%q counts by %s, want %s", options, got, want)
		}
	}
}

func TestPrecedenceOfRanges(t *testing.T) {
	req := request("client=10.1.2.3", "address=10.1.2.3", "country=ch", "endpoint=/login")
	for want, texts := range map[string][]string{
		"narrow":    {"a ATTR address 10.0.0.0/8", "narrow ATTR address 10.1.0.0/16"},
		"single":    {"a CLIENT 10.1.2.0/24", "single CLIENT 10.1.2.3"},
		"range":     {"a ATTR address 10.1.2.*", "range ATTR address 0.0.0.0/0"},
		"list":      {"a ATTR address 10.1.0.0/16", "list ATTR address 10.0.0.0/8 ATTR address 10.1.2.0/24"},
		"endpoint":  {"a CLIENT 10.1.2.3", "endpoint CLIENT 10.0.0.0/8 ENDPOINT /login"},
		"a c":       {"a ATTR address 10.0.0.0/8", "c ATTR country ch"},
		"country d": {"country ATTR country ch", "d ATTR address 10.1.2.3"},
		"b c":       {"a ATTR address 10.0.0.0/8", "b ATTR country ch", "c ATTR address 10.1.2.3"},
		"partial":   {"a ENDPOINT /*", "b ENDPOINT /lo*", "partial ENDPOINT /log*"},
		"literal":   {"a ENDPOINT /login*/**", "literal ENDPOINT /login/**"},
	} {
		if got := pick(policies(t, texts...), req); got != want {
			t.Errorf("%q: %s wins, want %s", texts, got, want)
		}
	}
}

func TestPrefixesGroupBuckets(t *testing.T) {
	for _, per := range []string{"client", "address", "client,tier", "address,tier"} {
		r := mustRead(t, "p PREFIX4 24 PREFIX6 48 PER "+per+rate)
		groups := map[string]int{}
		for i, values := range [][]string{
			{"192.0.2.1", "192.0.2.255", "::ffff:192.0.2.7", "64:ff9b::192.0.2.7", "192.0.2.0/24"},
			{"192.0.3.1"},
			{"192.0.0.0/16"},
			{"2001:db8:1::1", "2001:DB8:1:ffff::/64"},
			{"2001:db8:2::1"},
			{"alice"},
		} {
			for _, value := range values {
				req := request("client="+value, "address="+value, "tier=t")
				for _, key := range []string{"slot " + string(r.Home(nil, req)), "key " + string(r.Bucket(nil, req))} {
					if group, seen := groups[key]; seen && group != i || !seen && value != values[0] {
						t.Errorf("PER %s: %s has the %q", per, value, key)
					}
					groups[key] = i
				}
			}
		}
	}
}

func TestExemptions(t *testing.T) {
	limits := []string{"limit", "trial MODE shadow", "other SCOPE s", "block LIMIT 0 SCOPE blocks PRIORITY 9", "lost LIMIT 0 PRIORITY -1"}
	for exemption, want := range map[string]string{
		"":                              "block e",
		"SCOPE blocks":                  "limit trial other e",
		"SCOPE default":                 "block other e",
		"MODE off":                      "limit trial block other",
		"CLIENT d":                      "limit trial block other",
		"EXPIRES 2001-01-01T00:00:00Z ": "limit trial block other",
	} {
		req := request()
		req.Now = 1e18
		if got := applying(policies(t, append(limits, "e EXEMPT "+exemption)...), req); got != want {
			t.Errorf("EXEMPT %s: %q, want %q", exemption, got, want)
		}
	}
}

func TestExemptionsNeedACleanPath(t *testing.T) {
	v := policies(t, "all", "e EXEMPT ENDPOINT /health/**")
	for path, exempt := range map[string]bool{
		"/health": true, "/health/db.json?next=//x/../y": true, "/Health": false, "/health;a": false, "/health//db": false,
		"/health/../admin": false, "/health/./db": false, "/health/%2E%2e/admin": false, "/health/..;/admin": false,
		`/health/a\..\..\admin`: false, "/health/..%2Fadmin": false,
	} {
		req := request("endpoint=GET " + path)
		req.LoosePath = true
		if got := applying(v, req); (got == "e") != exempt {
			t.Errorf("%s: %s", path, got)
		}
		if req.UncleanPath = true; applying(v, req) != "all" {
			t.Errorf("%s is exempt although it was cleaned", path)
		}
	}
}

// All spellings of a path that a list or a partial segment matches loosely have one bucket.
func TestLooseBucketsOfListsAndPartialSegments(t *testing.T) {
	r := mustRead(t, "p PER endpoint ENDPOINT /Login* ENDPOINT /a/*/c ENDPOINT /a/B/c ENDPOINT /x%2Fy*/**"+rate)
	for path, want := range map[string]string{
		"/login/": "/Login", "/LOGIN.Php": "/Login.Php", "/A/b/C": "/a/B/c", "/A/Z/C": "/a/Z/c", "/X/Yz/k": "/x%2Fyz/k",
	} {
		if got := r.AppendLooseEndpoint(nil, request("endpoint="+path)); string(got) != want {
			t.Errorf("%s counts as %s, want %s", path, got, want)
		}
	}
}

func TestClientRulesWithListsAndRanges(t *testing.T) {
	big := Policy{Name: "a-big", Scope: "a", Limit: 1, Window: 1e9}
	for i := range 2 * maxClientRules {
		big.Attrs = append(big.Attrs, Attr{"k", fmt.Sprint(i)})
	}
	list, err := Compile(big, limit.DefaultBounds())
	if err != nil {
		t.Fatal(err)
	}
	v := policies(t, "range CLIENT 10.0.0.0/8 TIER x", "others CLIENT 11.0.0.0/8 TIER x", "spelled CLIENT ::ffff:10.0.0.1 TIER x",
		"tiers SCOPE z TIER x TIER y PER client,tier", "grouped PREFIX4 24", "block LIMIT 0 CLIENT b CLIENT 10.0.0.1 TIER x", "e EXEMPT").Set(list)
	var got []string
	for _, own := range v.ClientRules(request("client=10.0.0.1")) {
		got = append(got, own.Rule.Name+string(own.Request.Tier))
	}
	if slices.Sort(got); !slices.Equal(got, []string{"a-big", "block", "range", "spelled", "tiersx", "tiersy"}) {
		t.Error(got)
	}
}

func TestListsInFiles(t *testing.T) {
	values := func(n int) string {
		var b strings.Builder
		for i := range n {
			fmt.Fprintf(&b, "v%d,", i)
		}
		return "[" + b.String() + "]"
	}
	for fields, want := range map[string]string{
		"tier: []":                      "(line 5): tier must not be an empty list",
		"attr: {address: []}":           `(line 5): attr in line 5: "address" must not be an empty list`,
		"client:\n  - a\n  - [b]":       "the item in line 7 is not a value",
		"client:\n  - a\n  -":           "the item in line 7 is not a value",
		"endpoint:\n  - /a\n  - b":      `(line 7): ENDPOINT must have a path that begins with /`,
		"endpoint:\n  - /a\n  - HEAD /": `(line 7): ENDPOINT cannot name HEAD`,
		"attr: {a: x, a: y}":            `attr "a" is given twice; write its values as one list`,
		"exempt: true":                  "(line 3): LIMIT cannot be used with EXEMPT",
		"prefix6: 129":                  "(line 5): prefix6 must be an integer between 1 and 128",

		"tier: " + values(400) + "\n  attr: {k: " + values(251) + "}": "(line 6): ATTR k has 251 values, which gives the policy 100400 combinations",
	} {
		_, _, err := CheckSet(strings.NewReader("policies:\n- name: p\n  limit: 1\n  window: 1s\n  "+fields), limit.DefaultBounds())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60s: %v, want %s", fields, err, want)
		}
	}
	if _, err := Compile(Policy{Name: "p", Exempt: true, Clients: []string{}}, limit.DefaultBounds()); err == nil {
		t.Error("an empty list of clients exempts everybody")
	}

	file := "policies:\n"
	for i := range maxListed/MaxCombinations + 1 {
		file += fmt.Sprintf("- {name: p%d, limit: 0, client: %s, tier: %s}\n", i, values(1000), values(100))
	}
	if _, _, err := CheckSet(strings.NewReader(file), limit.DefaultBounds()); err == nil || !strings.Contains(err.Error(), `(line 12): policy "p10" has 100000 combinations`) {
		t.Errorf("more than maxListed: %v", err)
	}
	v := policies(t, "p TIER a TIER b")
	v.census.listed = maxListed
	if v.Check(mustRead(t, "p TIER c TIER d"+rate)) != nil || v.Check(mustRead(t, "q"+rate)) != nil || v.Check(mustRead(t, "q TIER c TIER d"+rate)) == nil {
		t.Error("a full view must refuse only further combinations")
	}
}

func TestListsAreWritten(t *testing.T) {
	long := "p LIMIT 0"
	for i := range 20 {
		long += fmt.Sprint(" ATTR k ", i)
	}
	var out bytes.Buffer
	set := []*Rule{mustRead(t, "e EXEMPT SCOPE default CLIENT c TIER a TIER b TIER a"), mustRead(t, long)}
	if err := WriteYAML(&out, set); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"client: c\n", "tier: [a, b]\n", "scope: default\n", "exempt: true\n", "      k:\n        - \"0\"\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, &out)
		}
	}
	changed := []*Rule{mustRead(t, "e EXEMPT SCOPE default CLIENT c TIER b TIER a"), mustRead(t, strings.Replace(long, "k 7", "k x", 1))}
	want := "[~ e  TIER in another order ~ p  also ATTR k x, ATTR k 7 removed]"
	if got := fmt.Sprint(new(View).Set(set...).Diff(changed, false)); got != want {
		t.Errorf("%s, want %s", got, want)
	}
	if got := (Change{Name: "p", New: set[1]}).String(); !strings.HasSuffix(got, "ATTR k 4 and 15 more") {
		t.Error(got)
	}
	if got := fmt.Sprint(set[0].Conditions(), set[1].Conditions()); got != "[CLIENT c TIER a or b] [ATTR k 0 or 1 or 2 or 3 or 4 or 15 more]" {
		t.Error(got)
	}
}

func TestCallerWord(t *testing.T) {
	for options, want := range map[string]string{
		"CLIENT 10.0.0.0/8 ATTR a ::1 ENDPOINT /*/**": "", "TIER a TIER a": "", "TIER a TIER b": "a list for TIER",
		"ATTR a 1 ATTR a 2": "a list for ATTR a", "ENDPOINT /a/b*": "ENDPOINT /a/b*", "PREFIX6 48": "PREFIX6", "EXEMPT": "EXEMPT",
	} {
		if got := policies(t, "p "+options).Get("p").CallerWord(); got != want {
			t.Errorf("%s: %q, want %q", options, got, want)
		}
	}
}

func TestWarningsAboutCallers(t *testing.T) {
	v := policies(t, "paid TIER pro TIER gold", "net LIMIT 0 SCOPE s ATTR address 10.1.0.0/16", "login SCOPE e ENDPOINT /login*")
	const text = "is no IP address or CIDR range"
	for options, want := range map[string]string{
		"CLIENT 10.0.0.0/33 LIMIT 0 SCOPE b": text, "ATTR ip 10.0.0/24": text, "ATTR ip 10.0.0.256": text, "ATTR ip 010.0.0.1": text,
		"ATTR ip 10.0.0.1-10.0.0.9": text, "ATTR ip 2001:db8::/129": text, "ATTR ip 2001:db8/32": text, "ATTR ip 10.0.*.0/24": text,
		"ATTR ip 10.0.0.0/8,11.0.0.0/8": text, "ATTR ip 10.0.0.0/255.0.0.0": text,
		"ATTR id 1.2.3": "", "ATTR id 10.1.2.*": "", "ATTR id 2001:db8:*/64": "", "ATTR id aa:bb:cc:dd:ee:ff": "", "ATTR id 2024/01": "",
		"ATTR id 1.2.3.4.5": "", "ATTR id a/b": "", "ATTR id std::vector": "",
		"ATTR ip 10.1.2.3/8": "matches all of 10.0.0.0/8",

		"EXEMPT EXPIRES 1h":                "switches all limits off for all clients, until it expires",
		"EXEMPT SCOPE s":                   "switches scope s off for all clients, until it is deleted",
		"EXEMPT TIER pro":                  "",
		"EXEMPT TIER pro SCOPE default":    "",
		"EXEMPT TIER pro SCOPE typo":       "no policy has SCOPE typo",
		"EXEMPT TIER pro PRIORITY 1":       "PRIORITY does not change",
		"TIER free TIER gold PRIORITY -1":  "for TIER gold, policy paid matches the same requests",
		"SCOPE s ATTR address 10.2.0.0/24": "",
	} {
		got := strings.Join(v.Warnings(policies(t, "a "+options).Get("a")), "\n")
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: %q, want %q", options, got, want)
		}
	}
}

func TestWarningAboutUnindexedPatterns(t *testing.T) {
	for _, c := range []struct {
		condition string
		n         int
		warns     bool
	}{
		{"ATTR host *.#.example", maxUnindexed, false},
		{"ATTR host *.#.example", maxUnindexed + 1, true},
		{"ATTR ip 10.*.#", maxUnindexed + 1, true},
		{"ENDPOINT /*/#", maxUnindexed + 1, true},
		{"ATTR ip 10.#.*", 2 * maxUnindexed, false},
		{"ENDPOINT /p#*", 2 * maxUnindexed, false},
		{"ATTR host * TIER #", 2 * maxUnindexed, false},
	} {
		warns := func(all []string) bool { return strings.Contains(strings.Join(all, ""), "the index cannot tell") }
		set, list := numbered(t, c.n, "p#"+rate+" "+c.condition), "list"+rate
		for i := range c.n {
			list += " " + strings.ReplaceAll(c.condition, "#", fmt.Sprint(i))
		}
		v := new(View).Set(set[1:]...)
		for way, got := range map[string][]string{
			"a file": texts(Conflicts(set)), "one more": v.Warnings(set[0]), "a stored one": v.Set(set[0]).Warnings(set[0]),
			"a list": new(View).Warnings(mustRead(t, list)),
		} {
			if warns(got) != c.warns {
				t.Errorf("%d times %s as %s: %q", c.n, c.condition, way, got)
			}
		}
	}
}
