package policy

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/rangeset"
	"github.com/rlserver/rlserver/internal/request/urlpath"
)

// form says how a condition is compared with a request.
type form uint8

const (
	textForm      form = iota // byte by byte, but a tier in any case
	rangeForm                 // by bits; an IP address is the range of only itself
	globForm                  // with * and ?
	endpointForm              // by method and path segments
	cleanPathForm             // like endpointForm, for an exemption: an unclean path does not match
)

// condition is one value of a policy's CLIENT, TIER or ENDPOINT, or of one of its ATTR names.
type condition struct {
	field    string // attrClient, attrTier, attrEndpoint, or the name of the ATTR
	text     string // as the policy has it
	form     form
	network  netip.Prefix // valid for rangeForm
	endpoint *pattern     // set for ENDPOINT

	ranges *rangeset.Set // the list of a packed policy; text and network are then one of its ranges
}

// conditionList holds the conditions of a policy on one field. A request must meet one of them.
type conditionList []condition

// newCondition validates and parses the value text of field. Errors have type *Error.
func newCondition(field, text string) (x condition, err error) {
	x = condition{field: field, text: text}
	if field == attrEndpoint {
		x.form = endpointForm
		x.endpoint, err = parsePattern(text)
		return x, err
	}
	if network, ok := address.ParseRange(text); ok && field != attrTier {
		x.form, x.network = rangeForm, network
	} else if x.isAttr() && isGlob(text) {
		x.form = globForm
	}
	if x.isAttr() || text == "" {
		return x, checkAttrValue(x.word(), field, text, 1)
	}
	return x, checkText(x.word(), text, 0, MaxValue)
}

func (x *condition) isAttr() bool {
	return x.field != attrClient && x.field != attrTier && x.field != attrEndpoint
}

// word returns the option that sets the condition, such as "TIER" or "ATTR country".
func (x *condition) word() string {
	if x.isAttr() {
		return "ATTR " + x.field
	}
	return strings.ToUpper(x.field)
}

func (x *condition) String() string { return x.word() + " " + x.text }

// isWide reports whether the condition is a range of more than one address.
func (x *condition) isWide() bool {
	return x.form == rangeForm && (!x.network.IsSingleIP() || x.ranges != nil)
}

// isPrefix reports whether the condition is a range, or a text and a final *. A prefix tree finds these
// for exactly the values that match.
func (x *condition) isPrefix() bool {
	last := len(x.text) - 1
	return x.form == rangeForm || x.form == globForm && last > 0 && x.text[last] == '*' && !isGlob(x.text[:last])
}

// compare orders conditions by field and value. Spellings of the same range are equal.
func (x *condition) compare(y *condition) int {
	if order := cmp.Or(strings.Compare(x.field, y.field), cmp.Compare(x.form, y.form)); order != 0 {
		return order
	}
	if x.form == rangeForm {
		return cmp.Or(x.network.Compare(y.network), cmp.Compare(x.ranges.Checksum(), y.ranges.Checksum()))
	}
	return strings.Compare(x.key(), y.key())
}

// key returns the text, or for a tier what all its spellings share.
func (x *condition) key() string {
	if x.field == attrTier {
		return strings.ToLower(x.text)
	}
	return x.text
}

// matches reports whether the request of p meets the condition.
func (x *condition) matches(p *lookup) bool {
	switch x.form {
	case rangeForm:
		return x.contains(p.network(x.field))
	case endpointForm:
		return p.matchesEndpoint(x.endpoint)
	case cleanPathForm:
		return p.matchesEndpoint(x.endpoint) && !p.UncleanPath && !urlpath.Unclean(string(p.path))
	case globForm:
		value, has := p.attr(x.field)
		return has && globMatches(x.text, value)
	default:
		value, _ := p.attr(x.field)
		if string(value) == x.text {
			return true
		}
		return x.field == attrTier && strings.EqualFold(string(value), x.text)
	}
}

// contains reports whether network lies within the condition's range.
func (x *condition) contains(network netip.Prefix) bool {
	if x.ranges != nil {
		_, found := x.ranges.Longest(network)
		return found
	}
	return network.Bits() >= x.network.Bits() && x.network.Contains(network.Addr())
}

// matches reports whether the request of p meets one of the conditions. It tries each.
func (l conditionList) matches(p *lookup) bool {
	var network netip.Prefix
	if l[0].endpoint == nil { // to parse an endpoint as an address would cost more than to match it
		network = p.network(l[0].field)
	}
	for i := range l {
		if x := &l[i]; x.form == rangeForm && x.contains(network) || x.form != rangeForm && x.matches(p) {
			return true
		}
	}
	return false
}

// String returns a text such as "TIER pro or enterprise", with at most maxNamed values.
func (l conditionList) String() string {
	var values []string
	for i := range min(len(l), maxNamed) {
		values = append(values, l[i].text)
	}
	if ranges := l[0].ranges; ranges != nil {
		values = new(Policy).rangeTexts(ranges, maxNamed)
	}
	if n := max(len(l), l[0].ranges.Len()); n > maxNamed {
		values = append(values, fmt.Sprintf("%d more", n-maxNamed))
	}
	return l[0].word() + " " + strings.Join(values, " or ")
}

// Conditions returns a text for each field on which the rule has a condition, such as "TIER pro or
// enterprise" or "ATTR country ch". It abbreviates long lists.
func (r *Rule) Conditions() (all []string) {
	for _, list := range r.lists {
		all = append(all, list.String())
	}
	return all
}

// list returns the rule's conditions on field, or nil.
func (r *Rule) list(field string) conditionList {
	if i := slices.IndexFunc(r.lists, func(l conditionList) bool { return l[0].field == field }); i >= 0 {
		return r.lists[i]
	}
	return nil
}
