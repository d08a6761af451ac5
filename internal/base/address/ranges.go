package address

import (
	"net/netip"
	"sort"
	"strings"
	"unicode"
)

// Between returns the fewest ranges that hold exactly the addresses from first to last. It returns nil if
// last is lower, or of the other IP version.
func Between(first, last netip.Addr) (ranges []netip.Prefix) {
	for first.IsValid() && first.Is4() == last.Is4() && !last.Less(first) {
		bits := sort.Search(first.BitLen(), func(bits int) bool {
			network := netip.PrefixFrom(first, bits)
			return network == network.Masked() && !last.Less(lastOf(network))
		})
		network := netip.PrefixFrom(first, bits)
		ranges = append(ranges, network)
		first = lastOf(network).Next()
	}
	return ranges
}

func lastOf(network netip.Prefix) netip.Addr {
	b := network.Addr().AsSlice()
	for i := range b {
		b[i] |= 0xff >> max(0, network.Bits()-8*i)
	}
	last, _ := netip.AddrFromSlice(b)
	return last
}

// Plain returns an address or a range without what is often copied with it: spaces, quotes and separators, and an
// address's brackets, zone and port. It returns any other text unchanged, such as the name 192.0.2.7:alice.
func Plain(text string) string {
	word := strings.TrimFunc(text, func(c rune) bool {
		return unicode.In(c, unicode.White_Space, unicode.Cf) || strings.ContainsRune(`,;|"'`, c)
	})
	if _, ok := ParseRange(word); ok {
		return word
	}
	if withPort, err := netip.ParseAddrPort(word); err == nil {
		word = withPort.Addr().String()
	}
	if addr, err := netip.ParseAddr(strings.Trim(word, "[]")); err == nil {
		return addr.WithZone("").String()
	}
	return text
}

// ParseListed is ParseRange for an entry of a list. If it is to be blocked, an IPv6 address without a prefix length
// stands for its visitor, which is its /64.
func ParseListed(text string, blocked bool) (netip.Prefix, bool) {
	network, ok := ParseRange(text)
	if blocked && network.Addr().Is6() && !strings.Contains(text, "/") {
		network = netip.PrefixFrom(network.Addr(), KeyBits).Masked()
	}
	return network, ok
}

// FormatListed is the reverse of ParseListed.
func FormatListed(network netip.Prefix, blocked bool) string {
	if blocked && network.Addr().Is6() {
		return network.String()
	}
	return FormatRange(network)
}

// FormatRange leaves out the prefix length of a single address.
func FormatRange(network netip.Prefix) string {
	if network.IsSingleIP() {
		return network.Addr().String()
	}
	return network.String()
}
