package address

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"
)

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
