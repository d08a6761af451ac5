package policy

import (
	"cmp"
	"hash/maphash"
	"net/netip"
	"strings"
)

// shape says how the index stores a combination: which fields it hashes to find a group, and by which
// field it searches within that group.
type shape struct {
	client   bool   // CLIENT is a text
	tier     bool   // there is a TIER
	endpoint int    // path segments before the first wildcard, or anyEndpoint or wholeEndpoint
	attrs    string // names of the ATTRs that are texts, each followed by a comma

	searched string // the field whose range or literal start is searched; empty if there is none
	byRange  bool
}

const (
	anyEndpoint   = -1 // there is no ENDPOINT
	wholeEndpoint = -2 // the ENDPOINT has no wildcard
)

// hashesFields reports whether the key of a group depends on the request.
func (s *shape) hashesFields() bool {
	return s.client || s.tier || s.endpoint != anyEndpoint || s.attrs != ""
}

func (s *shape) compare(o *shape) int {
	return cmp.Or(strings.Compare(s.attrs, o.attrs), cmp.Compare(s.endpoint, o.endpoint),
		cmp.Compare(rank(o.client), rank(s.client)), cmp.Compare(rank(o.tier), rank(s.tier)),
		strings.Compare(s.searched, o.searched), cmp.Compare(rank(o.byRange), rank(s.byRange)))
}

// salt returns the initial hash value for the keys of the shape's groups.
func (s *shape) salt(seed maphash.Seed) uint64 { return maphash.Comparable(seed, *s) }

// mix combines the running hash h with the hash of another field.
func mix(h, part uint64) uint64 {
	h = (h ^ part) * 0x9e3779b97f4a7c15 // multiplying by an odd number loses no information
	return h ^ h>>29
}

// place is the position of a list of candidates in the index.
type place struct {
	shape
	key     uint64       // of the groups
	scope   string       // of the group among them
	network netip.Prefix // if byRange is set
	start   string       // the literal start, if another field is searched
}

// place returns where the index stores c, given its endpoint or a folded form of that.
func (c *combination) place(seed maphash.Seed, endpoint *pattern) place {
	at := place{shape: shape{endpoint: anyEndpoint}, scope: c.rule.Scope}
	hashed := make([]string, 0, 4)
	for _, x := range c.conditions {
		switch {
		case x.endpoint != nil:
			if at.endpoint = endpoint.literals; endpoint.exact() {
				at.endpoint = wholeEndpoint
			}
			start, _ := leadingSegments([]byte(endpoint.path), endpoint.literals) // every matching path has it
			hashed = append(hashed, string(start))
			continue
		case x.form != textForm:
			continue
		case x.field == attrClient:
			at.client = true
		case x.field == attrTier:
			at.tier = true
		default:
			at.attrs += x.field + ","
		}
		hashed = append(hashed, x.key())
	}
	c.chooseSearched(&at, endpoint)
	at.key = at.salt(seed)
	for _, value := range hashed {
		at.key = mix(at.key, maphash.String(seed, value))
	}
	return at
}

// chooseSearched selects the range or literal start that probably sets c apart best: the one from the
// longest list, and then the one with the most bits. Policies often share an endpoint, so it comes last.
func (c *combination) chooseSearched(at *place, endpoint *pattern) {
	bestValues, bestBits := 0, 0
	for i, x := range c.conditions {
		start, bits := "", x.network.Bits()
		switch {
		case x.form == globForm:
			start = x.text[:strings.IndexAny(x.text, "*?")]
			bits = 8 * len(start)
		case x.endpoint != nil && !endpoint.exact() && isPartial(endpoint.segments[endpoint.literals]):
			start, _, _ = strings.Cut(endpoint.path, "*")
		}
		values := len(c.rule.lists[i])
		if (start != "" || x.form == rangeForm) && cmp.Or(cmp.Compare(values, bestValues), cmp.Compare(bits, bestBits)) > 0 {
			bestValues, bestBits = values, bits
			at.searched, at.byRange = x.field, x.form == rangeForm
			at.network, at.start = x.network, start
		}
	}
}

// groupKey returns the key of the groups of shape s that may match the request. It hashes the same
// fields in the same order as combination.place. It returns false if the request lacks one of them.
func (p *lookup) groupKey(s *usedShape) (uint64, bool) {
	h := s.salt
	if s.client {
		h = mix(h, p.client)
	}
	if s.tier {
		if len(p.Tier) == 0 {
			return 0, false
		}
		h = mix(h, p.tier)
	}
	if s.endpoint != anyEndpoint {
		path, ok := p.path, len(p.Endpoint) > 0
		if ok && s.endpoint != wholeEndpoint {
			path, ok = leadingSegments(p.path, s.endpoint)
		}
		if !ok {
			return 0, false
		}
		h = mix(h, maphash.Bytes(p.seed, path))
	}
	for names := s.attrs; names != ""; {
		var name string
		name, names, _ = strings.Cut(names, ",")
		value, has := p.attr(name)
		if !has {
			return 0, false
		}
		h = mix(h, maphash.Bytes(p.seed, value))
	}
	return h, true
}
