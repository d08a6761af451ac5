// Package address finds a client's IP address behind proxies and normalizes it to a rate limit key.
package address

import (
	"net"
	"net/netip"
	"strings"
)

// Parse parses an IP address with an optional port, brackets and zone. It converts IPv4-mapped
// addresses to IPv4. The port may be any text, because proxies may obfuscate it (RFC 7239).
func Parse(text string) (netip.Addr, bool) {
	if host, _, err := net.SplitHostPort(text); err == nil {
		text = host
	}
	addr, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(text, "["), "]"))
	return addr.WithZone("").Unmap(), err == nil
}

// Key returns an IPv4 address as text. For IPv6 it returns the /64 prefix, the usual allocation for
// one customer.
func Key(addr netip.Addr) string {
	if addr.Is4() {
		return addr.String()
	}
	prefix, _ := addr.Prefix(64) // cannot fail for an IPv6 address
	return prefix.String()
}
