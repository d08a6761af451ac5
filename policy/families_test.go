package policy

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// scanMisses is nearMisses without families.
func scanMisses(v *View, p *lookup) map[string][]NearMiss {
	all := map[string][]NearMiss{}
	for _, place := range []int{-1, 0, 1} {
		for r := range v.From("") {
			attr, n := r.misses(p, "")
			isNext := n == 1 && slices.Index([]string{attrEndpoint, attrClient}, attr) == place
			if scope := r.homeScope(); isNext && r.Mode != Off && len(all[scope]) < maxNear {
				all[scope] = append(all[scope], NearMiss{r, r.conditionText(attr)})
			}
		}
	}
	return all
}

// scanTakeovers returns the names of all policies that would replace the one of applying.
func scanTakeovers(v *View, p *lookup, applying *combination) (names []string) {
	for c := range v.combinationsFor(p.Request) {
		if c.role == roleLimit && c.rule != applying.rule && c.rule.queryAttrs == nil && c.replaces(applying) && c.leftOut(p) != nil {
			names = append(names, c.rule.Name)
		}
	}
	return names
}

func TestFamiliesAgreeWithAScan(t *testing.T) {
	forms := []string{
		"ENDPOINT /r#/*", "ENDPOINT /r#/* TIER pro", "ENDPOINT /r#/* TIER free", "ENDPOINT /r#/* PER team", "CLIENT c#",
		"CLIENT c# ENDPOINT /r3/*", "TIER t#", "TIER t# TIER pro SCOPE other", "ATTR team t# ATTR zone eu", "TIER t# MODE off",
		"ENDPOINT /r#/* PER path.1", "ENDPOINT /r#/* ATTR query.q x",
	}
	requests := [][]string{
		{},
		{"endpoint=/r3/1"},
		{"endpoint=/r11/1", "tier=pro"},
		{"endpoint=/none", "tier=pro", "team=t12"},
		{"client=c12"},
		{"client=c12", "endpoint=/r3/1", "zone=eu"},
		{"tier=t12", "team=t5", "zone=us"},
	}
	for first := range forms {
		for second := range first + 1 {
			texts := []string{"all"}
			for i := range 26 {
				texts = append(texts, fmt.Sprintf("p%02d ", i)+strings.ReplaceAll(forms[[]int{first, second}[i%2]], "#", fmt.Sprint(i/2)))
			}
			v := viewOf(t, texts...)
			for _, words := range requests {
				p := v.matcher.lookup(request(words...))
				if got, want := v.survey().nearMisses(p, nil), scanMisses(v, p); !maps.EqualFunc(got, want, slices.Equal) {
					t.Errorf("%s and %s, for %q: got the near misses %v, want %v", forms[first], forms[second], words, got, want)
				}
				compareTakeovers(t, v, p)
			}
		}
	}
}

func compareTakeovers(t *testing.T, v *View, p *lookup) {
	t.Helper()
	matching := slices.DeleteFunc(v.matcher.limits.matching(p), func(c *combination) bool { return c.rule.Scope != "" })
	found := v.takeovers(p, map[string][]*combination{"": matching})
	for _, applying := range appendApplying(nil, best(matching, Enforce)) {
		got, possible := found[applying.rule], scanTakeovers(v, p, applying)
		isWrong := func(m NearMiss) bool { return !slices.Contains(possible, m.Rule.Name) }
		if (len(got) == 0) != (len(possible) == 0) || slices.ContainsFunc(got, isWrong) {
			t.Errorf("%+v: got the takeovers %v of %s, want some of %q", p.Request, got, applying.rule.Name, possible)
		}
	}
}
