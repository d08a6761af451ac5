package address

import (
	"net/netip"
	"slices"
	"sort"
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

// Set holds sorted ranges that do not overlap.
type Set []netip.Prefix

// NewSet returns the addresses and ranges among texts.
func NewSet(texts []string) (set Set) {
	var all []netip.Prefix
	for _, text := range texts {
		if network, ok := ParseRange(text); ok {
			all = append(all, network)
		}
	}
	slices.SortFunc(all, netip.Prefix.Compare) // a range precedes those within it
	for _, network := range all {
		if len(set) == 0 || !set[len(set)-1].Overlaps(network) {
			set = append(set, network)
		}
	}
	return set
}

// Intersect returns the addresses that are in both sets.
func (s Set) Intersect(other Set) (both Set) {
	if len(s) > len(other) {
		return other.Intersect(s)
	}
	for _, network := range s {
		i, _ := slices.BinarySearchFunc(other, network, netip.Prefix.Compare)
		if i > 0 && other[i-1].Overlaps(network) {
			both = append(both, network)
		}
		for ; i < len(other) && other[i].Overlaps(network); i++ {
			both = append(both, other[i])
		}
	}
	return both
}

// FormatRange leaves out the prefix length of a single address.
func FormatRange(network netip.Prefix) string {
	if network.IsSingleIP() {
		return network.Addr().String()
	}
	return network.String()
}
