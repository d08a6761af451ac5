//go:build !linux

package node

import "time"

// newBoottime returns the clock, in nanoseconds, that times a node's lease (its temporary right to
// serve its slots). The clock stops while the machine is suspended, so an expired lease could look
// valid. A cluster must therefore not run on machines that suspend.
func newBoottime() func() int64 {
	begun := time.Now()
	return func() int64 { return int64(time.Since(begun)) + 1 }
}
