// Package faultinject lets a test disturb and observe a server process through
// environment variables. Only tests, and a server built with -tags faultinject, link it.
package faultinject

import (
	"bufio"
	"errors"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
	"unsafe"

	"github.com/rlserver/rlserver/cluster"
	"github.com/rlserver/rlserver/snapshot"
)

// The environment variables that Install reads.
const (
	ServedFile = "TEST_SERVED_FILE" // file to which the server appends a Record for each slot and lease
	KillFile   = "TEST_KILL_FILE"   // file that names the point at which the server kills itself
	ClockRate  = "TEST_CLOCK_RATE"  // how much faster the clocks run, in parts per million
	WallSteps  = "TEST_WALL_STEPS"  // comma-separated offsets through which the wall clock cycles
	DateFile   = "TEST_DATE_FILE"   // file with the offset of the system's date, such as 744h
	PauseFile  = "TEST_PAUSE_FILE"  // while this file exists, the clock for leases stands still
	HomeAfter  = "TEST_HOME_AFTER"  // how long callers must gather at a node before it becomes the home, such as 2s
	Impatient  = "TEST_IMPATIENT"   // if set, a forwarded request times out as in a release
)

// wallStep is the time between two jumps of the server's wall clock. Each jump applies the next
// offset from the environment variable TEST_WALL_STEPS. After the last offset, the list repeats.
const wallStep = 700 * time.Millisecond

// forwardTimeout is how long a forwarded request waits unless TEST_IMPATIENT is set. A busy machine
// can delay a reply for longer than a release waits, and few tests are about that.
const forwardTimeout = 30 * time.Second

// Hooks points to the clocks, callbacks and file system of a node, so that Install can replace them.
type Hooks struct {
	Now      *func() time.Time
	Date     *func() int64
	Boottime *func() int64
	Serving  **cluster.Serving
	Storing  *func()
	Files    *func(dir string) snapshot.FS

	ForwardTimeout *time.Duration
	HomeAfter      *time.Duration
	Simulated      bool // the node runs in the process of a test, in simulated time
}

// Install replaces the hooks that the environment asks for, and lengthens the timeout of forwarded requests
// unless the node is simulated. It panics if a variable is invalid. A simulated node must call ended at its end.
func Install(h Hooks, getenv func(string) string) (ended func() error) {
	ended = func() error { return nil }
	if !h.Simulated && getenv(Impatient) == "" {
		*h.ForwardTimeout = forwardTimeout
	}
	if text := getenv(HomeAfter); text != "" {
		*h.HomeAfter = must(time.ParseDuration(text))
	}
	host, rate := *h.Boottime, int64(0)
	if text := getenv(ClockRate); text != "" {
		rate = must(strconv.ParseInt(text, 10, 64))
		*h.Boottime = func() int64 {
			t := host()
			return t + t/1_000_000*rate
		}
		*h.Now = drifting(*h.Now, rate)
	}
	if name := getenv(PauseFile); name != "" {
		*h.Boottime = pausing(*h.Boottime, name)
	}
	if text := getenv(WallSteps); text != "" {
		*h.Now = stepping(*h.Now, text)
	}
	if name := getenv(DateFile); name != "" {
		now := *h.Now
		*h.Date = func() int64 { return now().Add(must(time.ParseDuration(string(must(os.ReadFile(name)))))).UnixNano() }
	}
	kill := killer(getenv(KillFile))
	if kill != "" {
		files := *h.Files
		*h.Files = func(dir string) snapshot.FS { return killFS{files(dir), kill} }
		*h.Storing = func() { kill.at(PointLog) }
	}
	if name := getenv(ServedFile); name != "" {
		file := must(os.OpenFile(name, os.O_CREATE|os.O_WRONLY|os.O_APPEND|os.O_EXCL, 0o600))
		r := recorder{bufio.NewWriter(file), h.Simulated, host, *h.Boottime, rate, kill}
		ended = func() error { return errors.Join(r.file.Flush(), file.Close()) }
		*h.Serving = &cluster.Serving{Slot: r.slot, Lease: r.lease}
	}
	return ended
}

func drifting(now func() time.Time, rate int64) func() time.Time {
	start := now()
	return func() time.Time {
		elapsed := now().Sub(start)
		return start.Add(elapsed + elapsed/1_000_000*time.Duration(rate))
	}
}

// pausing returns a clock that stands still while the named file exists. If all nodes of a cluster share the
// file, no lease expires during that time, so no stall of the machine can cause a takeover.
func pausing(clock func() int64, name string) func() int64 {
	var mu sync.Mutex
	last := clock()
	shown := last
	return func() int64 {
		mu.Lock()
		defer mu.Unlock()
		now := clock() // read first, so that no time after the file's creation counts
		if _, err := os.Stat(name); err != nil {
			shown += now - last
		}
		last = now
		return shown
	}
}

func stepping(now func() time.Time, list string) func() time.Time {
	var offsets []time.Duration
	for text := range strings.SplitSeq(list, ",") {
		offsets = append(offsets, must(time.ParseDuration(text)))
	}
	start := now()
	return func() time.Time {
		t := now()
		return shiftWall(t, offsets[int(t.Sub(start)/wallStep)%len(offsets)])
	}
}

// shiftWall shifts the wall reading of t by whole seconds and keeps its monotonic
// reading. Package time has no function for that. In the first word of a Time,
// the seconds follow 30 bits of nanoseconds.
func shiftWall(t time.Time, by time.Duration) time.Time {
	*(*uint64)(unsafe.Pointer(&t)) += uint64(int64(by/time.Second)) << 30
	return t
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
