package policy

import (
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
)

// This file warns about algorithms that do not work together in one request.

// comparedPerScope is what the search of one scope counts as, so that many scopes also exhaust search.maxCompared.
const comparedPerScope = 50

// mayClash reports whether r is an enforced limit whose algorithm does not work beside a leaky bucket.
func (r *Rule) mayClash() bool {
	return r.Mode == Enforce && !r.Blocks() && (r.Algorithm == limit.LeakyBucket || r.Algorithm == limit.Concurrency)
}

func (r *Rule) clashesWith(other *Rule) bool {
	return other.mayClash() && (r.Algorithm == limit.LeakyBucket || other.Algorithm == limit.LeakyBucket)
}

// stackWarnings warns if c clashes with a policy of one of the scopes.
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
