package policy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/limit"
)

// maxConflicts limits a policy's warnings about twins.
const maxConflicts = 3

// maxWarnings limits the warnings of one sort about one document.
const maxWarnings = 1000

// Many changed policies may each have to be compared with many that they do not overlap. That search
// ends after baseCompared comparisons plus comparedPerChange for each changed combination.
const (
	baseCompared      = 10_000_000
	comparedPerChange = 100
	comparedAgain     = 20_000 // for a policy that is already stored
)

// minSlidingLimit is the lowest LIMIT that ALGO sliding-window accepts without a warning. Under
// steady load the algorithm allows about one unit per window too few, which is over 10% of a lower
// limit.
const minSlidingLimit = 10

// Warning describes a valid policy that probably does not do what its author meant.
type Warning struct {
	Policy string // the policy's name
	Line   int    // the field's line; 0 if it is unknown
	Text   string
	// Hint says that the policy is right in some setups, for example if the application sends an attribute. A
	// strict check accepts it.
	Hint bool

	word  string // the option that the warning is about, such as ALGO; empty for the whole policy
	value string // the item that it is about, if the option may be a list
}

// String returns the warning with its policy and line.
func (w Warning) String() string {
	if w.Line == 0 {
		return fmt.Sprintf("policy %s: %s", w.Policy, w.Text)
	}
	return fmt.Sprintf("policy %s (line %d): %s", w.Policy, w.Line, w.Text)
}

func (r *Rule) warning(word, text string) Warning {
	return Warning{Policy: r.Name, Text: text, word: word}
}

// Warnings returns the warnings that do not depend on other policies.
func (r *Rule) Warnings() []Warning {
	all := slices.Concat(r.typos, r.calendarWarnings(), r.blockWarnings(), r.exemptionWarnings())
	if r.OnLoss == OnLossEmpty && r.OnError != OnErrorClosed {
		all = append(all, r.warning("ONLOSS", "ONLOSS empty without ONERROR closed: requests that cannot be counted may pass, so it may still admit more than its limit"))
	}
	if r.Algorithm == limit.SlidingWindow && r.Limit < minSlidingLimit {
		all = append(all, r.warning("ALGO", fmt.Sprintf(
			"ALGO sliding-window with LIMIT %d allows only about %g per window under steady load; use sliding-log for limits under %d",
			r.Limit, max(float64(r.Limit-1), 0.5), minSlidingLimit)))
	}
	return all
}

// Warnings returns the warnings about adding r to v: those of Rule.Warnings, and those that Conflicts describes.
func (v *View) Warnings(r *Rule) []string {
	if v.Get(r.Name) != r {
		return v.findWarnings(r, false)
	}
	known, found := v.warnings.Load(r)
	if !found {
		known = v.findWarnings(r, true)
		v.warnings.Store(r, known)
	}
	return slices.Clone(known.([]string))
}

// findWarnings examines less of a stored rule. All was examined when it was stored, and RL.EXPLAIN must not take as long.
func (v *View) findWarnings(r *Rule, stored bool) []string {
	var all []string
	var combinations []*combination
	s, scopes := newSearch(v.orders, baseCompared), v.census.scopes()
	if stored {
		s.maxCompared = comparedAgain
	}
	for c := range r.combinations() {
		if len(combinations) > maxUnindexed && stored {
			break
		}
		combinations = append(combinations, c)
	}
	crowds := newCrowds(v, func(name string) bool { return name == r.Name })
	found := slices.Concat(r.Warnings(), s.unusedScopeWarnings(r), v.uncountedPriceWarnings([]Change{{Name: r.Name, New: r}}))
	for _, find := range []func(*combination) []Warning{s.twinWarnings, s.tighterWarnings, s.queryHints, crowds.add} {
		found = append(found, firstFound(combinations, find)...)
	}
	found = append(found, firstFound(combinations, func(c *combination) []Warning { return s.stackWarnings(c, scopes) })...)
	for _, w := range found {
		all = append(all, w.Text)
	}
	if r.Mode == Off {
		all = append(all, "MODE off: it applies to no request")
	}
	return all
}

// firstFound returns the warnings about the first combination that has any.
func firstFound(combinations []*combination, find func(*combination) []Warning) []Warning {
	for _, c := range paced(combinations) {
		if found := find(c); found != nil {
			return found
		}
	}
	return nil
}

// Conflicts returns the result of View.Conflicts for a set that is added to an empty view.
func Conflicts(set []*Rule) []Warning {
	changes := make([]Change, len(set))
	for i, r := range set {
		changes[i] = Change{Name: r.Name, New: r}
	}
	return new(View).Conflicts(changes)
}

// Conflicts returns warnings about the policies that changes add or modify. Up to 1,000 warnings about policies
// that never apply come first, and then as many about general limits that are tighter than a tier's or a client's.
// Last come those about too many patterns that are not indexed, about exemptions for unused scopes, about prices
// that nothing counts, and about algorithms that clash.
func (v *View) Conflicts(changes []Change) []Warning {
	maxCompared := baseCompared
	for _, change := range changes {
		if change.New != nil {
			maxCompared += comparedPerChange * change.New.countCombinations()
		}
	}
	return v.conflicts(changes, maxCompared)
}

func (v *View) conflicts(changes []Change, maxCompared int) []Warning {
	s, replaced := newSearch(v.copy().orders, maxCompared), map[string]bool{}
	for _, change := range paced(changes) {
		if change.Old != nil {
			s.update(slices.Collect(change.Old.combinations()), -1)
			replaced[change.Name] = true
		}
	}
	crowds := newCrowds(v, func(name string) bool { return replaced[name] })
	var twins, tighter, others []Warning
	for _, change := range paced(changes) {
		r := change.New
		if r == nil {
			continue
		}
		combinations := slices.Collect(r.combinations())
		if len(twins) < maxWarnings {
			found := firstFound(combinations, s.twinWarnings)
			twins = append(twins, found[:min(len(found), 1)]...)
		}
		others = append(others, firstFound(combinations, crowds.add)...)
		s.update(combinations, 1)
	}
	for _, change := range paced(changes) {
		r := change.New
		if r == nil {
			continue
		}
		if len(tighter) < maxWarnings && r.HasBuckets() && !s.exhausted() {
			tighter = append(tighter, firstFound(slices.Collect(r.combinations()), s.tighterWarnings)...)
			if s.exhausted() {
				tighter = append(tighter, r.hint("", "",
					"it and the policies after it were not checked for tighter limits, because that needs too many comparisons"))
			}
		}
		others = append(others, s.unusedScopeWarnings(r)...)
		if r.queryAttrs != nil {
			others = append(others, firstFound(slices.Collect(r.combinations()), s.queryHints)...)
		}
	}
	others = append(others, v.uncountedPriceWarnings(changes)...)
	others = append(others, s.changedStackWarnings(changes, maxCompared)...)
	return slices.Concat(twins, tighter, others[:min(len(others), maxWarnings)])
}

// twinWarnings warns if c and another policy match the same requests, so that only one of them applies.
func (s *search) twinWarnings(c *combination) (all []Warning) {
	if c.role == roleOff || c.role == roleExempt {
		return nil
	}
	r, others := c.rule, s.twins(c)
	for _, other := range others[:min(len(others), maxConflicts)] {
		result := "no longer applies, because this policy takes precedence"
		if other.precedes(c) {
			result = "takes precedence, so this policy never applies"
		}
		text := fmt.Sprintf("policy %s matches the same requests in scope %s and %s%s",
			other.rule.Name, r.ScopeName(), result, s.twinAdvice(byPrecedence(c, other)))
		if r.HasPrice {
			text = fmt.Sprintf("the price %s matches the same requests and %s", other.rule.Name, result)
		}
		if r.countCombinations()+other.rule.countCombinations() > 2 {
			text = fmt.Sprintf("for %s, %s", cmp.Or(c.chosen(), other.chosen()), text)
		}
		all = append(all, r.warning("", text))
	}
	return all
}

// twinAdvice returns the end of the warning about two policies of which the second never applies.
func (s *search) twinAdvice(first, second *combination) string {
	if first.role == rolePrice || first.role == roleBlock {
		return "" // no scope would make the second apply
	}
	return "; if both shall apply, add " + s.ownScope(second.rule)
}

func byPrecedence(a, b *combination) (first, second *combination) {
	if a.precedes(b) {
		return a, b
	}
	return b, a
}

// needsNoMoreThan reports whether every request that matches other has the attributes in the PER of c.
func (c *combination) needsNoMoreThan(other *combination) bool {
	return !slices.ContainsFunc(c.rule.Per, func(name string) bool {
		if c.rule.FromTarget(name) {
			return false
		}
		builtin := builtinName(name)
		return builtin != attrClient && other.on(name) == nil && other.on(builtin) == nil && !slices.Contains(other.rule.Per, name)
	})
}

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
