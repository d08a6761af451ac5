package envoyconfig

import (
	"cmp"
	"errors"
	"math"

	"github.com/rlserver/rlserver/limit"
)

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
