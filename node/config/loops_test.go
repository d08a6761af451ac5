package config

import (
	"runtime"
	"testing"
)

// Go derives GOMAXPROCS from a container's CPU limit, so the loops must follow it and not the host's cores.
func TestLoopsFollowTheCPULimit(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("event loops need Linux")
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for _, row := range []struct {
		flag        string
		procs, want int
	}{
		{"auto", 1, 1}, {"auto", 2, 1}, {"auto", 5, 2}, {"auto", 16, 8}, {"3", 2, 3}, {"0", 16, 0},
	} {
		runtime.GOMAXPROCS(row.procs)
		cfg, err := Parse([]string{"--loops", row.flag}, environ(nil))
		if err != nil {
			t.Fatal(err)
		}
		if got := cfg.Server(nil).Loops; got != row.want {
			t.Errorf("--loops %s with %d processors: %d loops, want %d", row.flag, row.procs, got, row.want)
		}
	}
}
