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
	const shadow = rate + " MODE shadow"
	v := viewFrom(t, "all"+rate, "b"+shadow, "team"+shadow+" SCOPE teams PER team", "stop LIMIT 0 MODE shadow SCOPE blocks TIER t")
	expectWarnings(t, v, map[string][]string{
		"c" + shadow:                                {"policy b matches the same requests in scope default and takes precedence, so this policy never applies; if both shall apply, add `scope: c` to c"},
		"a" + shadow:                                {"policy b matches the same requests in scope default and no longer applies"},
		"c" + shadow + " PER -":                     {"never applies"},
		"c" + shadow + " PER client,address":        {"never applies"},
		"a" + shadow + " PER team":                  {"b does not apply"},
		"u" + shadow + " SCOPE teams":               {"u does not apply"},
		"c" + shadow + " TIER gold":                 nil,
		"c" + shadow + " SCOPE own":                 nil,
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
	v := viewFrom(t, "x-acme"+rate+" CLIENT acme", "x-login"+rate+" ENDPOINT /login SCOPE paths",
		"x-vip"+rate+" CLIENT vip SCOPE vips", "x-zed LIMIT 0 CLIENT zed SCOPE blocks")
	v = v.Set(slices.Concat(
		numbered(t, 1500, "a#"+rate+" CLIENT a#"),
		numbered(t, 1500, "b#"+rate+" ENDPOINT /b# TIER gold SCOPE paths"),
		numbered(t, 1500, "c#"+rate+" CLIENT c# TIER gold SCOPE vips"),
		numbered(t, 1500, "d# LIMIT 0 CLIENT d# TIER gold SCOPE blocks"))...)
	expectWarnings(t, v, map[string][]string{
		"y" + rate + " CLIENT acme":                        {"policy x-acme matches the same requests in scope default and takes precedence", "still limited by b0"},
		"p" + rate + " CLIENT acme":                        {"policy x-acme matches the same requests in scope default and no longer", "still limited by b0"},
		"p" + rate + " CLIENT p TIER free":                 {"still limited by x-login (scope paths)"},
		"p" + rate + " CLIENT p TIER free SCOPE paths":     {"policy p overrides x-login,"},
		"p" + rate + " ENDPOINT /p TIER free SCOPE vips":   {"policy x-vip overrides p,"},
		"p" + rate + " TIER free PRIORITY 1 SCOPE blocks":  {"takes precedence over the block x-zed,"},
		"p LIMIT 0 TIER free SCOPE paths":                  {"overridden by x-login,"},
		"p LIMIT 0 TIER free SCOPE vips":                   {"overridden by x-vip,"},
		"y" + rate + " ENDPOINT /b7 TIER gold SCOPE paths": {"policy b7 matches the same requests"},
	})
}

// Warnings about overrides, however many, do not displace one about a policy that never applies.
func TestHiddenPolicyIsAlwaysReported(t *testing.T) {
	set := slices.Concat(numbered(t, 4, "a#"+rate+" ENDPOINT /a#"), numbered(t, 1500, "c#"+rate+" CLIENT c#"))
	hidden := mustRead(t, "z"+rate+" CLIENT c999")
	never := func(text string) bool { return strings.Contains(text, "policy c999 matches the same requests") }
	if got := new(View).Set(set...).Warnings(hidden); !slices.ContainsFunc(got, never) {
		t.Errorf("one policy: got %q", got)
	}
	if got := texts(Conflicts(append(set, hidden))); !slices.ContainsFunc(got, never) || len(got) != maxWarnings+1 {
		t.Errorf("a file: got %d warnings, beginning with %q", len(got), got[0])
	}
}

func TestChangesAreComparedWithTheResultingSet(t *testing.T) {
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
		{"a#" + rate + " CLIENT #", "b#" + rate + " ENDPOINT /# PRIORITY 1", false},
		{"a# LIMIT 0 CLIENT #", "b#" + rate + " ATTR address #.*", false},
		{"a#" + rate + " CLIENT c ENDPOINT /#", "b#" + rate + " CLIENT # TIER gold PRIORITY -1", false},
		{"a# LIMIT 0 ENDPOINT /a#/*", "b#" + rate + " ENDPOINT /b#", true},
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
			got := []bool{s.blockConflicts(c) != nil, s.overrides(c) != nil, s.twinWarnings(c) != nil}
			if want := scanConflicts(v, c); !slices.Equal(got, want) {
				t.Fatalf("%s of %+v: got %v, want %v", c.conditions, r.Policy, got, want)
			}
		}
	})
}

// scanConflicts reports whether c has a conflict with a block, an override, and a twin.
func scanConflicts(v *View, c *combination) []bool {
	var blocks, overrides, twins bool
	for rule := range v.From("") {
		if r := c.rule; rule.Name == r.Name || rule.Scope != r.Scope || rule.Mode != r.Mode || r.Mode == Off || r.Exempt || rule.Exempt {
			continue
		}
		for other := range rule.combinations() {
			first, second := byPrecedence(c, other)
			a, b := first.rule, second.rule
			overlap := a.Mode == Enforce && !a.Block && first.overlaps(second)
			same := slices.CompareFunc(first.conditions, second.conditions, (*condition).compare) == 0
			blocks = blocks || overlap && b.Block
			overrides = overrides || overlap && !b.Block && first.client() != nil && first.endpoint == nil && a.Attrs == nil && second.endpoint != nil
			twins = twins || same && first.needsNoMoreThan(second) && (!b.Block || b.Mode == Shadow)
		}
	}
	return []bool{blocks, overrides, twins}
}
