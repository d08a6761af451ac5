package address

import (
	"net/netip"
	"strings"
	"testing"
)

// FuzzParseRange checks that ParseRange accepts what package netip accepts, except for zones, and that
// its result is canonical and agrees with Parse.
func FuzzParseRange(f *testing.F) {
	for _, seed := range []string{"10.1.2.3/8", "::ffff:10.0.0.0/104", "64:ff9b::1.2.3.4", "64:ff9b::/64", "::", "fe80::1%a", "1.2.3.4:80", "user:42"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		_, addrErr := netip.ParseAddr(text)
		_, prefixErr := netip.ParsePrefix(text)
		network, ok := ParseRangeBytes([]byte(text))
		if want := (addrErr == nil || prefixErr == nil) && !strings.Contains(text, "%"); ok != want || ok != network.IsValid() {
			t.Fatalf("%q is %s, %t", text, network, ok)
		}
		if again, _ := ParseRange(network.String()); ok && (again != network || network != network.Masked()) {
			t.Fatalf("%q is %s, and that is %s", text, network, again)
		}
		if addr, _ := ParseBytes([]byte(text)); ok && addrErr == nil && addr != network.Addr() {
			t.Fatalf("%q is the address %s, but the range %s", text, addr, network)
		}
	})
}
