package main

import (
	"os"
	"runtime"
)

// reserveProcs raises GOMAXPROCS by the number of event loops that serve client connections. A loop
// that waits in the kernel keeps its processor for a while, and needs one when it returns. Without
// the extra processors, journal writes, traffic between nodes and the loops would delay each other
// by up to 10 ms. A GOMAXPROCS from the environment is raised only if it leaves no processor for
// other goroutines.
func reserveProcs(loops int) {
	if loops == 0 {
		return
	}
	procs := max(runtime.GOMAXPROCS(0), loops+1)
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.SetDefaultGOMAXPROCS()
		procs = runtime.GOMAXPROCS(0) + loops
	}
	runtime.GOMAXPROCS(procs)
}
