package policy

import (
	"strings"
)

// Limits on the number of scopes. Exemptions and prices do not count.
const (
	ScopeLimit = 256 // in a View; all of them may match one request
	MaxScopes  = 16  // in entries of the Raft log that were written below the feature level of more scopes
)

// takesScope reports whether the rule's scope counts towards ScopeLimit.
func (r *Rule) takesScope() bool { return !r.Exempt && !r.HasPrice }

// PeakScopes returns the most scopes that this view or a predecessor has had, even between two changes of one Apply.
func (v *View) PeakScopes() int { return v.census.peakScopes }

// HasStrict reports whether an enforced policy has ONLOSS empty.
func (v *View) HasStrict() bool { return v.census.strict > 0 }

// census counts what the policies of a set name, and how much room they take.
type census struct {
	scopeSizes countTree // how many limits and blocks each scope has
	tiers      countTree // how many rules name each tier, in lower case
	matches    matchBound
	peakScopes int
	listed     int // sum of Rule.listedCombinations
	longRanges int // sum of Rule.longRanges
	strict     int // enforced rules with ONLOSS empty
}

func (c *census) copy() census {
	next := *c
	next.scopeSizes, next.tiers = c.scopeSizes.copy(), c.tiers.copy()
	next.matches = c.matches.copy()
	return next
}

// update counts a rule that was added (sign 1) or removed (sign -1).
func (c *census) update(r *Rule, sign int) {
	c.listed += sign * r.listedCombinations()
	c.longRanges += sign * r.longRanges()
	if r.Strict() && r.Mode == Enforce {
		c.strict += sign
	}
	c.matches.update(r, sign)
	for _, tier := range r.TierValues() {
		c.tiers.add(strings.ToLower(tier), sign)
	}
	if r.takesScope() {
		c.scopeSizes.add(r.Scope, sign)
		c.peakScopes = max(c.peakScopes, countsIn(c.scopeSizes).Len())
	}
}

// scopes returns the sorted scopes of the limits and blocks, with "" for the default scope.
func (c *census) scopes() []string {
	if c.scopeSizes.isEmpty() {
		return nil
	}
	return countsIn(c.scopeSizes).Keys()
}

// checkRoom returns an *Error if the set has no room for r in place of old, which may be nil.
func (c *census) checkRoom(r, old *Rule) error {
	listed, long := c.listed, c.longRanges+r.longRanges()
	if old != nil {
		listed -= old.listedCombinations()
		long -= old.longRanges()
	}
	switch own := r.listedCombinations(); {
	case long > maxAllPacked:
		return invalidf("policy", "%s would bring the lists of over %d ranges to %d; at most %d are allowed together, "+
			"and a blocklist counts twice", quote(r.Name), MaxCombinations, long, maxAllPacked)
	case r.takesScope() && !c.admitsScope(r.Scope, old):
		return invalidf("SCOPE", "must be one of the %d scopes in use, because that is the maximum; got %s",
			ScopeLimit, quote(r.ScopeName()))
	case listed+own > maxListed:
		return invalidf("policy", "%s has %d combinations of values, and the other policies with lists have %d; "+
			"at most %d are allowed together", quote(r.Name), own, listed, maxListed)
	}
	return nil
}

// admitsScope reports whether a rule with the scope stays within ScopeLimit in place of old, which may be nil.
func (c *census) admitsScope(scope string, old *Rule) bool {
	if c.scopeSizes.isEmpty() || countsIn(c.scopeSizes).Len() < ScopeLimit {
		return true
	}
	if _, inUse := countsIn(c.scopeSizes).Get(scope); inUse || old == nil {
		return inUse
	}
	size, _ := countsIn(c.scopeSizes).Get(old.Scope)
	return old.takesScope() && size == 1
}
