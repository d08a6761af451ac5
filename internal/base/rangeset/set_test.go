package rangeset

import (
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
)

// randomNetwork draws from few addresses, so that many ranges lie within each other.
func randomNetwork(random *rand.Rand) netip.Prefix {
	var b [16]byte
	for _, i := range []int{0, 1, 2, 3, 7, 8, 15} {
		b[i] = byte(random.Uint32()) & 0x91
	}
	addr := netip.AddrFrom16(b)
	if random.IntN(2) == 0 {
		addr = netip.AddrFrom4([4]byte(b[:]))
	}
	open := random.IntN(random.IntN(addr.BitLen()+1) + 1)
	return netip.PrefixFrom(addr, addr.BitLen()-open).Masked()
}

func listOf(networks ...netip.Prefix) List {
	var ranges []Range
	for _, network := range networks {
		ranges = append(ranges, Of(network))
	}
	return NewList(ranges)
}

func TestSetAgainstAMap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	model := map[netip.Prefix]bool{}
	var set *Set
	var want []netip.Prefix
	for round := range 150 {
		first := random.IntN(len(want) + 1)
		for _, network := range want[first:min(len(want), first+random.IntN(1<<(round%12)))] {
			delete(model, network)
		}
		for range random.IntN(1 << (round % 11)) {
			model[randomNetwork(random)] = true
		}
		want = slices.SortedFunc(maps.Keys(model), netip.Prefix.Compare)
		list, err := ParseText(listOf(slices.Concat(want, want)...).Text())
		next := set.Apply(set.DiffList(list))
		if err != nil || !slices.Equal(slices.Collect(next.All()), want) || next.Len() != len(want) {
			t.Fatalf("round %d: %s, want %d ranges; %v", round, next, len(want), err)
		}
		if !next.Equal(list.Set()) || !next.Apply(set.Diff(next).Reverse()).Equal(set) {
			t.Fatalf("round %d: the result depends on its way", round)
		}
		set = next
		for range 100 {
			network := randomNetwork(random)
			longest := network.Bits()
			for longest >= 0 && !model[netip.PrefixFrom(network.Addr(), longest).Masked()] {
				longest--
			}
			if got, found := set.Longest(network); found != (longest >= 0) || found && got != longest {
				t.Fatalf("round %d: %s is in /%d (%v), want /%d", round, network, got, found, longest)
			}
			if got := slices.Collect(set.Within(network)); (got != nil) != slices.ContainsFunc(want, network.Overlaps) {
				t.Fatalf("round %d: %v are within %s", round, got, network)
			}
		}
	}
}

func TestChangeSharesTheOtherPages(t *testing.T) {
	var all []netip.Prefix
	for i := range uint32(100_000) {
		all = append(all, netip.PrefixFrom(netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, i*999))), 32))
	}
	set := listOf(all...).Set()
	next := set.Apply(Delta{listOf(all[7], all[70_000]), listOf(netip.MustParsePrefix("1.0.0.0/8"))})
	copied := slices.DeleteFunc(slices.Clone(next.pages), func(page []Range) bool {
		return &set.pages[lastUpTo(set.firsts, &page[0])][0] == &page[0]
	})
	if len(copied) > 3 {
		t.Errorf("three changes copied %d of %d pages", len(copied), len(set.pages))
	}
}

func TestText(t *testing.T) {
	list := listOf(netip.MustParsePrefix("192.0.2.0/24"), netip.MustParsePrefix("2001:db8::1/128"))
	const stored = "packed:AhEYgISAgAyhgICAgID3woBgAYC48Zs (2 ranges, checksum e2cf04ebe0442d7e)"
	if got := list.Text() + " " + list.Set().String(); got != stored {
		t.Errorf("the format has changed: %s", got)
	}
	for end := range len(list.Text()) {
		if _, err := ParseText(list.Text()[:end]); err == nil {
			t.Errorf("the first %d bytes pass", end)
		}
	}
}

func FuzzList(f *testing.F) {
	f.Add(uint8(2), listOf(netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("::1/128")).data)
	f.Add(uint8(2), []byte{32, 1, 32, 0})
	f.Add(uint8(1), []byte{24, 1})
	f.Add(uint8(1), []byte{200, 0, 0})
	f.Fuzz(func(t *testing.T, count uint8, data []byte) {
		list := List{int(count), data}
		set := list.Set()
		if _, err := ParseText(list.Text()); (err == nil) != (set.Len() == list.Len()) {
			t.Errorf("%d of %d ranges: %v", set.Len(), count, err)
		}
		for network := range set.All() {
			if length, _ := set.Longest(network); length != network.Bits() || network != network.Masked() {
				t.Errorf("%s is found as /%d", network, length)
			}
		}
	})
}
