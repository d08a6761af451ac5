// Package yield has the rule by which background work leaves the CPU to decisions.
//
// Each long loop of the server calls [Slice.Check]. Measure a change with "make bench ARGS=latency".
package yield

import (
	"errors"
	"io"
	"runtime"
	"slices"
	"time"
)

const (
	// sliceDuration is how long background work runs before it yields the CPU. A count of entries
	// would not do, because an entry takes 30 ns, or 10 µs with a page fault.
	sliceDuration = 50 * time.Microsecond

	// goschedEvery is the number of time slices between yields to the Go scheduler. The other
	// slices yield only to the kernel, which is cheaper.
	goschedEvery = 8

	// After a yield, work runs for at least 1/catchUp of the time that it was paused. Otherwise,
	// on a busy machine, a replication scan that is due every 50 ms could take a second.
	catchUp = 4
)

// Slice measures how long background work has run, so that it yields the CPU regularly. The
// zero value starts measuring at the first call of Check. A nil Slice never yields.
//
// The kernel may let a thread run until the next tick, 1 to 10 ms later. With more busy threads
// than cores, clients would otherwise wait that long for a snapshot or a sweep.
type Slice struct {
	began  time.Time
	count  int
	paused time.Duration // how long the last yield lasted
}

// Check yields the CPU if the time slice is used up. Call it only where no decision waits for the caller,
// so with no slot locked.
//
//nolint:forbidigo // real time is used only for scheduling and affects no decision
func (t *Slice) Check() {
	if t == nil {
		return
	}
	if t.began.IsZero() {
		t.began = time.Now()
	}
	ran := time.Since(t.began) // reads only the monotonic clock, so it is cheaper than time.Now
	if ran < max(sliceDuration, t.paused/catchUp) {
		return
	}
	if t.count++; t.count%goschedEvery == 0 {
		Now()
	} else {
		toThreads()
	}
	t.paused = time.Since(t.began) - ran
	t.began = time.Now()
}

// Now yields the CPU to waiting goroutines and, on Linux, to waiting threads.
func Now() {
	runtime.Gosched()
	toThreads()
}

// stepBytes is about what a socket or a hash takes in one time slice.
const stepBytes = 16 << 10

// Write writes b to w in steps, between which it yields.
func Write(w io.Writer, b []byte) (written int, err error) {
	var slice Slice
	for step := range slices.Chunk(b, stepBytes) {
		slice.Check()
		n, err := w.Write(step)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

// ReadAll is io.ReadAll in steps, between which it yields. It begins with room for expected bytes.
func ReadAll(r io.Reader, expected int) ([]byte, error) {
	var slice Slice
	for b := make([]byte, 0, expected+1); ; slice.Check() {
		b = slices.Grow(b, 1)
		n, err := r.Read(b[len(b):min(len(b)+stepBytes, cap(b))])
		b = b[:len(b)+n]
		if errors.Is(err, io.EOF) {
			return b, nil
		}
		if err != nil {
			return b, err
		}
	}
}
