package policy

import (
	"hash/maphash"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/rlserver/rlserver/internal/base/address"
)

// Names of the built-in request attributes, as used in PER.
const (
	attrClient   = "client"
	attrTier     = "tier"
	attrEndpoint = "endpoint"
)

// attr returns the value of the named request attribute and whether it is present. Built-in names
// are case-insensitive, unless the request has a custom attribute with exactly that spelling.
func (q *Request) attr(name string) (value []byte, has bool) {
	switch name {
	case attrClient:
		return q.Client, true
	case attrTier:
		return q.Tier, len(q.Tier) > 0
	case attrEndpoint:
		return withoutQuery(q.Endpoint), len(q.Endpoint) > 0
	}
	for i := range q.Attrs {
		if string(q.Attrs[i].Name) == name {
			return q.Attrs[i].Value, true
		}
	}
	if builtin := builtinName(name); builtin != "" {
		return q.attr(builtin)
	}
	if isIP(name) {
		return q.attr(address.Attr)
	}
	return nil, false
}

// Attr returns the value of an attribute, or nil if the request lacks it.
func (q *Request) Attr(name string) []byte {
	value, _ := q.attr(name)
	return value
}

// StandIn returns the attribute that name means in a request without an attribute of that name: client for user,
// address for ip, and otherwise "". A bucket's key has the value under name either way, and so keeps its slot.
// The client stands in only in PER and FAIR, because ATTR user * selects those who have logged in.
func StandIn(name string) string {
	switch {
	case isUser(name):
		return attrClient
	case isIP(name):
		return address.Attr
	}
	return ""
}

func isUser(name string) bool { return strings.EqualFold(name, "user") }
func isIP(name string) bool   { return strings.EqualFold(name, "ip") }

// builtinName returns the built-in attribute name that equals name ignoring case, or "".
func builtinName(name string) string {
	for _, builtin := range [...]string{attrClient, attrTier, attrEndpoint} {
		if strings.EqualFold(name, builtin) {
			return builtin
		}
	}
	return ""
}

// Lacks returns the first attribute in the rule's PER list that the request does not have, or ""
// if none is missing.
func (r *Rule) Lacks(req *Request) string {
	for _, name := range r.Per {
		if _, has := req.attr(name); !has && !r.derives(req, name) {
			return name
		}
	}
	return ""
}

// derives reports whether the client, the API key or the target stands in for a PER attribute that the request lacks.
func (r *Rule) derives(req *Request, name string) bool {
	if r.perTarget != nil {
		if _, has, _ := r.targetValue(req, name); has {
			return true
		}
	}
	return req.hasKeyFor(name) || isUser(name)
}

// isGlob reports whether an attribute's pattern has a wildcard.
func isGlob(pattern string) bool { return strings.ContainsAny(pattern, "*?") }

// globMatches reports whether value matches pattern, in which * matches any bytes and ? matches
// one byte. After a mismatch it backtracks only to the latest *, because that * can absorb
// anything that an earlier one could.
func globMatches(pattern string, value []byte) bool {
	p, v := 0, 0
	star, from := -1, 0 // index of the latest * in pattern, and the end of its match in value
	for v < len(value) {
		switch {
		case p < len(pattern) && pattern[p] == '*':
			star, from = p, v
			p++
		case p < len(pattern) && (pattern[p] == '?' || pattern[p] == value[v]):
			p, v = p+1, v+1
		case star >= 0:
			from++
			p, v = star+1, from
		default:
			return false
		}
	}
	return strings.Trim(pattern[p:], "*") == ""
}

// hashTier hashes a request's tier in lower case. Tiers match in any case, because records and policies often come
// from different hands.
func hashTier(seed maphash.Seed, tier []byte) uint64 {
	if !slices.ContainsFunc(tier, func(c byte) bool { return c >= 'A' && c <= 'Z' || c >= utf8.RuneSelf }) {
		return maphash.Bytes(seed, tier)
	}
	lower := make([]byte, 0, 64)
	for _, c := range string(tier) {
		lower = utf8.AppendRune(lower, unicode.ToLower(c))
	}
	return maphash.Bytes(seed, lower)
}

// spelledTier returns a tier as the rule's TIER spells it, so that PER tier has one bucket for all spellings.
func (r *Rule) spelledTier(tier []byte) []byte {
	list := r.list(attrTier)
	if slices.ContainsFunc(list, func(x condition) bool { return x.text == string(tier) }) {
		return tier
	}
	if i := slices.IndexFunc(list, func(x condition) bool { return strings.EqualFold(x.text, string(tier)) }); i >= 0 {
		return []byte(list[i].text)
	}
	return tier
}
