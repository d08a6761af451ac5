package background

import (
	"sync/atomic"
	"time"
)

// Reminder limits a warning that requests cause to one a minute. It is safe for concurrent use.
type Reminder struct{ last atomic.Pointer[time.Time] }

// Due reports whether to warn now. If so, the next minute begins.
func (r *Reminder) Due(now time.Time) bool {
	last := r.last.Load()
	return (last == nil || now.Sub(*last) >= time.Minute) && r.last.CompareAndSwap(last, new(now))
}
