package policy

import (
	"slices"
	"strings"
	"testing"
)

func TestHiddenBy(t *testing.T) {
	for pair, hidden := range map[[2]string]bool{
		{"a PER address" + rate, "z"}:                                       false,
		{"a" + rate, "z PER org"}:                                           false,
		{"a SCOPE s PER address" + rate, "z SCOPE s"}:                       true,
		{"a PER - PRIORITY 1" + rate, "z PER org"}:                          true,
		{"a ENDPOINT /** LIMIT 5 WINDOW 1d", "z TIER gold"}:                 false,
		{"a PRIORITY 1" + rate, "z CLIENT acme ENDPOINT /login"}:            true,
		{"a ENDPOINT /**" + rate, "z TIER gold"}:                            true,
		{"a ENDPOINT /api/** PRIORITY 1" + rate, "z ENDPOINT /api/*/posts"}: true,
		{"a CLIENT 10.0.0.0/8 PRIORITY 1" + rate, "z CLIENT 10.1.0.0/16"}:   true,
		{"a EXEMPT ENDPOINT /api/**", "z ENDPOINT /api/login SCOPE s"}:      true,
		{"a MODE shadow PRIORITY 1" + rate, "z MODE shadow"}:                true,
		{"a" + rate, "z MODE shadow"}:                                       false,
		{"a" + rate, "z SCOPE s"}:                                           false,
		{"a" + rate, "z PER tier,org,api_key PRIORITY 1"}:                   false,
		{"a" + rate, "z ENDPOINT /a/* PER path.1,query.q"}:                  false,
		{"a ENDPOINT /api/*" + rate, "z ENDPOINT /api/**"}:                  false,
		{"a ENDPOINT /*" + rate, "z"}:                                       false,
		{"a TIER free" + rate, "z TIER free TIER pro"}:                      false,
		{"a PRIORITY 1" + rate, "z ATTR query.a 1"}:                         false,
	} {
		v := new(View).Set(mustRead(t, pair[0]), mustRead(t, pair[1]+rate))
		if got := v.HiddenBy(v.Get("z"), 0); (got == v.Get("a")) != hidden || got == v.Get("z") {
			t.Errorf("%q: got %v", pair, got)
		}
	}
}

func TestTakeovers(t *testing.T) {
	const s = " SCOPE s"
	v := viewOf(t, "per-user"+s, "per-ip PER address"+s, "per-ip2 PER address"+s, "z PER org"+s, "gold TIER gold"+s, "key PER api_key"+s,
		"posts ENDPOINT /users/* PER path.1"+s, "acme CLIENT acme PER org"+s, "own SCOPE t PER org", "q ATTR query.a 1"+s,
		"trial TIER trial MODE shadow"+s, "all", "beside PER org", "tenant ATTR tenant 7").
		Set(mustRead(t, "office EXEMPT ATTR address 10.0.0.0/8"))
	const tenant = "tenant: ATTR tenant 7"
	const anyKey = "key: a record's API key"
	for attrs, want := range map[string][]string{
		"client=ada":                        {tenant, anyKey, "per-ip: the attribute address", "posts: ENDPOINT /users/*", "gold: TIER gold"},
		"client=ada tier=free endpoint=/x":  {tenant, anyKey, "per-ip: the attribute address"},
		"client=ada tier=gold endpoint=/x":  {tenant},
		"client=acme tier=gold endpoint=/x": {tenant, "acme: the attribute org"},
		"client=ada address=10.0.0.1":       nil,
	} {
		var got []string
		for _, scope := range v.Explain(request(strings.Fields(attrs)...)) {
			for _, rival := range scope.Takeovers {
				got = append(got, rival.Rule.Name+": "+rival.Missed)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", attrs, got, want)
		}
	}
}
