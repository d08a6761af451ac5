package policy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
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
			near[scope] = append(near[scope], NearMiss{m.rule, m.rule.conditionText(m.attr)})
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

// conditionText returns the rule's condition on an attribute, such as "TIER gold" or "PER region".
func (r *Rule) conditionText(attr string) string {
	if list := r.list(attr); list != nil {
		return list.String()
	}
	return "PER " + attr
}

// maxSurveyed is the most policies, and the most combinations, that Explain searches for those that almost match.
const maxSurveyed = 10_000

// survey sorts the policies of a view, so that Explain can pass over most of them at once. A large set has
// few families: one policy for each route, for each plan, or for each customer.
type survey struct {
	families  []*family // of the first policies by name, except prices and those that are off
	withTypos []*Rule   // of the same policies, with the prices

	// rivals has the combinations of the limits without CLIENT. Those in one list need the same attributes
	// and have the same scope, and the most specific comes first.
	rivals [][]*combination
}

// family holds policies of one scope whose conditions differ only in the values of field.
type family struct {
	field string          // "" if the family has only one policy
	rules []*Rule         // by name
	lists []conditionList // of each rule, for field
}

// survey returns the view's survey, which the first call makes.
func (v *View) survey() *survey {
	if s := v.surveyed.Load(); s != nil {
		return s
	}
	s := &survey{rivals: v.rivalsByNeeds()}
	families, seen := map[string]*family{}, 0
	for r := range v.From("") {
		if seen++; seen > maxSurveyed {
			break
		}
		if r.typos != nil && r.Mode != Off {
			s.withTypos = append(s.withTypos, r)
		}
		if r.Mode == Off || r.HasPrice {
			continue
		}
		field, key := r.family()
		if families[key] == nil {
			families[key] = &family{field: field}
			s.families = append(s.families, families[key])
		}
		f := families[key]
		f.rules, f.lists = append(f.rules, r), append(f.lists, r.list(field))
	}
	v.surveyed.Store(s)
	return s
}

// family returns the field in which r may differ from its relatives, and a text that only they have.
func (r *Rule) family() (field, key string) {
	if len(r.lists) == 0 || r.queryAttrs != nil || r.perTarget != nil { // the last two depend on the other conditions
		return "", r.Name
	}
	field = r.lists[len(r.lists)-1][0].field
	for _, usual := range []string{attrEndpoint, attrClient} {
		if r.list(usual) != nil {
			field = usual
		}
	}
	parts := slices.Concat([]string{"", r.homeScope(), field}, r.Per)
	for _, list := range r.lists {
		switch {
		case list[0].field == field:
		case len(list) > maxNamed || list[0].ranges != nil: // a long list would make the key as long
			return field, r.Name
		default:
			for _, x := range list {
				parts = append(parts, fmt.Sprint(x.form, len(x.text)), x.field, x.text)
			}
		}
	}
	return field, strings.Join(parts, "\x00")
}

func (v *View) rivalsByNeeds() [][]*combination {
	lists, seen := map[string][]*combination{}, 0
	for c := range v.combinationsOf(nil) {
		if seen++; seen > maxSurveyed {
			break
		}
		needs := slices.Concat([]string{c.rule.Scope}, c.rule.Per, []string{""})
		for _, x := range c.conditions {
			needs = append(needs, x.field)
		}
		key := strings.Join(needs, "\x00")
		lists[key] = append(lists[key], c)
	}
	for _, list := range lists {
		slices.SortStableFunc(list, compareSortKeys)
	}
	return slices.Collect(maps.Values(lists))
}
