package servertest

import "testing"

// Without the reservation, 200 random ports out of 2,600 would almost certainly contain a duplicate.
func TestFreeAddrIsReserved(t *testing.T) {
	seen := map[string]bool{}
	for range 200 {
		addr := FreeAddr(t)
		if seen[addr] {
			t.Fatalf("got %s twice", addr)
		}
		seen[addr] = true
	}
}
