package policy

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

const rate = " LIMIT 10 WINDOW 1m"

// numbered returns n policies. Each # in text stands for the policy's number.
func numbered(t *testing.T, n int, text string) (all []*Rule) {
	t.Helper()
	for i := range n {
		all = append(all, mustRead(t, strings.ReplaceAll(text, "#", fmt.Sprint(i))))
	}
	return all
}

func expectWarnings(t *testing.T, v *View, cases map[string][]string) {
	t.Helper()
	for text, want := range cases {
		if got := v.Warnings(mustRead(t, text)); !slices.EqualFunc(got, want, strings.Contains) {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func texts(warnings []Warning) (all []string) {
	for _, w := range warnings {
		all = append(all, w.String())
	}
	return all
}

func TestShadowsHideEachOther(t *testing.T) {
	const shadow = rate + " MODE shadow SCOPE trials"
	v := viewFrom(t, "all"+rate+" SCOPE trials", "b"+shadow, "stop LIMIT 0 MODE shadow SCOPE blocks TIER t")
	expectWarnings(t, v, map[string][]string{
		"c" + shadow:                                {"policy b matches the same requests in scope trials and takes precedence, so this policy never applies; if both shall apply, add `scope: c` to c"},
		"a" + shadow:                                {"policy b matches the same requests in scope trials and no longer applies"},
		"c" + shadow + " PER -":                     {"never applies"},
		"c" + shadow + " PER client,address":        {"never applies"},
		"a" + shadow + " PER team":                  nil,
		"c" + shadow + " TIER gold":                 nil,
		"c" + rate + " MODE shadow":                 nil,
		"b" + shadow:                                nil,
		"z LIMIT 0 MODE shadow SCOPE blocks TIER t": {"never applies"},
	})
	got := texts(Conflicts(numbered(t, 3, "s#"+shadow)))
	if want := []string{"policy s1: policy s0 matches", "policy s2: policy s0 matches"}; !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Each conflict is with a policy that comes after 1,500 others, both by name and by precedence.
func TestWarningsAmongManyPolicies(t *testing.T) {
	v := viewFrom(t, "x-acme"+rate+" CLIENT acme SCOPE s", "x-vip LIMIT 99 WINDOW 1m CLIENT vip", "x-all"+rate+" PER org")
	v = v.Set(slices.Concat(
		numbered(t, 1500, "a#"+rate+" CLIENT a# SCOPE s"),
		numbered(t, 1500, "b#"+rate+" ENDPOINT /b# TIER gold SCOPE paths"),
		numbered(t, 1500, "c#"+rate+" CLIENT c#"),
		numbered(t, 1500, "d#"+rate+" ENDPOINT /d#"))...)
	expectWarnings(t, v, map[string][]string{
		"y" + rate + " CLIENT acme SCOPE s":                {"policy x-acme matches the same requests in scope s and takes precedence"},
		"p" + rate + " CLIENT acme SCOPE s":                {"policy x-acme matches the same requests in scope s and no longer"},
		"y" + rate + " ENDPOINT /b7 TIER gold SCOPE paths": {"policy b7 matches the same requests"},
		"p" + rate + " PER team":                           {"the general limit p applies together with x-vip,"},
		"p LIMIT 11 WINDOW 1m CLIENT p":                    {"the general limit x-all applies together with p,"},
	})
}

func TestChangesAreComparedWithTheResultingSet(t *testing.T) {
	const rate = rate + " SCOPE s"
	v := viewFrom(t, "a"+rate+" CLIENT a", "b"+rate+" CLIENT b", "c"+rate+" CLIENT c")
	set := []*Rule{
		v.Get("a"), mustRead(t, "b"+rate+" CLIENT moved"),
		mustRead(t, "xa"+rate+" CLIENT a"), mustRead(t, "xb"+rate+" CLIENT b"), mustRead(t, "xc"+rate+" CLIENT c"),
	}
	for keep, want := range map[bool][]string{
		false: {"policy xa: policy a matches"},
		true:  {"policy xa: policy a matches", "policy xc: policy c matches"},
	} {
		if got := texts(v.Conflicts(v.Diff(set, keep))); !slices.EqualFunc(got, want, strings.HasPrefix) {
			t.Errorf("keep %t: got %q, want %q", keep, got, want)
		}
	}
}

// The usual large sets need a few comparisons for each policy. Others end the search, and say so.
func TestConflictsAreNotQuadratic(t *testing.T) {
	const n = 500
	conflicts := func(first, second string) []string {
		set := slices.Concat(numbered(t, n, first), numbered(t, n, second))
		set = append(set, mustRead(t, "y"+rate+" SCOPE s"), mustRead(t, "z"+rate+" SCOPE s"))
		return texts(new(View).conflicts(new(View).Diff(set, false), 20*n))
	}
	gaveUp := func(text string) bool { return strings.Contains(text, "were not checked") }
	for _, c := range []struct {
		first, second string
		givesUp       bool
	}{
		{"a#" + rate + " CLIENT #", "b#" + rate + " ENDPOINT /*/#", false},
		{"a#" + rate + " TIER #", "b#" + rate + " ENDPOINT /# PRIORITY 1", false},
		{"a# LIMIT 0 CLIENT #", "b#" + rate + " TIER #", false},
		{"a#" + rate + " CLIENT c ENDPOINT /#", "b#" + rate + " CLIENT # TIER gold PRIORITY -1", false},
		{"a#" + rate + " CLIENT #", "b#" + rate + " ATTR address #.*", true},
	} {
		got := conflicts(c.first, c.second)
		if slices.ContainsFunc(got, gaveUp) != c.givesUp || !strings.HasPrefix(got[0], "policy z: policy y matches") {
			t.Errorf("%s and %s: got %q ... %q", c.first, c.second, got[0], got[len(got)-1])
		}
	}
}

// Each search finds a conflict if a comparison with every policy does.
func TestSearchEqualsAScan(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		draw := func() *Rule {
			p := drawPolicy(t)
			if rapid.Bool().Draw(t, "few conditions") {
				p.Tiers, p.Attrs, p.Endpoints = nil, nil, nil
			}
			r, err := Compile(p, limit.DefaultBounds())
			if err != nil {
				t.Fatal(err)
			}
			return r
		}
		v := &View{}
		for range 25 {
			v = v.Set(draw())
		}
		r := draw()
		for c := range r.combinations() {
			s := newSearch(v.orders, baseCompared)
			got := []bool{s.tighterWarnings(c) != nil, s.twinWarnings(c) != nil}
			if want := scanConflicts(v, c); !slices.Equal(got, want) {
				t.Fatalf("%s of %+v: got %v, want %v", c.conditions, r.Policy, got, want)
			}
		}
	})
}

// scanConflicts reports whether c is in a pair with a tighter general limit, and whether it has a twin.
func scanConflicts(v *View, c *combination) []bool {
	var tighter, twins bool
	s := newSearch(v.orders, baseCompared)
	for rule := range v.From("") {
		if r := c.rule; rule.Name == r.Name || rule.Scope != r.Scope || rule.Mode != r.Mode || r.Mode == Off || r.Exempt || rule.Exempt {
			continue
		}
		for other := range rule.combinations() {
			first, second := byPrecedence(c, other)
			a, b := first.rule, second.rule
			same := slices.CompareFunc(first.conditions, second.conditions, (*condition).compare) == 0
			twins = twins || same && first.needsNoMoreThan(second) && (a.Scope != "" || a.Priority > b.Priority)
			limits := a.Scope == "" && a.Priority == b.Priority && first.role == roleLimit && second.role == roleLimit
			if limits && first.isForCustomers() && second.isGeneral() && first.overlaps(second) {
				tighter = tighter || b.isTighter(a) && s.applyTogether(second, first)
			}
		}
	}
	return []bool{tighter, twins}
}
