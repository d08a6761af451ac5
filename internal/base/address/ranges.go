package address

import (
	"cmp"
	"fmt"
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

// IsWide reports whether a network is wider than /8, or for IPv6 than /16.
func IsWide(network netip.Prefix) bool {
	if network.Addr().Is4() {
		return network.Bits() < 8
	}
	return network.Bits() < 16
}

// CheckWide refuses any wide range. Any other text passes.
func CheckWide(text string) error {
	if network, ok := ParseRange(text); ok && IsWide(network) {
		return cmp.Or(CheckCutOff(text), fmt.Errorf("%s is a large part of all addresses", text))
	}
	return nil
}

// CheckCutOff refuses a wide range that has bits after its prefix. That is what remains of 203.0.113.0/24
// without its last digit. Any other text passes.
func CheckCutOff(text string) error {
	network, ok := ParseRange(text)
	first, _, _ := strings.Cut(text, "/")
	if written, _ := ParseRange(first); ok && IsWide(network) && written.Addr() != network.Addr() {
		return fmt.Errorf("%s looks cut off, and would block all of %s", text, network)
	}
	return nil
}
