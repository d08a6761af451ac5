package policy

import (
	"slices"
	"strings"
	"testing"
)

const (
	daily = " LIMIT 10 WINDOW 1d"
	block = " LIMIT 0"
)

// Each case is tried with the names a and b in both orders, so that no name can decide.
func TestWhatAppliesTogether(t *testing.T) {
	const both, first, second = "both", "first", "second"
	req := request("client=acme", "tier=pro", "endpoint=POST /export", "address=10.1.2.3", "peer=10.1.2.3", "team=t", "plan=trial")
	for pair, want := range map[[2]string]string{
		{rate, rate + " PER address"}:                                  both,
		{rate, daily}:                                                  both,
		{rate, " LIMIT 1 WINDOW 1s"}:                                   both,
		{daily + " TIER pro", aMonth + " TIER pro"}:                    both,
		{aMonth + " TIER pro", rate + " ENDPOINT /export"}:             both,
		{aMonth + " TIER pro", daily + " ENDPOINT /export"}:            both,
		{aMonth + " CLIENT acme", daily + " ENDPOINT /export"}:         both,
		{rate, aMonth + " TIER pro"}:                                   both,
		{rate + " PER - FAIR client", rate + " TIER pro"}:              both,
		{rate + " ENDPOINT /export", rate + " CLIENT acme"}:            both,
		{rate + " PER address", rate + " TIER pro"}:                    both,
		{rate + " COST tokens", rate + " TIER pro"}:                    both,
		{rate + " ALGO concurrency", rate + " TIER pro"}:               both,
		{daily + " ALGO concurrency", daily + " TIER pro"}:             both,
		{rate + " ATTR team t", rate + " ATTR plan trial"}:             both,
		{rate + " SCOPE default", rate + " PER address SCOPE default"}: both,

		{rate, " LIMIT 100 WINDOW 1s TIER pro"}:                              second,
		{daily, aMonth + " TIER pro"}:                                        second,
		{rate + " TIER pro", rate + " ENDPOINT /export"}:                     second,
		{rate + " ENDPOINT /export", rate + " ENDPOINT /export CLIENT acme"}: second,
		{daily + " ENDPOINT /export", aMonth + " ENDPOINT /export TIER pro"}: second,
		{rate + " PER team,client", rate + " PER Client,team TIER pro"}:      second,
		{rate + " ALGO concurrency", rate + " ALGO concurrency TIER pro"}:    second,
		{rate + " ALGO leaky-bucket", rate + " ALGO sliding-log TIER pro"}:   second,
		{aMonth + " CLIENT acme", rate + " PER - PRIORITY 1"}:                second,
		{block + " CLIENT acme", rate + " PRIORITY 1"}:                       second,

		{rate + " ATTR address 10.0.0.0/8", rate + " ATTR address 10.1.0.0/16"}:                                      second,
		{rate + " ATTR address 10.0.0.0/8", daily + " ATTR address 10.1.0.0/16"}:                                     both,
		{rate + " ATTR address 10.0.0.0/8 ATTR peer 10.1.2.3", rate + " ATTR address 10.1.2.3 ATTR peer 10.0.0.0/8"}: both,

		// A block that applies denies the request, so both means blocked.
		{block + " ATTR address 10.0.0.0/8", rate + " TIER pro"}:                         both,
		{block + " ATTR address 10.0.0.0/8", rate + " CLIENT acme"}:                      both,
		{block + " ATTR address 10.1.2.3", rate + " ATTR address 10.0.0.0/8 TIER pro"}:   both,
		{block + " ATTR plan trial", rate + " ATTR plan * TIER pro"}:                     both,
		{block + " ENDPOINT /export", rate + " CLIENT acme"}:                             both,
		{block + " ENDPOINT /export", rate + " ENDPOINT /** CLIENT acme"}:                both,
		{block + " ENDPOINT /*", rate + " ENDPOINT /export/** CLIENT acme"}:              both,
		{block + " ENDPOINT /export", rate + " ENDPOINT /export"}:                        both,
		{block + " TIER pro", rate + " ENDPOINT /export"}:                                both,
		{block + " TIER pro", block + " TIER pro CLIENT acme"}:                           both,
		{block + " ENDPOINT /export", rate + " ENDPOINT /export TIER pro"}:               second,
		{block + " ENDPOINT /**", daily + " ENDPOINT /export PER team"}:                  second,
		{block + " ATTR address 10.0.0.0/8", rate + " ATTR address 10.1.0.0/16"}:         second,
		{block + " ATTR plan tri*", rate + " ATTR plan trial"}:                           second,
		{block, rate + " TIER pro"}:                                                      second,
		{daily + " BUCKET m", " LIMIT 11 WINDOW 1d BUCKET m ENDPOINT /export"}:           first,
		{rate + " BUCKET m ENDPOINT /export", " LIMIT 9 WINDOW 1m BUCKET m CLIENT acme"}: second,
	} {
		for _, names := range [][2]string{{"a", "b"}, {"b", "a"}} {
			v := viewFrom(t, names[0]+pair[0], names[1]+pair[1])
			if got := pick(v, req); got != map[string]string{both: "a b", first: names[0], second: names[1]}[want] {
				t.Errorf("%q named %q: %q apply, want %s", pair, names, got, want)
			}
		}
	}
}

func TestRangesDoNotReplaceEachOtherInACircle(t *testing.T) {
	const wide, narrow = " 10.0.0.0/8", " 10.1.0.0/16"
	v := viewOf(t, "a ATTR x"+wide+" ATTR y"+narrow, "b ATTR y"+wide+" ATTR z"+narrow, "c ATTR z"+wide+" ATTR x"+narrow)
	if got := pick(v, request("x=10.1.2.3", "y=10.1.2.3", "z=10.1.2.3")); got != "a b c" {
		t.Errorf("%q apply", got)
	}
}

func TestExplainSaysWhatAppliesTogether(t *testing.T) {
	v := viewFrom(t, "all"+rate, "pro"+rate+" TIER pro", "free"+daily, "month"+aMonth+" TIER pro", "own"+rate+" SCOPE s")
	var got []string
	for _, e := range v.Explain(request("tier=pro")) {
		got = append(got, e.Scope+" "+e.Rule.Name+": "+e.Why)
		for _, c := range e.Candidates[1:] {
			got = append(got, c.Rule.Name+" lost: "+c.Lost)
		}
	}
	want := []string{
		"default month: before free: month names the TIER; it applies together with pro and own", "free lost: month names the TIER",
		"default pro: before all: pro names the TIER; it applies together with month and own", "all lost: pro names the TIER",
		"s own: it applies together with month and pro",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s", strings.Join(got, "\n"))
	}
}
