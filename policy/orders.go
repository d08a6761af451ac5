package policy

import (
	"cmp"
	"slices"
	"strings"
)

// role groups the policies that conflict with others in the same way.
type role uint8

const (
	roleLimit role = iota
	roleBlock
	roleShadow
	roleOff
	rolePrice  // conflicts only with a price that has the same conditions
	roleExempt // conflicts with nothing, and is not in orders
)

func (r *Rule) role() role {
	switch {
	case r.Exempt:
		return roleExempt
	case r.Mode == Off:
		return roleOff
	case r.HasPrice:
		return rolePrice
	case r.Mode == Shadow:
		return roleShadow
	case r.Blocks():
		return roleBlock
	}
	return roleLimit
}

// client returns the condition on the client, or nil.
func (c *combination) client() *condition {
	if len(c.conditions) > 0 && c.conditions[0].field == attrClient {
		return c.conditions[0]
	}
	return nil
}

// audience says how many clients a combination names.
type audience uint8

const (
	anyClient audience = iota
	oneClient
	rangeOfClients
)

// audienceOf returns the audience of x, which is a condition on the client or nil.
func audienceOf(x *condition) audience {
	switch {
	case x == nil:
		return anyClient
	case x.isWide():
		return rangeOfClients
	}
	return oneClient
}

// orders holds the combinations of all limits, blocks and prices in two orders, so that those that can conflict
// with one are neighbors.
type orders struct {
	byClient combinationTree // by compareConditions, then by sort key
	byRole   combinationTree // by compareRoles, then by sort key
}

// sortedBy returns the order of a tree: by compare, then by sort key.
func sortedBy(compare func(a, b *combination) int) func(a, b *combination) bool {
	return func(a, b *combination) bool {
		if order := compare(a, b); order != 0 {
			return order < 0
		}
		return a.sortKey < b.sortKey || a.sortKey == b.sortKey && a.number < b.number
	}
}

// compareRoles orders by scope, role and audience.
func compareRoles(a, b *combination) int {
	return cmp.Or(strings.Compare(a.rule.Scope, b.rule.Scope), cmp.Compare(a.role, b.role), cmp.Compare(a.audience, b.audience))
}

// compareClients orders by scope and audience, and single clients by name.
func compareClients(a, b *combination) int {
	order := cmp.Or(strings.Compare(a.rule.Scope, b.rule.Scope), cmp.Compare(a.audience, b.audience))
	if order == 0 && a.audience == oneClient {
		return a.client().compare(b.client())
	}
	return order
}

// compareConditions orders like compareClients, and then by role and conditions.
func compareConditions(a, b *combination) int {
	if order := cmp.Or(compareClients(a, b), cmp.Compare(a.role, b.role)); order != 0 {
		return order
	}
	return slices.CompareFunc(a.conditions, b.conditions, (*condition).compare)
}

func (o orders) copy() orders {
	return orders{o.byClient.copy(sortedBy(compareConditions)), o.byRole.copy(sortedBy(compareRoles))}
}

// update adds combinations (sign 1), or removes them (sign -1).
func (o orders) update(combinations []*combination, sign int) {
	for _, c := range paced(combinations) {
		switch {
		case c.role == roleExempt:
		case sign > 0:
			combinationsIn(o.byClient).Set(c)
			combinationsIn(o.byRole).Set(c)
		default:
			combinationsIn(o.byClient).Delete(c)
			combinationsIn(o.byRole).Delete(c)
		}
	}
}

// hasScope reports whether a limit or a block has the scope.
func (o orders) hasScope(scope string) (has bool) {
	combinationsIn(o.byRole).Ascend(pivot(scope, nil), func(c *combination) bool {
		has = c.rule.Scope == scope && !c.rule.HasPrice
		return false
	})
	return has
}

// pivot returns a combination that sorts before the others of a scope and the audience of client,
// which is nil or a condition on the client.
func pivot(scope string, client *condition) *combination {
	c := &combination{rule: &Rule{Policy: Policy{Scope: scope}}, audience: audienceOf(client), number: -1}
	if client != nil {
		c.conditions = []*condition{client}
	}
	return c
}

// search finds the policies that conflict with a rule.
type search struct {
	orders
	compared    int // how many combinations it has examined
	maxCompared int // above this, overlapping finds nothing

	tighter map[*Rule]bool // the general limits that tighterWarnings has named
}

func newSearch(o orders, maxCompared int) *search {
	if o == (orders{}) {
		o = o.copy()
	}
	return &search{orders: o, maxCompared: maxCompared, tighter: map[*Rule]bool{}}
}

func (s *search) exhausted() bool { return s.compared > s.maxCompared }

// scan appends to all a wanted combination of each of the first policies in tree, at most one more than a
// warning names. It begins at from, and ends at the first one that is not inRange.
func (s *search) scan(all []*combination, tree combinationTree, from *combination, inRange, wanted func(*combination) bool) []*combination {
	first := len(all)
	combinationsIn(tree).Ascend(from, func(other *combination) bool {
		if !inRange(other) {
			return false
		}
		s.compared++
		repeated := slices.ContainsFunc(all[first:], func(c *combination) bool { return c.rule == other.rule })
		if !repeated && wanted(other) {
			all = append(all, other)
		}
		return len(all)-first <= maxNamed
	})
	return all
}

// span is a range of precedence: the combinations between two sort keys for which has is true.
type span struct {
	from, to string
	has      func(*combination) bool
}

// lastKey sorts after every sort key, whose first byte is that of a number below 2^31, and after every name.
const lastKey = "\xff"

func everything() span { return span{"", lastKey, func(*combination) bool { return true }} }

// above returns the span that takes precedence over c. Among ranges, that can be any name of its rank.
func (c *combination) above() span {
	in := span{"", c.sortKey, func(other *combination) bool { return other.precedes(c) }}
	if c.ranged {
		in.to = c.rank() + lastKey
	}
	return in
}

func (c *combination) below() span {
	in := span{c.sortKey, lastKey, c.precedes}
	if c.ranged {
		in.from = c.rank()
	}
	return in
}

// overlapping returns other policies of a scope, a span and a role that can match a request that c matches, by
// precedence. It omits some if it has found more than a warning names, or if the search is exhausted.
// If c names one client, the policies of other single clients cost nothing.
func (s *search) overlapping(c *combination, scope string, in span, role role) (all []*combination) {
	wanted := func(other *combination) bool {
		return other.rule.Name != c.rule.Name && in.has(other) && c.overlaps(other)
	}
	from := pivot(scope, nil)
	from.role, from.sortKey = role, in.from
	inRole := func(other *combination) bool {
		return compareRoles(from, other) == 0 && other.sortKey < in.to && !s.exhausted()
	}
	ofClient := func(other *combination) bool { return compareClients(from, other) == 0 && other.role == role }
	all = s.scan(all, s.byRole, from, inRole, wanted)
	if from.audience = oneClient; c.audience == oneClient {
		from.conditions = c.conditions[:1]
		all = s.scan(all, s.byClient, from, ofClient, wanted)
	} else {
		all = s.scan(all, s.byRole, from, inRole, wanted)
	}
	if client := c.client(); client == nil || client.form == rangeForm {
		from.audience = rangeOfClients
		all = s.scan(all, s.byRole, from, inRole, wanted)
	}
	return onePerPolicy(all)
}

// twins returns other policies of c's scope and mode that have the same conditions, and of which
// either they or c never apply as a result. They are sorted by precedence.
func (s *search) twins(c *combination) (all []*combination) {
	wanted := func(other *combination) bool { return other.rule.Name != c.rule.Name && c.isTwin(other) }
	from := &combination{rule: c.rule, conditions: c.conditions, audience: c.audience}
	roles, spans := []role{c.role}, []span{everything()}
	if c.role <= roleBlock {
		roles = []role{roleLimit, roleBlock}
	}
	if c.stacks { // those of its own priority apply together with it
		spans = []span{{to: c.level()}, {from: c.level() + lastKey, to: lastKey}}
	}
	for _, from.role = range roles {
		for _, in := range spans {
			from.sortKey = in.from
			same := func(other *combination) bool { return compareConditions(from, other) == 0 && other.sortKey < in.to }
			all = s.scan(all, s.byClient, from, same, wanted)
		}
	}
	return onePerPolicy(all)
}

// isTwin reports whether c and other have the same conditions, and the one that takes precedence always matches too.
func (c *combination) isTwin(other *combination) bool {
	first, second := byPrecedence(c, other)
	same := slices.CompareFunc(c.conditions, other.conditions, (*condition).compare) == 0
	return same && first.needsNoMoreThan(second)
}

// onePerPolicy sorts combinations by sort key, and keeps the first of each policy.
func onePerPolicy(all []*combination) []*combination {
	slices.SortStableFunc(all, compareSortKeys)
	return firstPerPolicy(all)
}

// firstPerPolicy removes all but the first combination of each policy, in place.
func firstPerPolicy(all []*combination) []*combination {
	seen := map[*Rule]bool{}
	return slices.DeleteFunc(all, func(c *combination) bool {
		repeated := seen[c.rule]
		seen[c.rule] = true
		return repeated
	})
}
