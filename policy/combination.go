package policy

import (
	"iter"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/yield"
)

// combination is a rule with one condition chosen from each of its lists. Matching, precedence and
// conflicts work on combinations; buckets belong to the rule. A rule without lists has one.
type combination struct {
	rule       *Rule
	conditions []*condition // in the order of rule.lists
	endpoint   *pattern     // of the condition on the endpoint; nil matches any endpoint
	sortKey    string       // see specificity
	rankLen    uint16       // the length of sortKey without the rule's name
	levelLen   uint16       // see level
	stacks     bool         // the result of Rule.stacks
	ranged     bool         // whether a condition has rangeForm
	implied    bool         // whether every request for which the index finds it meets its conditions
	certain    bool         // whether the rule applies to every request that meets its conditions
	role       role
	audience   audience
	number     int32 // position among the rule's combinations
}

// combinations yields all combinations of the rule.
func (r *Rule) combinations() iter.Seq[*combination] {
	return func(use func(*combination) bool) {
		var key []byte
		var lastKey string // long lists mostly have one key, which they then share
		var slice yield.Slice
		for number := range r.countCombinations() {
			slice.Check()
			c := &combination{rule: r, conditions: make([]*condition, len(r.lists)), number: int32(number)}
			for i, list := range r.lists {
				x := &list[number%len(list)]
				number /= len(list)
				c.conditions[i] = x
				c.ranged = c.ranged || x.form == rangeForm
				if x.endpoint != nil {
					c.endpoint = x.endpoint
				}
			}
			c.implied = len(c.conditions) == 0 || len(c.conditions) == 1 && c.conditions[0].isPrefix()
			c.certain = r.Expires == 0 && !r.Block && len(r.Per) == 0
			if key = c.specificity(key[:0]); string(key) != lastKey {
				lastKey = string(key)
			}
			c.sortKey, c.rankLen = lastKey, uint16(len(lastKey)-len(r.Name))
			c.levelLen, c.stacks = c.rankLen, r.stacks()
			if c.stacks {
				c.levelLen = priorityLen
			}
			c.role, c.audience = r.role(), audienceOf(c.client())
			if !use(c) {
				return
			}
		}
	}
}

// bucketChoice is the same for the combinations of a rule that differ only outside its PER, and so select the
// same buckets.
type bucketChoice struct {
	rule   *Rule
	number int
}

func (c *combination) bucketChoice() bucketChoice {
	choice, rest := bucketChoice{rule: c.rule}, int(c.number)
	for _, list := range c.rule.lists {
		if slices.ContainsFunc(c.rule.Per, func(name string) bool { return strings.EqualFold(name, list[0].field) }) {
			choice.number = choice.number*len(list) + rest%len(list)
		}
		rest /= len(list)
	}
	return choice
}

// on returns the condition on field, or nil.
func (c *combination) on(field string) *condition {
	if i := slices.IndexFunc(c.conditions, func(x *condition) bool { return x.field == field }); i >= 0 {
		return c.conditions[i]
	}
	return nil
}

// matches reports whether the request of p meets all conditions, and the rule applies to it.
func (c *combination) matches(p *lookup) bool {
	for _, x := range c.conditions {
		if !x.matches(p) {
			return false
		}
	}
	return c.certain || c.rule.appliesTo(p.Request)
}

// appliesTo reports whether the rule applies to a request that meets its conditions.
func (r *Rule) appliesTo(req *Request) bool {
	return !r.Expired(req.Now) && (!r.Block || !req.IgnoreBlocks) && (r.Per == nil || r.Lacks(req) == "")
}

// chosen names those conditions that come from a list or are a wide range, such as "TIER pro". The
// others are evident from the policy.
func (c *combination) chosen() string {
	var all []string
	for i, x := range c.conditions {
		if len(c.rule.lists[i]) > 1 || x.isWide() {
			all = append(all, x.String())
		}
	}
	return strings.Join(all, ", ")
}

// maxNamed limits how many policies or values a message names.
const maxNamed = 5

// overlaps reports whether a request can meet the conditions of both combinations.
func (c *combination) overlaps(other *combination) bool {
	for _, x := range c.conditions {
		if y := other.on(x.field); y != nil && !x.overlaps(y) {
			return false
		}
	}
	return true
}

// overlaps reports whether a value can meet two conditions on the same field. It assumes that a pattern
// with wildcards overlaps with any other, and with any wide range.
func (x *condition) overlaps(y *condition) bool {
	if y.form == globForm {
		x, y = y, x
	}
	switch {
	case x.endpoint != nil:
		return x.endpoint.overlaps(y.endpoint)
	case x.form == globForm:
		return y.form == globForm || y.isWide() || globMatches(x.text, []byte(y.text))
	case x.ranges != nil:
		return x.overlapsPacked(y)
	case y.ranges != nil:
		return y.overlapsPacked(x)
	case x.form == rangeForm:
		return x.network.Overlaps(y.network)
	}
	return x.key() == y.key()
}

// overlaps reports whether an endpoint can match both patterns.
func (p *pattern) overlaps(o *pattern) bool {
	if p.method != "" && o.method != "" && p.method != o.method {
		return false
	}
	// Each of a and b is empty, or the slash before its next segment and the rest.
	a, b := p.path, o.path
	for a != "" && b != "" && a != anyRest && b != anyRest {
		x, _, _ := strings.Cut(a[1:], "/")
		y, _, _ := strings.Cut(b[1:], "/")
		if x != y && !covers(x, y) && !covers(y, x) {
			return false
		}
		a, b = a[1+len(x):], b[1+len(y):]
	}
	return a == b || a == anyRest || b == anyRest
}

// covers reports whether the segment wide ends in *, and the segment of another pattern begins like it.
func covers(wide, segment string) bool {
	start, open := strings.CutSuffix(wide, "*")
	return open && strings.HasPrefix(segment, start)
}

// namesOf lists the policies of the first few combinations.
func namesOf(all []*combination) string {
	var names []string
	for _, c := range all[:min(len(all), maxNamed+1)] {
		names = append(names, c.rule.Name)
	}
	return joinNames(names)
}

func joinNames(names []string) string {
	switch last := len(names) - 1; {
	case last >= maxNamed:
		return strings.Join(names[:maxNamed], ", ") + " and others"
	case last > 0:
		return strings.Join(names[:last], ", ") + " and " + names[last]
	}
	return strings.Join(names, "")
}
