package policy

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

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
