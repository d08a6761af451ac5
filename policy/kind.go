package policy

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/limit"
)

// In a named scope, one of the matching policies applies. In the default scope, each applies unless another one
// replaces it. This file has that rule, and the ranks that it compares.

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
