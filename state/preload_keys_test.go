package state

import (
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

// Preloading neither allocates nor changes buckets, for any kind and number of keys.
func TestExpect(t *testing.T) {
	s := newStore(t)
	keys := [][]byte{nil, {}, []byte("known"), []byte("{tag}"), []byte("{"), []byte(strings.Repeat("x", 1000))}
	keys = append(keys, slices.Repeat([][]byte{[]byte("k")}, 100)...)
	decide := func() limit.Decision {
		d, err := s.Decide([]byte("known"), perMinute, take(1), start)
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	before := decide()
	if n := testing.AllocsPerRun(10, func() { s.Expect(keys) }); n > 0 {
		t.Errorf("%.0f allocations", n)
	}
	s.Expect(nil)
	var asks []Ask
	for i, key := range keys {
		asks = append(asks, Ask{Slot: uint16(i * 1000), Key: key, Spec: perMinute})
	}
	if n := testing.AllocsPerRun(10, func() { s.ExpectPolicies(asks) }); n > 0 {
		t.Errorf("%.0f allocations for policies", n)
	}
	s.ExpectPolicies(nil)
	if d := decide(); d.Remaining != before.Remaining-1 || s.Len() != 1 {
		t.Errorf("%+v after %+v, %d keys", d, before, s.Len())
	}
	checkStore(t, s)
}
