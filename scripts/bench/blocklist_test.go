package main

import (
	"net/netip"
	"slices"
	"testing"
)

func TestAddressesCoverTheBlocklist(t *testing.T) {
	list := newBlocklist(1000, 100)
	hit := map[netip.Prefix]bool{}
	for client, text := range list.addresses(2000) {
		addr := netip.MustParseAddr(text)
		contains := func(p netip.Prefix) bool { return p.Contains(addr) }
		ranged := slices.ContainsFunc(list.ranges, contains)
		patterned := slices.ContainsFunc(list.patterns, contains)
		if patterned != inPattern(client) || ranged == patterned {
			t.Fatalf("client %d has %s: in a range %t, in a pattern %t", client, addr, ranged, patterned)
		}
		for _, p := range slices.Concat(list.ranges, list.patterns) {
			if contains(p) {
				hit[p] = true
			}
		}
	}
	if len(hit) != 1100 {
		t.Errorf("the addresses are in %d of 1,100 networks", len(hit))
	}
}
