// Package address makes one key of all the ways to write a client's address.
package address

import (
	"net"
	"net/netip"
	"strings"
)

// Parse reads an address with or without a port, brackets and a zone. IPv4 in IPv6
// is IPv4. The port may be any text, because proxies may obfuscate it (RFC 7239).
func Parse(text string) (netip.Addr, bool) {
	if host, _, err := net.SplitHostPort(text); err == nil {
		text = host
	}
	addr, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(text, "["), "]"))
	return addr.WithZone("").Unmap(), err == nil
}

// Key is the address or, of IPv6, its /64: that is what one customer gets.
func Key(addr netip.Addr) string {
	if addr.Is4() {
		return addr.String()
	}
	prefix, _ := addr.Prefix(64) // an IPv6 address has one
	return prefix.String()
}
