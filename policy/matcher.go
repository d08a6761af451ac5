package policy

import (
	"hash/maphash"
	"math/bits"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/limit"
)

// matcher finds the rules that match a request: by its own values, by the loose forms of its path, and by its query.
type matcher struct {
	limits     index // the limits and blocks
	exemptions index // those without a scope are under ""
	prices     index // they have no scope
	seed       maphash.Seed
	uses       usedFields
	folded     int      // number of rules that have folded patterns
	readers    ruleTree // the rules with conditions on the query, by readerKey and name
	readsQuery bool     // whether there are any
}

// usedFields records which request fields the shapes of a matcher hash.
type usedFields struct{ client, tier, endpoint, wildcard bool }

// copy returns a copy-on-write clone of m. The zero value has no seed, so its clone gets one.
func (m *matcher) copy() matcher {
	next := *m
	next.limits, next.exemptions, next.prices = m.limits.copy(), m.exemptions.copy(), m.prices.copy()
	next.readers = m.readers.copy()
	if m.seed == (maphash.Seed{}) {
		next.seed = maphash.MakeSeed()
	}
	return next
}

// indexOf returns the index to which r belongs.
func (m *matcher) indexOf(r *Rule) *index {
	switch {
	case r.Exempt:
		return &m.exemptions
	case r.HasPrice:
		return &m.prices
	}
	return &m.limits
}

// update adds r with its combinations (sign 1), or removes it (sign -1).
func (m *matcher) update(r *Rule, combinations []*combination, sign int) {
	m.indexOf(r).update(m.seed, combinations, sign)
	for _, attr := range r.queryAttrs {
		m.readers.update(r.readerKey(parameterOf(attr))+r.Name, r, sign)
	}
	m.readsQuery = !m.readers.isEmpty()
	if r.hasFolded() {
		m.folded += sign
	}
	m.uses = usedFields{}
	for _, s := range slices.Concat(m.limits.shapes, m.exemptions.shapes, m.prices.shapes) {
		m.uses.client = m.uses.client || s.client
		m.uses.tier = m.uses.tier || s.tier
		m.uses.endpoint = m.uses.endpoint || s.endpoint != anyEndpoint
		m.uses.wildcard = m.uses.wildcard || s.endpoint >= 0
	}
}

// lookup holds a request and the values that are computed once for searching the index.
type lookup struct {
	*Request
	seed         maphash.Seed
	method, path []byte
	client, tier uint64 // hashes of the request's client and tier

	loose   bool // path is folded, so it is compared with folded patterns
	folding folding
}

// init fills p for req. It computes only those values that a policy of m needs.
func (p *lookup) init(m *matcher, req *Request) {
	p.Request, p.seed = req, m.seed
	if m.uses.endpoint {
		p.method, p.path = splitEndpoint(req.Endpoint)
	}
	if m.uses.client {
		p.client = maphash.Bytes(m.seed, req.Client)
	}
	if m.uses.tier && len(req.Tier) > 0 {
		p.tier = hashTier(m.seed, req.Tier)
	}
}

func (m *matcher) lookup(req *Request) *lookup {
	p := &lookup{}
	p.init(m, req)
	return p
}

// matchesEndpoint reports whether the request's method and path match endpoint.
func (p *lookup) matchesEndpoint(endpoint *pattern) bool {
	if p.loose {
		return p.folding.matches(endpoint, p.method, p.path)
	}
	return len(p.Endpoint) > 0 && endpoint.matches(p.method, p.path, false)
}

// keepBest returns the matches of the best level among best and those of list, which is sorted by sortKey.
// In a named scope, it leaves out some that lose to another by name alone.
func (p *lookup) keepBest(best, list []*combination) []*combination {
	for _, c := range list {
		if len(best) > 0 && best[0].level() < c.level() {
			break
		}
		// To skip the comparison saves two cache misses.
		if c.implied && !c.certain && !c.rule.appliesTo(p.Request) || !c.implied && !c.matches(p) {
			continue
		}
		if len(best) > 0 && c.level() < best[0].level() {
			best = best[:0]
		}
		if best = append(best, c); !c.stacks && !c.ranged {
			break // the others of this rank have the same shape, and so no range either
		}
	}
	return best
}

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

// Answer is the decision of one of the policies that apply to a request.
type Answer struct {
	Scope    string
	Decision limit.Decision
}

// Tightest returns the index of the most restrictive answer, or -1 if there are no answers. That
// is the denial with the longest wait, where a wait of -1 means forever. If all answers allow, it
// is the one with the smallest remaining fraction of its limit. The scope name breaks ties.
func Tightest(answers []Answer) int {
	best := -1
	for i := range answers {
		if best < 0 || answers[i].tighter(&answers[best]) {
			best = i
		}
	}
	return best
}

func (a *Answer) tighter(b *Answer) bool {
	x, y := &a.Decision, &b.Decision
	switch denied := x.Allowed == 0; {
	case denied != (y.Allowed == 0):
		return denied
	case denied:
		// The unsigned comparison makes -1 (wait forever) the longest wait.
		if x.WaitMS != y.WaitMS {
			return uint64(x.WaitMS) > uint64(y.WaitMS)
		}
	default:
		// Compare x.Remaining/x.Limit with y.Remaining/y.Limit by cross-multiplying in 128 bits.
		xHi, xLo := bits.Mul64(uint64(x.Remaining), uint64(y.Limit))
		yHi, yLo := bits.Mul64(uint64(y.Remaining), uint64(x.Limit))
		if xHi != yHi {
			return xHi < yHi
		}
		if xLo != yLo {
			return xLo < yLo
		}
	}
	return strings.Compare(a.Scope, b.Scope) < 0
}
