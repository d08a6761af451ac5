package policy

import (
	"hash/maphash"
	"slices"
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
