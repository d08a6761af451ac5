package policy

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/rangeset"
)

// Limits of a packed policy: a block or an exemption whose only condition is a long list of ranges, as
// rlserver block --from stores it.
const (
	MinPacked = 1000      // ranges; fewer are matched faster in the index that all policies share
	MaxPacked = 1_000_000 // ranges

	maxAllPacked = 10 * MaxPacked // ranges of all policies in a View that have more than MaxCombinations
)

// Ranges returns the list of a packed policy, and otherwise nil.
func (p *Policy) Ranges() *rangeset.Set { return p.ranges }

// Brief returns a copy of p that, if p is packed, has only its first ranges.
func (p *Policy) Brief() *Policy {
	brief := *p
	brief.ranges = nil
	return &brief
}

// WithValues returns a copy of p with other values for its only condition, which is CLIENT or one ATTR name.
func (p *Policy) WithValues(values ...string) *Policy {
	next := p.Brief()
	if len(p.Attrs) == 0 {
		next.Client, next.Clients = "", values
		return next
	}
	next.Attrs = make([]Attr, len(values))
	for i, value := range values {
		next.Attrs[i] = Attr{p.Attrs[0].Name, value}
	}
	return next
}

// WithRanges is like WithValues, and packs a long list.
func (p *Policy) WithRanges(ranges *rangeset.Set) *Policy {
	if ranges.Len() < MinPacked {
		return p.WithValues(p.rangeTexts(ranges, MinPacked)...)
	}
	next := p.WithValues(p.rangeTexts(ranges, maxNamed)...)
	next.ranges = ranges
	return next
}

// Unpacked returns p with its whole list in Clients or Attrs, where a packed policy has only the first ranges. More
// than MaxCombinations ranges become one value that starts with "packed:", which Compile accepts.
func (p *Policy) Unpacked() *Policy {
	switch {
	case p.ranges == nil:
		return p
	case p.ranges.Len() > MaxCombinations:
		return p.WithValues(p.ranges.Text())
	}
	return p.WithValues(p.rangeTexts(p.ranges, MaxCombinations)...)
}

func (p *Policy) rangeTexts(ranges *rangeset.Set, most int) []string {
	texts := make([]string, 0, min(most, ranges.Len()))
	for network := range ranges.All() {
		if len(texts) == most {
			break
		}
		texts = append(texts, address.FormatListed(network, p.Block))
	}
	return texts
}

// sameLists compares CLIENT and ATTR, whether or not they are packed.
func (p *Policy) sameLists(o *Policy) bool {
	if (p.ranges == nil) != (o.ranges == nil) {
		p, o = p.Unpacked(), o.Unpacked()
	}
	return p.Client == o.Client && slices.Equal(p.Clients, o.Clients) && slices.Equal(p.Attrs, o.Attrs) &&
		p.ranges.Equal(o.ranges)
}

// firstCondition returns the first condition on the client or, without one, on an attribute.
func (p *Policy) firstCondition() condition {
	if clients := p.ClientValues(); len(clients) > 0 {
		return condition{field: attrClient, text: clients[0]}
	}
	if len(p.Attrs) > 0 {
		return condition{field: p.Attrs[0].Name, text: p.Attrs[0].Pattern}
	}
	return condition{}
}

// isPacked also reports whether p has the text of a packed list, which is longer than any other value.
func (p *Policy) isPacked() bool {
	text := p.firstCondition().text
	return p.ranges != nil || len(text) > MaxValue && strings.HasPrefix(text, rangeset.TextPrefix)
}

// compilePacked is compileConditions for a packed policy. It gets one condition for all its ranges.
func compilePacked(r *Rule) error {
	x, values := r.firstCondition(), 1
	if r.ranges != nil {
		values = maxNamed
	}
	alone := len(r.ClientValues())+len(r.Attrs) == values && r.TierValues() == nil && r.EndpointValues() == nil
	if !alone || !r.Block && !r.Exempt || x.field != address.Attr && len(r.Attrs) > 0 {
		return invalidf(x.word(),
			"has a packed list, which must be the only condition of a block or an exemption, in CLIENT or ATTR address")
	}
	if r.ranges == nil {
		list, err := rangeset.ParseText(x.text)
		if err != nil {
			return invalidf(x.word(), "cannot be read: %v", err)
		}
		if list.Len() < MinPacked || list.Len() > MaxPacked {
			return invalidf(x.word(), "must have %d to %d packed ranges, got %d", MinPacked, MaxPacked, list.Len())
		}
		r.Policy = *r.WithRanges(list.Set())
	}
	x, err := newCondition(x.field, r.firstCondition().text)
	x.ranges = r.ranges
	r.lists = []conditionList{{x}}
	return err
}

// longRanges returns what the rule counts towards maxAllPacked.
func (r *Rule) longRanges() int {
	if n := r.ranges.Len(); n > MaxCombinations {
		return n
	}
	return 0
}

// overlapsPacked is overlaps for the condition of a packed policy.
func (x *condition) overlapsPacked(y *condition) bool {
	for range x.ranges.Within(y.network) {
		return true
	}
	return x.ranges.Intersect(y.ranges) != nil
}

// packedList is a packed policy in the index.
type packedList struct {
	rule *Rule
	// byLength has a combination for each length of a matching prefix, which is all that precedence needs.
	byLength [ipv6Bits + 1]*combination
}

func newPackedList(c *combination) *packedList {
	l := &packedList{rule: c.rule}
	for length := range l.byLength {
		l.byLength[length] = c.narrowed(netip.IPv6Unspecified(), length)
	}
	return l
}

// narrowed returns the combination of a packed policy for its range of the given length around addr.
func (c *combination) narrowed(addr netip.Addr, length int) *combination {
	next, x := *c, *c.conditions[0]
	x.network = netip.PrefixFrom(addr, length).Masked()
	x.text = address.FormatListed(x.network, c.rule.Block)
	next.conditions = []*condition{&x}
	return &next
}

// exact returns a matching combination as it is, or if it is of a packedList, with the range that has matched.
func (c *combination) exact(p *lookup) *combination {
	if c.rule.ranges == nil {
		return c
	}
	x := c.conditions[0]
	return c.narrowed(p.network(x.field).Addr(), x.network.Bits())
}

// withPacked returns a copy of g with or without the packed policy of c. g may be nil.
func (g *group) withPacked(c *combination, add bool) *group {
	next := *cmp.Or(g, &group{})
	next.packed = slices.DeleteFunc(slices.Clone(next.packed), func(l *packedList) bool { return l.rule == c.rule })
	if add {
		next.packed = append(next.packed, newPackedList(c))
	}
	return &next
}
