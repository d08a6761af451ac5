package address

import (
	"net/netip"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/internal/base/rangeset"
)

func TestRangesHoldEachAddressOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		base := rapid.SampledFrom([]string{"0.0.0.0", "255.255.254.0", "2001:db8::"}).Draw(t, "base")
		all := []netip.Addr{netip.MustParseAddr(base)}
		for len(all) < 512 {
			all = append(all, all[len(all)-1].Next())
		}
		ends := rapid.SliceOfN(rapid.IntRange(0, len(all)-1), 6, 6).Draw(t, "ends")
		texts := func(pair int) (texts []string) {
			for _, network := range Between(all[ends[2*pair]], all[ends[2*pair+1]]) {
				texts = append(texts, FormatRange(network))
			}
			return texts
		}
		set := func(texts []string) *rangeset.Set { return rangeset.Parse(texts, ParseRange).Set() }
		both := set(append(texts(0), texts(1)...)).Intersect(set(texts(2)))
		for i, addr := range all {
			within := func(pair int) bool { return ends[2*pair] <= i && i <= ends[2*pair+1] }
			n := 0
			for _, network := range both {
				if network.Contains(addr) {
					n++
				}
			}
			if want := (within(0) || within(1)) && within(2); n > 1 || want != (n == 1) {
				t.Fatalf("%s is %d times in %v", addr, n, both)
			}
		}
	})
}
