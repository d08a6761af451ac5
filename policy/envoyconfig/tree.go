package envoyconfig

import (
	"cmp"
	"errors"
	"math"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rlserver/rlserver/limit"
)

const (
	// maxNodes limits the nodes of one Parse, because a few aliases can describe millions.
	maxNodes = 200_000
	// maxSearches limits the sibling patterns of one key that have text between two stars, because
	// each of them may search the whole value of an entry.
	maxSearches = 1000
	// maxPath is the length, in bytes, at which the path in Rule.Label is cut.
	maxPath = 256
)

// readLevel adds the nodes of a descriptors list to l, which may be nil, and returns the result.
// path is the path of their parent, and depth is 1 at the top.
func (p *parser) readLevel(d *Domain, l level, list field, path string, depth int) level {
	for _, item := range p.list(list) {
		if depth > maxDepth {
			p.failf(list.line, "descriptors are nested more than %d levels deep", maxDepth)
		}
		if p.nodes++; p.nodes > maxNodes {
			p.failf(item.Line, "there are more than %d descriptors, counting every use of an alias", maxNodes)
		}
		if p.err != nil {
			break
		}
		if l == nil {
			l = level{}
		}
		key, n := p.readNode(d, item, path, depth)
		p.insert(l, key, n)
		d.nodes++
	}
	return l
}

func (p *parser) readNode(d *Domain, item *yaml.Node, path string, depth int) (key string, n *node) {
	fields := p.readFields(item, inDescriptor)
	key = p.text(fields["key"])
	n = &node{value: p.text(fields["value"]), shared: p.boolean(fields["share_threshold"]), line: item.Line}
	shadow, quota := p.boolean(fields["shadow_mode"]), p.boolean(fields["quota_mode"])
	switch {
	case key == "":
		p.failf(item.Line, "key is missing or empty; every descriptor needs one")
	case d.HidesAPIKey(key):
		p.failf(fields["key"].line, "key %s holds API keys, which rlserver renames; write key: %s", quote(key), APIKey)
	case n.shared && !strings.Contains(n.value, "*"):
		p.failf(fields["share_threshold"].line, "share_threshold needs a value with *, got %s", quote(n.shown(key)))
	case quota && d.ChargeAllowed:
		p.failf(fields["quota_mode"].line, "quota_mode cannot be used in a domain with charge: allowed")
	case strings.Contains(key, "*"):
		p.warnf(fields["key"].line, "key %s matches only itself: * is a wildcard only in a value", quote(key))
	}
	p.checkUnused(d, fields)
	d.CountsSecrets = d.CountsSecrets || IsSecret(key)
	path = extendPath(path, key, n.shown(key))
	if f := fields["rate_limit"]; f.given() {
		n.rule = p.readRule(d, f, path)
		n.rule.Shadow, n.rule.Quota = shadow, quota
	}
	n.children = p.readLevel(d, nil, fields["descriptors"], path, depth+1)
	return key, n
}

// checkUnused checks the fields that only affect the statistics and the dynamic metadata of
// envoyproxy/ratelimit. It warns once for each field and domain, because many files repeat them in
// every node.
func (p *parser) checkUnused(d *Domain, fields map[string]field) {
	for _, word := range []string{"detailed_metric", "value_to_metric", "metadata"} {
		f := fields[word]
		if !f.given() {
			continue
		}
		reason := "metrics never contain the values of requests"
		if word == "metadata" {
			reason = "replies have no dynamic metadata"
			p.isMapping(f.value, word)
		} else {
			p.boolean(f)
		}
		if settings := p.drafts[d.Name].settings; !settings[word].given() {
			settings[word] = f
			p.warnf(f.line, "%s has no effect in domain %s: %s", word, quote(d.Name), reason)
		}
	}
}

// insert adds a node to a level, unless it has a node with the same key and value.
func (p *parser) insert(l level, key string, n *node) {
	s := l[key]
	if s == nil {
		s = &siblings{byValue: map[string]*node{}}
		l[key] = s
	}
	if first := s.byValue[n.value]; first != nil {
		value := "no value"
		if n.value != "" {
			value = "value " + quote(n.shown(key))
		}
		p.failf(n.line, "key %s with %s is at this level twice; the first is in line %d", quote(key), value, first.line)
	}
	s.byValue[n.value] = n
	if !strings.Contains(n.value, "*") {
		return
	}
	added := newPattern(n)
	s.patterns = append(s.patterns, added)
	if len(added.inner) > 0 {
		if s.searches++; s.searches > maxSearches {
			p.failf(n.line, "key %s has more than %d values with text between two *, such as %s", quote(key), maxSearches, quote(n.value))
		}
	}
}

// extendPath returns the path of a node, such as plan=free,user, from the path of its parent.
func extendPath(path, key, value string) string {
	if path != "" {
		path += ","
	}
	path += key
	if value != "" {
		path += "=" + value
	}
	if len(path) > maxPath {
		return strings.ToValidUTF8(path[:maxPath], "") + "..."
	}
	return path
}

// readRule compiles a rate_limit. path is the path of its node.
func (p *parser) readRule(d *Domain, f field, path string) *Rule {
	fields := p.readFields(f.value, inRateLimit)
	r := &Rule{Name: p.text(fields["name"]), Unlimited: p.boolean(fields["unlimited"])}
	r.Label = cmp.Or(r.Name, path)
	r.Replaces = p.readReplaces(fields["replaces"], r.Name)
	requests := p.number(fields["requests_per_unit"], 0, math.MaxUint32)
	if r.Unlimited {
		for _, word := range []string{"unit", "unit_multiplier", "algo", "burst"} {
			if f := fields[word]; p.text(f) != "" {
				p.failf(f.line, "%s %s cannot be used with unlimited: true", word, describe(f.value))
			}
		}
		return r
	}
	if !fields["unit"].given() {
		p.failf(f.line, "rate_limit needs a unit (%s), or unlimited: true", oneOf(unitNames()))
		return r
	}
	r.Requests, r.Unit = uint32(requests), Second+Unit(p.choice(fields["unit"], unitNames()...))
	multiplier := p.number(fields["unit_multiplier"], 1, limit.MaxWindow/r.Unit.Length())
	r.Multiplier = uint32(multiplier)
	r.Spec = p.readSpec(d, fields, requests, r.Unit.Length()*max(multiplier, 1))
	return r
}

func unitNames() (names []string) {
	for u := Second; u <= Year; u++ {
		names = append(names, u.String())
	}
	return names
}

// readReplaces returns the names in a replaces list. own is the name of the list's rule.
func (p *parser) readReplaces(list field, own string) (names []string) {
	for _, item := range p.list(list) {
		name := p.text(p.readFields(item, inReplaces)["name"])
		switch name {
		case "":
			p.failf(item.Line, "an item of replaces needs a name that is not empty")
		case own:
			p.failf(item.Line, "replaces has %s, which is the name of its own rate_limit", quote(name))
		}
		names = append(names, name)
	}
	return names
}

// readSpec returns the spec for a number of requests per window, with the algo and burst in fields.
func (p *parser) readSpec(d *Domain, fields map[string]field, requests, window int64) limit.Spec {
	algo, burst := fields["algo"], fields["burst"]
	for _, f := range []field{algo, burst} {
		if f.given() && !d.ChargeAllowed {
			p.failf(f.line, "%s %s needs charge: allowed beside domain", f.word, describe(f.value))
		}
	}
	algorithm := limit.FixedWindow
	if algo.given() {
		all := []limit.Algorithm{limit.TokenBucket, limit.SlidingLog, limit.SlidingWindow, limit.FixedWindow}
		algorithm = all[p.choice(algo, all[0].String(), all[1].String(), all[2].String(), all[3].String())]
	}
	capacity := p.number(burst, 0, math.MaxUint32)
	switch {
	case capacity == 0 || capacity == requests: // the default
	case algorithm != limit.TokenBucket:
		p.failf(burst.line, "burst %d needs algo: %s", capacity, limit.TokenBucket)
	case requests == 0:
		p.failf(burst.line, "burst %d needs a requests_per_unit of at least 1", capacity)
	}
	if requests == 0 { // every algorithm would deny all requests, and only a fixed window can have this limit
		return limit.Spec{Window: window, Algorithm: limit.FixedWindow}
	}
	spec, err := p.bounds.Spec(algorithm, requests, window, capacity)
	if arg, ok := errors.AsType[*limit.ArgError](err); ok {
		f := fields["requests_per_unit"]
		if arg.Arg == "burst" {
			f = burst
		}
		p.failf(f.line, "%s %s", f.word, arg.Msg)
	}
	return spec
}
