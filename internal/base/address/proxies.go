package address

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
)

// Proxies describes the trusted proxies. See httplimit.Proxies for the fields.
type Proxies struct {
	Trusted   []netip.Prefix
	Field     string
	TrustUnix bool
}

// Trusts reports whether addr belongs to a trusted proxy.
func (p Proxies) Trusts(addr netip.Addr) bool {
	return slices.ContainsFunc(p.Trusted, func(prefix netip.Prefix) bool { return prefix.Contains(addr) })
}

// Client returns the last address in list, which proxy has sent, that is not a
// trusted proxy. If that address is missing or hidden, it returns the proxy
// nearest to the client. unreadable is then the element that hides it, if any.
func (p Proxies) Client(proxy netip.Addr, list string) (_ netip.Addr, unreadable string) {
	for list != "" {
		var element string
		if list, element = cutLast(list, ','); element == "" {
			continue
		}
		addr, ok := p.parse(element)
		if !ok {
			return proxy, element
		}
		if !p.Trusts(addr) {
			return addr, ""
		}
		proxy = addr
	}
	return proxy, ""
}

// parse reads one element of the header p.Field.
func (p Proxies) parse(element string) (netip.Addr, bool) {
	switch {
	case strings.EqualFold(p.Field, "Forwarded"):
		element = forwardedFor(element)
	case strings.EqualFold(p.Field, "CloudFront-Viewer-Address"): // it ends in a port, even as 2001:db8::7:443
		element = bracketed(element)
	}
	return Parse(element)
}

// AppendRanges appends the ranges of a list with commas to dst. If ok is false, the entry bad is no range.
func AppendRanges(dst []netip.Prefix, list string) (_ []netip.Prefix, bad string, ok bool) {
	for text := range strings.SplitSeq(list, ",") {
		prefix, ok := ParseRange(strings.TrimSpace(text))
		if !ok {
			return dst, text, false
		}
		dst = append(dst, prefix)
	}
	return dst, "", true
}

// IsSocket reports whether entry is what a proxy sends for a peer on a Unix socket: nothing from
// Caddy, "unix:" from nginx, or "@", which is Go's name for such a peer.
func IsSocket(entry string) bool {
	return entry == "" || entry == "@" || strings.HasPrefix(entry, "unix:")
}

// forwardedFor returns the value of for= in an element of Forwarded (RFC 7239).
func forwardedFor(element string) string {
	for element != "" {
		var pair string
		element, pair = cutLast(element, ';')
		name, value, _ := strings.Cut(pair, "=")
		if strings.EqualFold(strings.TrimSpace(name), "for") {
			return strings.ReplaceAll(strings.Trim(strings.TrimSpace(value), `"`), `\`, "")
		}
	}
	return ""
}

// cutLast splits s at the last sep outside quotes. It reads from the end, so a
// quote that a client left open cannot hide the text that proxies appended.
func cutLast(s string, sep byte) (rest, last string) {
	quoted := false
	for i := len(s) - 1; i >= 0; i-- {
		switch {
		case s[i] == '"':
			quoted = !quoted || strings.HasSuffix(s[:i], `\`)
		case s[i] == sep && !quoted:
			return s[:i], strings.TrimSpace(s[i+1:])
		}
	}
	return "", strings.TrimSpace(s)
}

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
