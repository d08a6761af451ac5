package node

import (
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// newBoottime returns the clock, in nanoseconds, that times a node's lease (its temporary right to
// serve its slots). Unlike Go's monotonic clock, it keeps counting while the machine is suspended.
func newBoottime() func() int64 {
	start := time.Now() //nolint:forbidigo // this is the system's clock
	c := &bootClock{kernel: kernelBoottime, cheap: func() (date, elapsed time.Duration) {
		now := time.Now() //nolint:forbidigo // as above
		return time.Duration(now.UnixNano()), now.Sub(start)
	}}
	return c.now
}

func kernelBoottime() time.Duration {
	var now unix.Timespec
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, &now) != nil {
		// Serving slots without a clock is unsafe. A time far in the future expires the node's
		// lease, its right to serve them.
		return 1 << 62
	}
	return time.Duration(now.Nano())
}

const (
	// bootPrecision is how far a bootClock may lag. A lease ends fifty times as long before its grants.
	bootPrecision = time.Millisecond
	// bootRecheck limits how long a step of the date can hide a suspend of exactly the same length.
	bootRecheck = 10 * time.Millisecond
)

// bootClock follows CLOCK_BOOTTIME, whose reading is a system call, by the date and the monotonic clock, whose reading is none.
// CLOCK_BOOTTIME gains on the monotonic clock only in a suspend, and the date then gains as much. So it needs
// no new reading while the other two keep their distance.
type bootClock struct {
	kernel func() time.Duration
	cheap  func() (date, elapsed time.Duration)
	last   atomic.Pointer[bootReading]
}

// bootReading has the leads of the other clocks over the monotonic one.
type bootReading struct {
	elapsed            time.Duration
	dateLead, bootLead time.Duration
}

func (c *bootClock) now() int64 {
	last := c.last.Load()
	date, elapsed := c.cheap()
	if last != nil && (date-elapsed-last.dateLead).Abs() < bootPrecision/2 && elapsed-last.elapsed < bootRecheck {
		return int64(elapsed + last.bootLead)
	}
	boot := c.kernel()
	_, after := c.cheap()
	if interrupted := after-elapsed > bootPrecision/2; interrupted {
		return int64(boot)
	}
	next := &bootReading{elapsed: after, dateLead: date - elapsed, bootLead: boot - after}
	if last != nil {
		next.bootLead = max(next.bootLead, last.bootLead) // the true lead never shrinks, and the clock must not go back
	}
	c.last.CompareAndSwap(last, next)
	return int64(after + next.bootLead)
}
