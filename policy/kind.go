package policy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/limit"
)

// In a named scope, one of the matching policies applies. In the default scope, each applies unless another one
// replaces it. This file has that rule.

// stacks reports whether r is a limit or a block of the default scope, and so may apply beside others of its scope.
func (r *Rule) stacks() bool { return r.Scope == "" && r.takesScope() }

// kindOfLimit returns a text that is the same for limits of one kind. They count the same units in the same
// buckets, and are all rates, all quotas or all concurrency limits. An endpoint's quota is of a kind of its own,
// so that its requests are billed under the general quota too.
func (r *Rule) kindOfLimit() string {
	var per []string
	for _, name := range r.perNames() {
		if isIP(name) { // but a user may be one of a client's many, so user is not of one kind with client
			name = address.Attr
		}
		per = append(per, cmp.Or(builtinName(name), name))
	}
	slices.Sort(per)
	class := "rate"
	switch {
	case r.Algorithm == limit.Concurrency:
		class = "concurrency"
	case IsQuota(r.Spec) && r.hasEndpoint():
		class = "endpoint's quota"
	case IsQuota(r.Spec):
		class = "quota"
	}
	return fmt.Sprint(class, per, r.Cost)
}

func (r *Rule) hasEndpoint() bool { return r.Endpoint != "" || r.Endpoints != nil }

// competesWith reports whether r and other are alternatives: limits of one kind, or policies of one named scope.
func (r *Rule) competesWith(other *Rule) bool {
	return r.Scope == other.Scope && (!r.stacks() || r.kind == other.kind)
}

// MayReplace reports whether r can take the place of other, if both match a request and r is specific enough.
func (r *Rule) MayReplace(other *Rule) bool {
	switch {
	case r.Scope != other.Scope || r.Priority < other.Priority:
		return false
	case r.Priority > other.Priority || !r.stacks():
		return true
	case r.Block || other.Block:
		return !r.Block
	case other.hasEndpoint() && !r.hasEndpoint():
		return false
	}
	return r.competesWith(other)
}

// replaces reports whether c takes the place of other in a request that matches both.
func (c *combination) replaces(other *combination) bool {
	r, o := c.rule, other.rule
	switch {
	case !r.MayReplace(o):
		return false
	case r.Priority > o.Priority || !c.stacks:
		return c.precedes(other)
	case o.Block && !c.namesAllOf(other):
		return false
	}
	return c.rank() < other.rank() || c.narrows(other)
}

// narrows reports whether c has the rank of other and a smaller range. Where other has a range, c must have one
// that is no wider, or three policies could replace each other in a circle.
func (c *combination) narrows(other *combination) (smaller bool) {
	if !c.ranged || c.rank() != other.rank() {
		return false
	}
	for _, y := range other.conditions {
		if y.form != rangeForm {
			continue
		}
		x := c.on(y.field)
		if !x.within(y) {
			return false
		}
		smaller = smaller || x.narrows(y)
	}
	return smaller
}

// namesAllOf reports whether c repeats or narrows each condition of other.
func (c *combination) namesAllOf(other *combination) bool {
	return !slices.ContainsFunc(other.conditions, func(y *condition) bool { return !c.on(y.field).within(y) })
}

// within reports whether y matches all that x matches, given that some value matches both. x may be nil.
func (x *condition) within(y *condition) bool {
	switch {
	case x == nil:
		return false
	case y.form == rangeForm:
		return x.form == rangeForm && x.network.Bits() >= y.network.Bits()
	case y.form == globForm:
		return globMatches(y.text, []byte(x.text))
	case y.endpoint != nil:
		return x.endpoint.within(y.endpoint)
	}
	return x.key() == y.key()
}

// within reports whether o matches every endpoint that p matches. A pattern matches its own text.
func (p *pattern) within(o *pattern) bool {
	if slices.Contains(p.segments, anySegments) && !slices.Contains(o.segments, anySegments) {
		return false
	}
	return o.matches([]byte(p.method), []byte(p.path), false)
}

// sole returns the only match, or the one of two that replaces the other, or else nil. It saves the usual check, with
// a tier's limit and a general one, the work of appendPicks.
func sole(matches []*combination) *combination {
	switch {
	case len(matches) == 1:
		return matches[0]
	case len(matches) != 2:
		return nil
	case matches[1].replaces(matches[0]):
		return matches[1]
	case matches[0].replaces(matches[1]):
		return matches[0]
	}
	return nil
}

// appendApplying appends one combination of each policy that applies, the most specific first. matches have one
// scope, mode and level. It may overwrite them.
func appendApplying(dst, matches []*combination) []*combination {
	if len(matches) == 0 {
		return dst
	}
	if !matches[0].stacks {
		return append(dst, winner(matches))
	}
	slices.SortFunc(matches, compareSortKeys)
	for _, c := range matches {
		repeated := c.rule.countCombinations() > 1 || c.rule.hasFolded()
		if repeated && slices.ContainsFunc(dst, func(earlier *combination) bool { return earlier.rule == c.rule }) {
			continue
		}
		if c.replacer(matches) == nil {
			dst = append(dst, c)
		}
	}
	return dst
}

// replacer returns the first of matches that replaces c, or nil. They must be sorted by rank.
func (c *combination) replacer(matches []*combination) *combination {
	for _, other := range matches {
		if !c.ranged && other.rank() >= c.rank() {
			break // thousands of equal policies cost no more than they must
		}
		if other.replaces(c) {
			return other
		}
	}
	return nil
}

// appendPicks appends the picks of one scope for req, given the matches of the highest level in each mode.
func appendPicks(picks []Pick, req *Request, enforced, shadows []*combination) []Pick {
	var buf [2][usualMatches]*combination
	enforced, shadows = appendApplying(buf[0][:0], enforced), appendApplying(buf[1][:0], shadows)
	first, shared := len(picks), false
	for i := range max(len(enforced), len(shadows)) {
		pick := Pick{Rule: ruleAt(enforced, i), Shadow: ruleAt(shadows, i)}
		pick.Scope = cmp.Or(pick.Rule, pick.Shadow).ScopeName()
		picks = append(picks, pick)
		shared = shared || pick.Rule != nil && pick.Rule.Policy.Bucket != ""
	}
	if !shared {
		return picks
	}
	chargeOnce(req, nil, picks[first:])
	return withoutEmpty(picks, first)
}

// ruleAt returns the rule of all[i], or nil if all is too short.
func ruleAt(all []*combination, i int) *Rule {
	if i >= len(all) {
		return nil
	}
	return all[i].rule
}
