package policy

import "strings"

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
