package main

import (
	"math/bits"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"

	"github.com/gaissmai/bart"
)

// blocklist holds address ranges, and /24 networks that overlap none of them. Every run gets the same.
type blocklist struct {
	ranges, patterns []netip.Prefix
	random           *rand.Rand
}

func newBlocklist(ranges, patterns int) blocklist {
	l := blocklist{random: rand.New(rand.NewPCG(1, 2))}
	seen := map[netip.Prefix]bool{}
	touched := map[netip.Prefix]bool{} // the /24 of each single IPv4 address
	for len(l.ranges) < ranges {
		r := l.randomRange()
		if seen[r] {
			continue
		}
		seen[r] = true
		if r.IsSingleIP() {
			touched[widen(r, 24)] = true
		}
		l.ranges = append(l.ranges, r)
	}
	for len(l.patterns) < patterns {
		p := l.randomNetwork("0.0.0.0/0", 24)
		overlaps := touched[p]
		for length := range 25 {
			overlaps = overlaps || seen[widen(p, length)]
		}
		if !overlaps {
			seen[p] = true
			l.patterns = append(l.patterns, p)
		}
	}
	return l
}

// others returns a blocklist of the same size that overlaps nothing in l.
func (l blocklist) others() blocklist {
	var taken bart.Lite
	for _, p := range slices.Concat(l.ranges, l.patterns) {
		taken.Insert(p)
	}
	draw := func(n int, random func() netip.Prefix) (all []netip.Prefix) {
		for len(all) < n {
			if p := random(); !taken.OverlapsPrefix(p) {
				taken.Insert(p)
				all = append(all, p)
			}
		}
		return all
	}
	return blocklist{
		ranges:   draw(len(l.ranges), l.randomRange),
		patterns: draw(len(l.patterns), func() netip.Prefix { return l.randomNetwork("0.0.0.0/0", 24) }),
	}
}

func widen(p netip.Prefix, length int) netip.Prefix {
	return netip.PrefixFrom(p.Addr(), length).Masked()
}

// randomRange returns 40% /32, 40% /24, 10% /12 to /23, and 10% IPv6.
func (l blocklist) randomRange() netip.Prefix {
	switch n := l.random.IntN(10); {
	case n < 4:
		return l.randomNetwork("0.0.0.0/0", 32)
	case n < 8:
		return l.randomNetwork("0.0.0.0/0", 24)
	case n < 9: // each length is half as frequent as the next
		return l.randomNetwork("0.0.0.0/0", max(12, 23-bits.TrailingZeros64(l.random.Uint64())))
	default:
		lengths := []int{32, 48, 56, 64, 128}
		return l.randomNetwork("2000::/3", lengths[l.random.IntN(len(lengths))])
	}
}

func (l blocklist) randomNetwork(within string, length int) netip.Prefix {
	return netip.PrefixFrom(l.randomAddress(netip.MustParsePrefix(within)), length).Masked()
}

func (l blocklist) randomAddress(within netip.Prefix) netip.Addr {
	b := within.Addr().AsSlice()
	for i := range b {
		fixed := min(8, max(0, within.Bits()-8*i))
		b[i] |= byte(l.random.Uint32()) >> fixed
	}
	addr, _ := netip.AddrFromSlice(b) // b has the length of an address
	return addr
}

// inPattern reports whether a client's address matches a pattern. Otherwise it is in a range.
func inPattern(client int) bool { return client%2 == 1 }

// addresses returns an address for each client, spread evenly over the ranges and the patterns.
func (l blocklist) addresses(clients int) []string {
	all := make([]string, clients)
	for client := range all {
		networks := l.ranges
		if inPattern(client) {
			networks = l.patterns
		}
		all[client] = l.randomAddress(networks[client/2%len(networks)]).String()
	}
	return all
}

func (l blocklist) rangeTexts() (texts []string) {
	for _, r := range l.ranges {
		texts = append(texts, r.String())
	}
	return texts
}

// patternTexts returns texts such as "10.1.2.*".
func (l blocklist) patternTexts() (texts []string) {
	for _, p := range l.patterns {
		texts = append(texts, strings.TrimSuffix(p.Addr().String(), "0")+"*")
	}
	return texts
}
