package policy

import (
	"encoding/binary"
	"slices"
)

// Byte values in a sort key. A smaller value is more specific and takes precedence.
const (
	named   = 0
	unnamed = 1

	exactEndpoint   = 0
	patternEndpoint = 1
	noEndpoint      = 2

	literalRank = 0
	partialRank = 1
	oneRank     = 2
	endRank     = 3
	anyRank     = 4
)

// priorityLen is the length of the priority at the start of a sort key.
const priorityLen = 4

// generalRank follows the priority in the sort key of a combination without CLIENT, ENDPOINT and TIER.
const generalRank = string(rune(unnamed)) + string(rune(noEndpoint)) + string(rune(unnamed))

// specificity appends the combination's sort key to b: its rank, and then the rule's name. A policy can replace
// only those whose rank is no smaller. The key does not depend on the request, so candidates can be sorted in advance.
//
// The criteria of the rank are, in order: higher PRIORITY; CLIENT set; ENDPOINT exact, then with
// wildcards, then unset; TIER set; more ATTRs without wildcards; more with wildcards. Wildcard endpoints
// compare segment by segment (literal, longer start before *, *, end of path, **), and a method breaks a
// tie between endpoints.
func (c *combination) specificity(b []byte) []byte {
	// Invert the priority, so that higher ones sort first. The result is at most 2e9 and fits uint32.
	b = binary.BigEndian.AppendUint32(b, uint32(MaxPriority-c.rule.Priority))
	b = append(b, rank(c.on(attrClient) != nil))
	b = c.endpoint.appendRanks(b)
	exact, globs := c.countAttrs()
	b = append(b, rank(c.on(attrTier) != nil), byte(maxAttrs-exact), byte(maxAttrs-globs))
	return append(b, c.rule.Name...)
}

func (c *combination) rank() string { return c.sortKey[:c.rankLen] }

// level returns that start of the sort key by which a match replaces all others of its scope: the priority in
// the default scope, and otherwise the whole rank.
func (c *combination) level() string { return c.sortKey[:c.levelLen] }

// countAttrs counts the ATTR conditions without and with a wildcard.
func (c *combination) countAttrs() (exact, globs int) {
	for _, x := range c.conditions {
		if x.form == globForm {
			globs++
		} else if x.isAttr() {
			exact++
		}
	}
	return exact, globs
}

func rank(isNamed bool) byte {
	if isNamed {
		return named
	}
	return unnamed
}

// appendRanks appends the endpoint's part of a sort key. The segment list always has a terminator
// (endRank or anyRank), so segments are never compared with a later part of another key.
func (p *pattern) appendRanks(b []byte) []byte {
	switch {
	case p == nil:
		return append(b, noEndpoint)
	case p.exact():
		return append(b, exactEndpoint, rank(p.method != ""))
	}
	b = append(b, patternEndpoint)
	for _, segment := range p.segments {
		switch {
		case segment == anySegments:
			return append(b, anyRank, rank(p.method != ""))
		case segment == oneSegment:
			b = append(b, oneRank)
		case isPartial(segment):
			b = binary.BigEndian.AppendUint16(append(b, partialRank), uint16(maxEndpoint-len(segment)))
		default:
			b = append(b, literalRank)
		}
	}
	return append(b, endRank, rank(p.method != ""))
}

func (p *pattern) ranks() string { return string(p.appendRanks(nil)) }

// usualMatches is how many matches of one scope a lookup holds without an allocation.
const usualMatches = 16

// winner returns the one that takes precedence among matches of the same rank, and may overwrite tied.
// Field by field, a range loses to a longer prefix on the same field. Of the rest, the first name wins.
//
// A sort key cannot express this: a range is neither better nor worse than a condition on another field.
func winner(tied []*combination) *combination {
	for done := ""; len(tied) > 1; {
		longest := longestRange(tied, done)
		if longest == nil {
			break
		}
		tied = slices.DeleteFunc(tied, func(c *combination) bool { return longest.narrows(c.on(longest.field)) })
		done = longest.field
	}
	return slices.MinFunc(tied, compareSortKeys)
}

// longestRange returns the longest prefix on the first field with a range whose name sorts after done.
func longestRange(tied []*combination, done string) (longest *condition) {
	for _, c := range tied {
		for _, x := range c.conditions {
			if x.form == rangeForm && x.field > done && (longest == nil || x.field < longest.field || x.narrows(longest)) {
				longest = x
			}
		}
	}
	return longest
}

// narrows reports whether x and y are ranges on the same field, and x has the longer prefix. y may be nil.
func (x *condition) narrows(y *condition) bool {
	return y != nil && x.form == rangeForm && y.form == rangeForm && x.field == y.field && x.network.Bits() > y.network.Bits()
}

// precedes reports whether c takes precedence over o for a request that only these two match.
func (c *combination) precedes(o *combination) bool {
	if c.ranged && o.ranged && c.rank() == o.rank() {
		return winner([]*combination{o, c}) == c
	}
	return c.sortKey < o.sortKey
}

// freeBits returns the number of address bits that the combination's ranges leave open.
func (c *combination) freeBits() (n int) {
	for _, x := range c.conditions {
		if x.form == rangeForm {
			n += x.network.Addr().BitLen() - x.network.Bits()
		}
	}
	return n
}
