package policy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// maxCandidates is the maximum number of matching policies that an Explanation lists.
const maxCandidates = 100

// Candidate is a policy that matches a request.
type Candidate struct {
	Rule *Rule
	Lost string // the reason why this policy does not decide; empty for the winning policy

	// Matched names the values of the policy's lists and ranges that match, such as "TIER pro". It is
	// empty if the policy has neither.
	Matched string
}

// Explanation describes why a policy applies to a request, or why none of a scope does. Its Exempt is the
// exemption that lifts the policy, or one that matches while no policy of the scope does.
type Explanation struct {
	Pick
	Why        string      // human-readable reason for the choice
	Candidates []Candidate // the policy and those that it replaces, most specific first; at most 100, and the exemption
	Near       []NearMiss  // at most 10 policies that almost match; may be incomplete for large sets
	Takeovers  []NearMiss  // at most 10 limits that would apply in place of Rule, if the request had what they miss
	Typos      []Warning   // likely typos that keep policies from matching, for at most 10 policies
}

// Explain returns the policies that apply to req, each with a human-readable reason. Unlike
// Resolve, it also lists disabled policies and policies that almost match, and includes scopes in
// which policies only almost match or have likely typos. The picks that a loose path or the query adds come last.
func (v *View) Explain(req *Request) (all []Explanation) {
	p := v.matcher.lookup(req)
	matching, loose := map[string][]*combination{}, append(v.matcher.explainLoosely(p), v.matcher.explainQuery(p)...)
	for _, c := range v.matcher.limits.matching(p) {
		matching[c.rule.Scope] = append(matching[c.rule.Scope], c)
	}
	exemptions := v.matcher.appendExemptions(p, nil)
	near, typos := v.survey().nearMisses(p, loose), v.survey().typosFor(p)
	scopes := slices.Concat(v.census.scopes(), slices.Collect(maps.Keys(near)), slices.Collect(maps.Keys(typos)))
	for _, pick := range exemptions {
		scopes = append(scopes, pick.Exempt.homeScope())
	}
	slices.Sort(scopes)
	takeovers := v.takeovers(p, matching)
	for _, scope := range slices.Compact(scopes) {
		first := len(all)
		all = append(all, explain(req, matching[scope])...)
		all[first].Scope, all[first].Near, all[first].Typos = scopeName(scope), near[scope], typos[scope]
	}
	for i := range all {
		if liftedBy(exemptions, all[i].Rule) == nil {
			all[i].Takeovers = takeovers[all[i].Rule]
		}
	}
	all = append(all, loose...)
	exempting := v.matcher.exemptions.matching(p)
	for i := range all {
		all[i].exempt(exemptions, exempting)
	}
	all = append(all, v.explainAliases(req)...)
	nameOthers(all)
	return slices.DeleteFunc(all, func(e Explanation) bool {
		return e.Rule == nil && e.Shadow == nil && e.Exempt == nil && len(e.Near) == 0 && len(e.Typos) == 0
	})
}

// onlyMatch is the reason for a policy that replaces none.
const onlyMatch = "it is the only policy in enforce mode that matches"

// nameOthers adds to each reason the other policies that apply.
func nameOthers(all []Explanation) {
	var names []string
	for i := 0; i < len(all) && len(names) <= maxNamed+1; i++ {
		if all[i].Rule != nil {
			names = append(names, all[i].Rule.Name)
		}
	}
	for i := range all {
		e := &all[i]
		if e.Rule == nil || len(names) == 1 {
			continue
		}
		others := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == e.Rule.Name })
		e.Why = strings.TrimPrefix(e.Why+"; it applies together with "+joinNames(others), onlyMatch+"; ")
	}
}

// best returns those combinations of a mode that have the best level. They must be sorted by rank.
func best(matching []*combination, mode Mode) (all []*combination) {
	for _, c := range matching {
		if c.rule.Mode == mode && (all == nil || c.level() == all[0].level()) {
			all = append(all, c)
		}
	}
	return all
}

// explain builds at least one Explanation for a scope from a result of index.matching, which it overwrites.
func explain(req *Request, matching []*combination) (all []Explanation) {
	enforced := best(matching, Enforce)
	applying := appendApplying(nil, slices.Clone(enforced))
	places := map[*Rule]int{} // in all; a policy that is not there is listed in the first
	for i, pick := range appendPicks(nil, req, slices.Clone(enforced), best(matching, Shadow)) {
		places[pick.Rule], places[pick.Shadow] = i, i
		all = append(all, Explanation{Pick: pick, Why: onlyMatch})
		if pick.Rule == nil {
			all[i].Why = "only policies in shadow mode match"
		}
	}
	if all == nil {
		all = []Explanation{{Why: "no policy matches"}}
	}
	for _, c := range firstPerPolicy(matching) {
		e, lost := &all[places[c.rule]], ""
		own := slices.IndexFunc(applying, func(other *combination) bool { return other.rule == c.rule })
		switch {
		case c.rule == e.Rule:
			c = applying[own]
		case c.rule.Mode != Enforce:
			lost = "MODE " + modes()[c.rule.Mode]
		case own >= 0:
			sharer := slices.IndexFunc(all, func(e Explanation) bool { return e.Rule != nil && e.Rule.keyPrefix == c.rule.keyPrefix })
			e, lost = &all[sharer], "it shares its bucket, and its limit is no lower"
		default:
			by := cmp.Or(c.replacer(applying), c.replacer(enforced), applying[0])
			e, lost = &all[places[by.rule]], precedenceReason(by, c)
			if e.Why == onlyMatch {
				e.Why = fmt.Sprintf("before %s: %s", c.rule.Name, lost)
			}
		}
		if len(e.Candidates) < maxCandidates {
			e.Candidates = append(e.Candidates, Candidate{Rule: c.rule, Lost: lost, Matched: c.chosen()})
		}
	}
	return all
}

// explainLoosely returns an Explanation for each Loose pick of the request, before exemptions.
func (m *matcher) explainLoosely(p *lookup) (all []Explanation) {
	if !p.LoosePath {
		return nil
	}
	for _, pick := range m.resolveLoosely(*p, m.limits.resolve(p, nil), 0) {
		if !pick.Loose {
			continue
		}
		all = append(all, explainAdded(pick, m.matchingLoosely(p.Request),
			"it matches the path loosely, and applies beside any policy that matches it exactly"))
	}
	return all
}

// explainAdded builds the Explanation of a pick that another form of the request adds. It overwrites matching.
func explainAdded(pick Pick, matching []*combination, why string) Explanation {
	e := Explanation{Pick: pick, Why: why}
	for _, c := range firstPerPolicy(matching) {
		switch c.rule {
		case pick.Rule:
			e.Candidates = append(e.Candidates, Candidate{Rule: c.rule, Matched: c.chosen()})
		case pick.Shadow:
			e.Candidates = append(e.Candidates, Candidate{Rule: c.rule, Lost: "MODE shadow", Matched: c.chosen()})
		}
	}
	return e
}

// exempt applies to e a result of appendExemptions. matching has the combinations of those exemptions.
func (e *Explanation) exempt(exemptions []Pick, matching []*combination) {
	if by := liftedBy(exemptions, e.Shadow); by != nil {
		e.Shadow, e.Exempt = nil, by
	}
	by := liftedBy(exemptions, e.Rule)
	switch {
	case by != nil:
		e.Why = fmt.Sprintf("the exemption %s lifts %s", by.Name, e.Rule.Name)
		if i := slices.IndexFunc(e.Candidates, func(c Candidate) bool { return c.Rule == e.Rule }); i >= 0 {
			e.Candidates[i].Lost = "lifted by the exemption " + by.Name
		}
		e.Rule, e.Exempt = nil, by
	case e.Rule != nil && len(exemptions) > 0 && exemptions[0].Scope == "":
		e.Why += fmt.Sprintf("; the exemption %s has no SCOPE, and so lifts no block", exemptions[0].Exempt.Name)
	case e.Rule == nil && e.Exempt == nil:
		if i := slices.IndexFunc(exemptions, func(p Pick) bool { return p.Exempt.ScopeName() == e.Scope }); i >= 0 {
			e.Exempt = exemptions[i].Exempt
			e.Why += fmt.Sprintf(", so the exemption %s lifts nothing here", e.Exempt.Name)
		}
	}
	if i := slices.IndexFunc(matching, func(c *combination) bool { return c.rule == e.Exempt }); i >= 0 {
		e.Candidates = slices.Insert(e.Candidates, 0, Candidate{Rule: e.Exempt, Matched: matching[i].chosen()})
	}
}

// precedenceReason describes why first takes precedence over second.
func precedenceReason(first, second *combination) string {
	name := first.rule.Name
	exact, globs := first.countAttrs()
	otherExact, otherGlobs := second.countAttrs()
	switch {
	case first.rule.Priority != second.rule.Priority:
		return fmt.Sprintf("PRIORITY %d is above %d", first.rule.Priority, second.rule.Priority)
	case (first.client() != nil) != (second.client() != nil):
		return name + " names the CLIENT"
	case first.endpoint.ranks() != second.endpoint.ranks():
		return endpointPrecedenceReason(first, second)
	case (first.on(attrTier) != nil) != (second.on(attrTier) != nil):
		return name + " names the TIER"
	case exact != otherExact:
		return fmt.Sprintf("%s names more ATTRs exactly, %d and %d", name, exact, otherExact)
	case globs != otherGlobs:
		return fmt.Sprintf("%s names more ATTRs by pattern, %d and %d", name, globs, otherGlobs)
	}
	for _, x := range first.conditions {
		if y := second.on(x.field); x.narrows(y) {
			return fmt.Sprintf("%s of %s has a longer prefix than %s", x, name, y.text)
		}
	}
	if second.rule.Name < name {
		return "another policy has a longer prefix than " + second.rule.Name
	}
	return fmt.Sprintf("equally specific, and its name %s comes first", name)
}

func endpointPrecedenceReason(first, second *combination) string {
	name, a, b := first.rule.Name, first.endpoint, second.endpoint
	switch {
	case b == nil:
		return name + " names the ENDPOINT"
	case a.exact() != b.exact():
		return fmt.Sprintf("the ENDPOINT of %s is exact, that of %s a pattern", name, second.rule.Name)
	case a.method != "" && b.method == "" && a.path == b.path:
		return fmt.Sprintf("the ENDPOINT of %s names the method", name)
	}
	return fmt.Sprintf("the ENDPOINT of %s, %s, is more specific than %s", name, first.on(attrEndpoint).text, second.on(attrEndpoint).text)
}
