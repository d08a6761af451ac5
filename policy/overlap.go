package policy

import (
	"fmt"
	"slices"
	"strings"
)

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
	return x.text == y.text
}

// overlaps reports whether an endpoint can match both patterns.
func (p *pattern) overlaps(o *pattern) bool {
	if p.method != "" && o.method != "" && p.method != o.method {
		return false
	}
	// Each of a and b is empty, or the slash before its next segment and the rest.
	const anyRest = "/" + anySegments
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

// unconditional reports whether the rule has no condition besides CLIENT.
func (r *Rule) unconditional() bool {
	return !slices.ContainsFunc(r.lists, func(l conditionList) bool { return l[0].field != attrClient }) &&
		!slices.ContainsFunc(r.Per, func(name string) bool { return name != attrClient })
}

// otherScopeWarnings warns if c sets the limit of one client, but policies in other scopes limit
// that client too. An operator who raises the limit would otherwise expect the client to pass.
func (s *search) otherScopeWarnings(c *combination, scopes []string) []Warning {
	r := c.rule
	if c.client() == nil || c.kind >= kindBlock {
		return nil
	}
	var names []string
	for _, scope := range scopes {
		if scope == r.Scope {
			continue
		}
		for _, other := range s.overlapping(c, scope, everything(), kindClientWide, kindEndpoint, kindOther, kindBlock) {
			names = append(names, fmt.Sprintf("%s (scope %s)", other.rule.Name, other.rule.ScopeName()))
			if other.rule.unconditional() {
				break // the policies after it never apply to this client
			}
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []Warning{r.warning("SCOPE", fmt.Sprintf("it applies only in scope %s, so client %s is still limited by %s",
		r.ScopeName(), quote(c.client().text), joinNames(names)))}
}

// blockConflicts warns if c is a block that other policies override, or if c overrides blocks.
func (s *search) blockConflicts(c *combination) []Warning {
	r := c.rule
	var others []*combination
	if c.kind == kindBlock {
		others = s.overlapping(c, r.Scope, c.above(), kindClientWide, kindEndpoint, kindOther)
	} else if c.kind < kindBlock {
		others = s.overlapping(c, r.Scope, c.below(), kindBlock)
	}
	var names []string
	for _, other := range others {
		names = append(names, other.rule.Name)
	}
	if len(names) == 0 {
		return nil
	}
	format := "in scope %s it takes precedence over the block %s, so requests that match both are not blocked: give the block its own SCOPE"
	if r.Blocks() {
		format = "in scope %s this block is overridden by %s, so requests that match both are not blocked: give the block its own SCOPE"
	}
	return []Warning{r.warning("", fmt.Sprintf(format, r.ScopeName(), joinNames(names)))}
}

func joinNames(names []string) string {
	if len(names) > maxNamed {
		return strings.Join(names[:maxNamed], ", ") + " and others"
	}
	return strings.Join(names, ", ")
}
