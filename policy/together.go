package policy

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
)

// This file tells the author of policies which of them apply together, and warns of those that should not.

// maxDescribed is the most policies that Together describes, and the most combinations that it tries of each.
const maxDescribed = 20

// Together says in a sentence for each enforced limit which others it replaces, and with which it applies together.
// For a block, it says to which limits the block gives way.
func Together(set []*Rule) (sentences []string) {
	set = slices.DeleteFunc(slices.Clone(set), func(r *Rule) bool { return r.role() > roleBlock })
	s := newSearch(orders{}, baseCompared)
	var scopes []string
	for _, r := range set {
		s.update(slices.Collect(r.combinations()), 1)
		if !slices.Contains(scopes, r.Scope) {
			scopes = append(scopes, r.Scope)
		}
	}
	for i, r := range set {
		if i == maxDescribed || s.exhausted() {
			return append(sentences, fmt.Sprintf("For the policies from %s on, ask rlserver explain.", r.Name))
		}
		if sentence := s.describe(r, scopes); sentence != "" {
			sentences = append(sentences, sentence)
		}
	}
	return sentences
}

func (s *search) describe(r *Rule, scopes []string) string {
	limitsThat := func(related func(c, other *combination) bool) string {
		var found []*combination
		for c := range r.combinations() {
			if c.number == maxDescribed {
				break
			}
			in := everything()
			in.has = func(other *combination) bool { return c.overlaps(other) && related(c, other) }
			for _, scope := range scopes {
				found = append(found, s.overlapping(c, scope, in, roleLimit)...)
			}
		}
		return namesOf(onePerPolicy(found))
	}
	if r.Block {
		lifting := limitsThat(func(c, other *combination) bool { return other.displaces(c) })
		return fmt.Sprintf("The block %s gives way to %s.", r.Name, cmp.Or(lifting, "no limit"))
	}
	switch replaced, beside := limitsThat((*combination).displaces), limitsThat(s.applyTogether); {
	case replaced != "" && beside != "":
		return fmt.Sprintf("%s replaces %s, and applies together with %s.", r.Name, replaced, beside)
	case replaced != "":
		return fmt.Sprintf("%s replaces %s.", r.Name, replaced)
	case beside != "":
		return fmt.Sprintf("%s applies together with %s.", r.Name, beside)
	}
	return ""
}

// displaces is like replaces, but knows that a condition on the query only adds a policy to those without it.
func (c *combination) displaces(other *combination) bool {
	onlyAdds := slices.ContainsFunc(c.rule.queryAttrs, func(attr string) bool { return other.on(attr) == nil })
	return !onlyAdds && c.replaces(other)
}

// applyTogether reports whether both limits apply to some request. Their conditions must overlap.
func (s *search) applyTogether(c, other *combination) bool {
	return !c.displaces(other) && !other.displaces(c) && !s.alwaysLoses(c, other) && !s.alwaysLoses(other, c)
}

// alwaysLoses reports whether a third limit replaces c in all requests that other matches too.
func (s *search) alwaysLoses(c, other *combination) bool {
	both := &combination{rule: c.rule, conditions: c.conditions, audience: c.audience}
	if c.client() == nil { // the search then skips the policies of other clients
		both.conditions, both.audience = other.conditions, other.audience
	}
	isNew := func(y *condition) bool {
		covered := func(x *condition) bool { return x.within(y) && x.overlaps(y) }
		return !covered(c.on(y.field)) && !covered(other.on(y.field))
	}
	winners := c.above()
	winners.has = func(w *combination) bool {
		return w.displaces(c) && !slices.ContainsFunc(w.conditions, isNew) && w.needsNoMoreThan(c)
	}
	return len(s.overlapping(both, c.rule.Scope, winners, roleLimit)) > 0
}

// isGeneral reports whether c names no client, tier or endpoint.
func (c *combination) isGeneral() bool { return c.endpoint == nil && !c.isForCustomers() }

func (c *combination) isForCustomers() bool { return c.client() != nil || c.on(attrTier) != nil }

// isTighter reports whether r passes fewer of the same units than other in the long run.
func (r *Rule) isTighter(other *Rule) bool {
	concurrent := r.Algorithm == limit.Concurrency
	switch {
	case r.Cost != other.Cost || concurrent != (other.Algorithm == limit.Concurrency):
		return false
	case concurrent:
		return r.allowsLess(other)
	}
	return float64(r.PerWindow())*float64(other.Window) < float64(other.PerWindow())*float64(r.Window)
}

// tighterWarnings warns if a general limit applies beside a tier's or a client's and is tighter, and c is one of
// the two. Its author may have meant it only for everybody else. Each general limit gets one warning.
func (s *search) tighterWarnings(c *combination) []Warning {
	if c.role != roleLimit || !c.stacks {
		return nil
	}
	pair := func(other *combination) (general, special *combination) {
		if c.isGeneral() {
			return c, other
		}
		return other, c
	}
	in := span{from: c.level(), to: c.level() + generalRank}
	switch {
	case c.isForCustomers():
		in = span{from: in.to, to: c.level() + lastKey}
	case !c.isGeneral() || s.tighter[c.rule]:
		return nil
	}
	in.has = func(other *combination) bool {
		general, special := pair(other)
		ambiguous := general.level() == special.level() && special.isForCustomers() && general.rule.queryAttrs == nil
		return ambiguous && !s.tighter[general.rule] && general.rule.isTighter(special.rule) &&
			general.overlaps(special) && s.applyTogether(general, special)
	}
	var all []Warning
	anyone := &combination{rule: c.rule} // with c, the search would try all policies of its client
	for _, other := range s.overlapping(anyone, "", in, roleLimit) {
		general, special := pair(other)
		if g := general.rule; !s.tighter[g] {
			s.tighter[g] = true
			all = append(all, c.rule.warning("", fmt.Sprintf(
				"the general limit %[1]s applies together with %[2]s, and is tighter; if both shall apply, add %[3]s; "+
					"if %[1]s is only for requests that no other policy matches, add `priority: %[4]d` to it",
				g.Name, special.rule.Name, s.ownScope(g), g.Priority-1)))
		}
	}
	return all
}

var notInScopeName = regexp.MustCompile(`[^\pL\pN_-]+`)

// ownScope returns the advice that makes r apply beside all other policies, such as "`scope: login` to login".
func (s *search) ownScope(r *Rule) string {
	const longest = MaxScope - len("-limit")
	name := notInScopeName.ReplaceAllString(r.Name, "-")
	name = strings.ToValidUTF8(name[:min(len(name), longest)], "")
	if name == DefaultScope || s.hasScope(name) || isOneOf(name, "-", "null") {
		name += "-limit"
	}
	return fmt.Sprintf("`scope: %s` to %s", name, r.Name)
}

// comparedPerScope is what the search of one scope counts as, so that many scopes also exhaust search.maxCompared.
const comparedPerScope = 50

// mayClash reports whether r is an enforced limit whose algorithm does not work beside a leaky bucket.
func (r *Rule) mayClash() bool {
	return r.Mode == Enforce && !r.Blocks() && (r.Algorithm == limit.LeakyBucket || r.Algorithm == limit.Concurrency)
}

func (r *Rule) clashesWith(other *Rule) bool {
	return other.mayClash() && (r.Algorithm == limit.LeakyBucket || other.Algorithm == limit.LeakyBucket)
}

// stackWarnings warns if the algorithm of c does not work in one request with that of a policy of one of the scopes.
func (s *search) stackWarnings(c *combination, scopes []string) []Warning {
	r := c.rule
	if !r.mayClash() {
		return nil
	}
	clashing := everything()
	clashing.has = func(other *combination) bool {
		return r.clashesWith(other.rule) && c.overlaps(other) && s.applyTogether(c, other)
	}
	for _, scope := range scopes {
		s.compared += comparedPerScope
		if others := s.overlapping(c, scope, clashing, roleLimit); len(others) > 0 {
			return []Warning{r.clashWarning(others[0].rule)}
		}
	}
	return nil
}

func (r *Rule) clashWarning(other *Rule) Warning {
	result := "such a request waits only for the later of its two turns, so requests can start closer together " +
		"than one of the limits allows: use token-bucket for one of them"
	if r.Algorithm != other.Algorithm {
		result = "every such request is an error, because concurrency needs an ID and leaky-bucket takes none: " +
			"use token-bucket in place of leaky-bucket"
	}
	return r.warning("ALGO", fmt.Sprintf("it has ALGO %s, and can match the same request as the %s policy %s (scope %s); %s",
		r.Algorithm, other.Algorithm, other.Name, other.ScopeName(), result))
}

// changedStackWarnings returns the stackWarnings about the new policies of changes, which o must already have.
func (o orders) changedStackWarnings(changes []Change, maxCompared int) (all []Warning) {
	s := newSearch(o, maxCompared)
	var scopes []string
	find := func(c *combination) []Warning { return s.stackWarnings(c, scopes) }
	for _, change := range changes {
		if len(all) == maxWarnings || s.exhausted() {
			break
		}
		if change.New == nil || !change.New.mayClash() {
			continue
		}
		if scopes == nil {
			scopes = o.scopesThatMayClash()
		}
		all = append(all, firstFound(slices.Collect(change.New.combinations()), find)...)
	}
	return all
}

func (o orders) scopesThatMayClash() (scopes []string) {
	var slice yield.Slice
	for c := range combinationsIn(o.byRole).Scan {
		slice.Check()
		if c.rule.mayClash() {
			scopes = append(scopes, c.rule.Scope)
		}
	}
	return slices.Compact(scopes)
}
