package policy

import (
	"cmp"
	"slices"
)

// NearMiss is a policy that matches a request in all but one attribute.
type NearMiss struct {
	Rule   *Rule
	Missed string // the condition that the request fails, such as `TIER gold`
}

const (
	maxNear        = 10     // near misses reported per scope
	maxNearScanned = 10_000 // policies examined for near misses, in name order
)

// nearMisses returns, by scope, the policies that match the request in all but one attribute, except
// those that apply loosely. Policies for other endpoints or clients come last, because they are numerous
// and rarely a mistake.
func (v *View) nearMisses(p *lookup, loose []Explanation) map[string][]NearMiss {
	near, unlikely := map[string][]NearMiss{}, [...]map[string][]NearMiss{{}, {}}
	seen := 0
	for r := range v.From("") {
		if seen++; seen > maxNearScanned {
			break
		}
		scope := r.homeScope()
		if clients := r.list(attrClient); clients != nil && len(unlikely[1][scope]) == maxNear && !clients.matches(p) {
			// The scope already has enough near misses for other clients, so skip the comparison. This
			// saves time, because most policies in a large set are for other clients.
			continue
		}
		attr, n := r.misses(p)
		applies := func(e Explanation) bool { return e.Rule == r || e.Shadow == r }
		if n != 1 || r.Mode == Off || r.HasPrice || r.Expired(p.Now) || slices.ContainsFunc(loose, applies) {
			continue
		}
		target := near
		switch attr {
		case attrEndpoint:
			target = unlikely[0]
		case attrClient:
			target = unlikely[1]
		}
		if all := target[scope]; len(all) < maxNear {
			target[scope] = append(all, NearMiss{r, r.conditionText(attr)})
		}
	}
	for _, more := range unlikely {
		for scope, all := range more {
			near[scope] = append(near[scope], all[:min(len(all), maxNear-len(near[scope]))]...)
		}
	}
	return near
}

// misses returns the name of the last attribute in which the request fails the rule, and the
// number of such attributes.
func (r *Rule) misses(p *lookup) (attr string, n int) {
	check := func(name string, matched bool) {
		if !matched && name != attr {
			attr, n = name, n+1
		}
	}
	if r.queryAttrs != nil {
		with := *p
		with.Request = r.withParameters(p.Request)
		p = &with
	}
	for _, list := range r.lists {
		check(list[0].field, list.matches(p))
	}
	for _, name := range r.Per {
		_, has := p.attr(name)
		ofPath := starOf(name) > 0 && r.FromTarget(name) // it is missing only if ENDPOINT has failed
		check(name, has || ofPath || r.derives(p.Request, name))
	}
	return attr, n
}

// Needs returns what a check must have to match the rule, such as "TIER pro" and "the attribute team".
func (r *Rule) Needs() []string {
	needs := r.Conditions()
	for _, name := range r.Per {
		switch builtin := builtinName(name); {
		case builtin == attrClient, isUser(name), r.list(cmp.Or(builtin, name)) != nil:
		case name == PerAPIKey:
			needs = append(needs, "a record's API key")
		case parameterOf(name) != "":
			needs = append(needs, "a URI")
		case !r.FromTarget(name):
			needs = append(needs, "the attribute "+name)
		}
	}
	return slices.Compact(needs)
}

// conditionText returns the rule's condition on an attribute, such as "TIER gold" or "PER region".
func (r *Rule) conditionText(attr string) string {
	if list := r.list(attr); list != nil {
		return list.String()
	}
	return "PER " + attr
}
