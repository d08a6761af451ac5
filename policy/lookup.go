package policy

import "hash/maphash"

// lookup holds a request and the values that are computed once for searching the index.
type lookup struct {
	*Request
	seed         maphash.Seed
	method, path []byte
	client, tier uint64 // hashes of the request's client and tier

	loose   bool // path is folded, so it is compared with folded patterns
	folding folding
}

// usedFields records which request fields the shapes of a view hash.
type usedFields struct{ client, tier, endpoint, wildcard bool }

func (u *usedFields) add(shapes []usedShape) {
	for i := range shapes {
		u.client = u.client || shapes[i].client
		u.tier = u.tier || shapes[i].tier
		u.endpoint = u.endpoint || shapes[i].endpoint != anyEndpoint
		u.wildcard = u.wildcard || shapes[i].endpoint >= 0
	}
}

// init fills p for req. It computes only those values that a policy of v needs.
func (p *lookup) init(v *View, req *Request) {
	p.Request, p.seed = req, v.seed
	if v.uses.endpoint {
		p.method, p.path = splitEndpoint(req.Endpoint)
	}
	if v.uses.client {
		p.client = maphash.Bytes(v.seed, req.Client)
	}
	if v.uses.tier && len(req.Tier) > 0 {
		p.tier = hashTier(v.seed, req.Tier)
	}
}

func (v *View) lookup(req *Request) *lookup {
	p := &lookup{}
	p.init(v, req)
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
