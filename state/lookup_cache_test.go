package state

import (
	"fmt"
	"testing"
)

// cachedShare returns the share of a slot's entries that are in its lookup cache.
func cachedShare(sl *slot) float64 {
	used := 0
	for _, cell := range sl.cache {
		if cell != 0 {
			used++
		}
	}
	return float64(used) / float64(sl.keys)
}

// The lookup cache holds nearly all keys and stays small, while a slot grows and shrinks.
func TestLookupCacheFollowsTheSlot(t *testing.T) {
	const keys = 4000
	s := newStore(t)
	sl := &s.slots[Slot([]byte("tag"))]
	check := func() {
		if sl.keys >= 100 && (cachedShare(sl) < 0.9 || len(sl.cache) > 8*int(sl.keys)) {
			t.Fatalf("%d keys: %d cells hold %.2f of them", sl.keys, len(sl.cache), cachedShare(sl))
		}
	}
	for i := range keys {
		mustDecide(t, s, fmt.Sprint("{tag}", i), perMinute, take(1), start)
		check()
	}
	for i := range keys {
		s.Reset(fmt.Append(nil, "{tag}", i), start)
		check()
	}
	if sl.cache != nil {
		t.Errorf("an empty slot keeps %d cells", len(sl.cache))
	}
}

// A large slot's new lookup cache starts empty, and lookups fill it.
func TestLookupsFillTheCache(t *testing.T) {
	s := newStore(t)
	sl := &s.slots[Slot([]byte("tag"))]
	for range 2 {
		for i := range 20_000 {
			mustDecide(t, s, fmt.Sprint("{tag}", i), perMinute, take(1), start)
		}
	}
	if share := cachedShare(sl); share < 0.9 {
		t.Errorf("the cache holds %.2f of the keys", share)
	}
	checkStore(t, s)
}

func TestLookupCacheSkipsHighNumbers(t *testing.T) {
	c := make(lookupCache, lookupWays)
	c.put(newItem(0, maxCachedNumber+1))
	c.put(newItem(0, maxCachedNumber))
	if c[0].number() != maxCachedNumber || c[1] != 0 {
		t.Errorf("cells = %x", c)
	}
}
