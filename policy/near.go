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

// maxNear is the most near misses that are reported for a scope.
const maxNear = 10

// nearMisses returns, by scope, the policies that match the request in all but one attribute, except
// those that apply loosely. Policies for other endpoints or clients come last, because they are numerous
// and rarely a mistake.
func (s *survey) nearMisses(p *lookup, loose []Explanation) map[string][]NearMiss {
	var all []miss
	for _, f := range s.families {
		all = f.appendMisses(all, p, loose)
	}
	order := []string{attrEndpoint, attrClient}
	slices.SortFunc(all, func(a, b miss) int {
		return cmp.Or(cmp.Compare(slices.Index(order, a.attr), slices.Index(order, b.attr)), cmp.Compare(a.rule.Name, b.rule.Name))
	})
	near := map[string][]NearMiss{}
	for _, m := range all {
		if scope := m.rule.homeScope(); len(near[scope]) < maxNear {
			missed := "PER " + m.attr
			if list := m.rule.list(m.attr); list != nil {
				missed = list.String()
			}
			near[scope] = append(near[scope], NearMiss{m.rule, missed})
		}
	}
	return near
}

// miss is a policy, and the only attribute in which a request fails it.
type miss struct {
	rule *Rule
	attr string
}

// appendMisses appends the family's first ten near misses, which all have the same attribute.
func (f *family) appendMisses(all []miss, p *lookup, loose []Explanation) []miss {
	_, common := f.rules[0].misses(p, f.field)
	enough := len(all) + maxNear
	for i := 0; common <= 1 && i < len(f.rules) && len(all) < enough; i++ {
		if common == 1 && f.field != "" && !f.lists[i].matches(p) {
			continue
		}
		r := f.rules[i]
		applies := func(e Explanation) bool { return e.Rule == r || e.Shadow == r }
		if attr, n := r.misses(p, ""); n == 1 && !r.Expired(p.Now) && !slices.ContainsFunc(loose, applies) {
			all = append(all, miss{r, attr})
		}
	}
	return all
}

// misses returns the name of the last attribute in which the request fails the rule, and the
// number of such attributes. It leaves out the attribute ignored.
func (r *Rule) misses(p *lookup, ignored string) (attr string, n int) {
	check := func(name string, matched bool) {
		if !matched && name != attr && name != ignored {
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
