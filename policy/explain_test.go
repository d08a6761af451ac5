package policy

import (
	"fmt"
	"slices"
	"testing"
)

func TestExplain(t *testing.T) {
	steps := rankedPolicies()
	for i := range steps[:len(steps)-1] {
		for _, e := range viewOf(t, steps[i], steps[i+1]).Explain(rankedRequest()) {
			if len(e.Candidates) != 2 || e.Candidates[0].Lost != "" || e.Candidates[1].Lost == "" || e.Why == "" {
				t.Errorf("%s before %s: %+v", steps[i], steps[i+1], e)
			}
		}
	}
	all := viewOf(t, `api ENDPOINT "GET /a/*"`, `any ENDPOINT /a/**`, "gold TIER gold", "trial MODE shadow", "gone MODE off", "alone SCOPE s MODE shadow", "none SCOPE t MODE off").
		Explain(rankedRequest())
	if len(all) != 2 {
		t.Fatalf("%d scopes: %+v", len(all), all)
	}
	want := []string{
		"api: ", "any: the ENDPOINT of api, GET /a/*, is more specific than /a/**", "gold: api names the ENDPOINT",
		"gone: MODE off", "trial: MODE shadow",
	}
	var got []string
	for _, c := range all[0].Candidates {
		got = append(got, c.Rule.Name+": "+c.Lost)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
	if why := all[0].Why; why != "before any: the ENDPOINT of api, GET /a/*, is more specific than /a/**" {
		t.Error(why)
	}
	if all[1].Rule != nil || all[1].Why != "only policies in shadow mode match" {
		t.Errorf("%+v", all[1])
	}
}

// Explain lists policies that fail on exactly one attribute, the likeliest mistakes first. It does
// so even in scopes where no policy matches.
func TestNearMisses(t *testing.T) {
	v := viewOf(t, "all", "gold TIER gold", "bob CLIENT bob", `login ENDPOINT "POST /login"`, `old ENDPOINT "GET /login" MODE off`, "region PER client,region",
		"swiss ATTR region ch PER region", "far TIER gold CLIENT bob", "own TIER gold SCOPE own", "trial ATTR app web* SCOPE own MODE shadow", "other TIER gold CLIENT bob SCOPE other")
	var got []string
	for _, e := range v.Explain(request("client=c", "tier=silver", "endpoint=GET /login", "app=tv")) {
		for _, near := range e.Near {
			got = append(got, e.Scope+": "+near.Rule.Name+": "+near.Missed)
		}
		if e.Scope == "own" && (e.Rule != nil || e.Why != "no policy matches" || len(e.Candidates) > 0) {
			t.Errorf("%+v", e)
		}
	}
	want := []string{
		"default: gold: TIER gold", "default: region: PER region", "default: swiss: ATTR region ch", "default: login: ENDPOINT POST /login", "default: bob: CLIENT bob",
		"own: own: TIER gold", "own: trial: ATTR app web*",
	}
	if !slices.Equal(got, want) {
		t.Errorf("%q\nwant %q", got, want)
	}
	for i := range 50 {
		v = v.Set(mustRead(t, fmt.Sprintf("a%d CLIENT a%d LIMIT 1 WINDOW 1s", i, i)))
	}
	if near := v.Explain(request("tier=silver"))[0].Near; len(near) != maxNear || near[0].Rule.Name != "gold" {
		t.Errorf("with 50 more policies: %+v", near)
	}
	if all := (&View{}).Explain(request()); len(all) > 0 {
		t.Errorf("with no policies: %+v", all)
	}
}

func TestWarnings(t *testing.T) {
	v := viewOf(t, `login ENDPOINT "POST /login"`, "gold TIER gold", "vip CLIENT v PRIORITY -1", "safe ENDPOINT /safe SCOPE own")
	for text, want := range map[string][]string{
		"acme CLIENT acme":                   nil,
		"acme CLIENT acme SCOPE own":         nil,
		"x ENDPOINT /x PRIORITY -2":          nil,
		"silver TIER gold":                   nil,
		"unsafe ENDPOINT /safe SCOPE own":    {"policy safe matches the same requests in scope own and takes precedence, so this policy never applies; if both shall apply, add `scope: unsafe` to unsafe"},
		"first TIER gold PRIORITY 1":         {"policy gold matches the same requests in scope default and no longer applies, because this policy takes precedence; if both shall apply, add `scope: gold` to gold"},
		"gold TIER gold":                     nil,
		"off MODE off":                       {"MODE off: it applies to no request"},
		"half ONLOSS empty":                  {"ONLOSS empty without ONERROR closed: requests that cannot be counted may pass, so it may still admit more than its limit"},
		"strict ONLOSS empty ONERROR closed": nil,
	} {
		if got := v.Warnings(mustRead(t, text+" LIMIT 1 WINDOW 1s")); !slices.Equal(got, want) {
			t.Errorf("%s: %q\nwant %q", text, got, want)
		}
	}
}
