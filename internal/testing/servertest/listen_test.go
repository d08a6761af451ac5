package servertest

import (
	"os/exec"
	"runtime"
	"sync"
	"testing"
)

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

func TestFreeAddrWhileProcessesStart(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("stopListening needs Linux")
	}
	var starters sync.WaitGroup
	t.Cleanup(starters.Wait)
	for range 4 {
		starters.Go(func() {
			for t.Context().Err() == nil {
				if err := exec.Command("true").Run(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for range 100 {
		ListenOn(t, FreeAddr(t)).Close()
	}
}
