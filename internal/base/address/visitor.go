package address

import (
	"cmp"
	"net/netip"
	"strings"
)

// Visitor returns the address of the client behind peer, or the zero Addr if none is known. The peer is on
// a Unix socket if unix is true. The function values returns the values of a request header.
func (p Proxies) Visitor(peer string, unix bool, values func(name string) []string) netip.Addr {
	addr, ok := Parse(peer)
	if p.Trusts(addr) || !ok && unix && p.TrustUnix {
		addr, _ = p.Client(addr, strings.Join(values(cmp.Or(p.Field, "X-Forwarded-For")), ","))
	}
	return addr
}

// Spells reports whether client is addr in some spelling. A client such as 192.0.2.7:alice is not,
// although Parse takes any text for a port.
func Spells(client string, addr netip.Addr) bool {
	withoutZone, _, _ := strings.Cut(client, "%")
	if strings.TrimLeft(withoutZone, "0123456789abcdefABCDEF.:[]") != "" {
		return false
	}
	if strings.Count(client, ".") < 3 && strings.Count(client, ":") < 2 {
		return false // Parse would allocate an error
	}
	parsed, ok := Parse(client)
	return ok && parsed == addr
}

// Group widens an IPv4 network to bits4, and an IPv6 network to bits6. It returns false if that
// length is 0.
func Group(network netip.Prefix, bits4, bits6 int) (netip.Prefix, bool) {
	bits := bits6
	if network.Addr().Is4() {
		bits = bits4
	}
	return netip.PrefixFrom(network.Addr(), min(bits, network.Bits())).Masked(), bits != 0
}
