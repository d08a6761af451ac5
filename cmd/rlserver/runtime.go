package main

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"

	"github.com/rlserver/rlserver/node"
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

// By default, the garbage collector waits until the heap has doubled. Buckets contain few pointers and
// leave little garbage, so collecting much earlier is cheap. The server sets GOGC and not a memory limit,
// because the collector would run without pause once policies or client records outgrew a limit.
const (
	minGCPercent = 5
	maxGCPercent = 100

	// The collector's CPU time is proportional to the allocations divided by GOGC. So GOGC rises by one for
	// each bytesPerPercent that are allocated per second.
	bytesPerPercent = 240 << 10

	// Even a nearly empty node has a heap whose collection takes 10 ms and delays requests. So a heap may grow
	// to smallHeap bytes, as far as that keeps collections secondsApart.
	smallHeap    = 80 << 20
	secondsApart = 10
)

// collectorHook returns the node's Memory hook, which leaves the environment's settings in force.
// If only GOGC is set, the process aims at 1.5 times --max-memory plus 256 MiB.
func collectorHook(getenv func(string) string) func(used, limit int64) {
	switch {
	case getenv("GOMEMLIMIT") != "":
		return nil
	case getenv("GOGC") != "": // it may be off, so something else must start the collector
		var last int64
		return func(_, limit int64) {
			if limit != last {
				last = limit
				debug.SetMemoryLimit(min(limit, math.MaxInt64/2)/2*3 + 256<<20)
			}
		}
	}
	return new(collector).tune
}

// collector sets GOGC, so that the process stays within 1.25 times --max-memory plus 48 MiB, and twice
// what it needs for other data than buckets.
type collector struct {
	allocated float64 // bytes since the start of the process
	rate      float64 // bytes per second, as a moving average
	live      float64 // bytes after the last collection
	percent   int
}

func (c *collector) tune(used, limit int64) {
	read := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(read)
	live, allocated := float64(read[0].Value.Uint64()), float64(read[1].Value.Uint64())
	c.rate += ((allocated-c.allocated)/node.MemoryInterval.Seconds() - c.rate) / 3
	c.allocated = allocated
	collected := live != c.live
	c.live = live
	// GOGC falls only after a collection. Otherwise each pause of the load would start one.
	if percent := gcPercent(live, c.rate, used, limit); percent > c.percent || percent < c.percent && collected {
		c.percent = percent
		debug.SetGCPercent(percent)
	}
}

// gcPercent returns GOGC for a heap with live bytes, if rate bytes are allocated per second and
// buckets use used of limit bytes. It is a multiple of minGCPercent, because each change pauses the process.
func gcPercent(live, rate float64, used, limit int64) int {
	if live == 0 { // before the first collection
		return maxGCPercent
	}
	wanted := max(min(rate/bytesPerPercent, maxGCPercent), 100*min(rate*secondsApart, smallHeap-live)/live)
	room := 100 * (heapFor(limit) - live) / live
	// Other data is full of pointers, so it gets as much room for garbage as by default.
	other := 100 * (live - heapFor(used)) / live
	percent := max(min(wanted, room), other, minGCPercent)
	return int(percent) / minGCPercent * minGCPercent
}

// heapFor returns the heap that a server with this many bytes of buckets may have. The rest of the bound
// is for the program's code and the runtime's own memory.
func heapFor(buckets int64) float64 { return 1.15*float64(buckets) + 16<<20 }
