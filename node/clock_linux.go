package node

import "golang.org/x/sys/unix"

// newBoottime returns the clock, in nanoseconds, that times a node's lease (its temporary right to
// serve its slots). Unlike Go's monotonic clock, it keeps counting while the machine is suspended.
func newBoottime() func() int64 {
	return func() int64 {
		var now unix.Timespec
		if unix.ClockGettime(unix.CLOCK_BOOTTIME, &now) != nil {
			// Serving slots without a clock is unsafe. A time far in the future expires the node's
			// lease, its right to serve them.
			return 1 << 62
		}
		return now.Nano()
	}
}
