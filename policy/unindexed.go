package policy

import (
	"fmt"
	"slices"
)

// maxUnindexed is how many patterns a lookup may have to compare one by one without a warning.
const maxUnindexed = 1000

// crowds counts the patterns and ranges that share a place in the index, while policies are changed.
type crowds struct {
	matcher  *matcher
	replaced func(name string) bool // whether the view's policy of that name is changed or deleted
	counts   map[crowd]int
}

type crowd struct {
	place
	mode   Mode
	exempt bool
}

func newCrowds(v *View, replaced func(name string) bool) *crowds {
	if v.Len() == 0 {
		v = v.copy() // the zero View has no seed
	}
	return &crowds{matcher: &v.matcher, replaced: replaced, counts: map[crowd]int{}}
}

// add counts c, and returns a warning if that makes its crowd too large. It warns once for each crowd.
func (all *crowds) add(c *combination) []Warning {
	r := c.rule
	i := slices.IndexFunc(c.conditions, func(x *condition) bool {
		return x.form == globForm || x.form == rangeForm || x.endpoint != nil && !x.endpoint.exact()
	})
	if i < 0 || r.Mode == Off {
		return nil
	}
	key := crowd{c.place(all.matcher.seed, c.endpoint), r.Mode, r.Exempt}
	n, counted := all.counts[key]
	if !counted {
		for _, other := range all.matcher.indexOf(r).at(&key.place)[r.Mode] {
			if !all.replaced(other.rule.Name) {
				n++
			}
		}
		n = min(n, maxUnindexed)
	}
	if all.counts[key] = n + 1; n != maxUnindexed {
		return nil
	}
	return []Warning{r.warning("", fmt.Sprintf(
		"the index cannot tell %s from %d or more other patterns, so requests are compared with each of them, which is slow: "+
			"patterns are indexed by the text before their first wildcard", c.conditions[i], maxUnindexed))}
}
