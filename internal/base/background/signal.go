package background

import "sync/atomic"

// Signal lets goroutines sleep until something happens, so that they need not poll. The zero value is
// ready, and it is safe for concurrent use.
type Signal struct{ next atomic.Pointer[chan struct{}] }

// Next returns a channel that the next Notify closes. Call it before looking for work, or a Notify in
// between is missed.
func (s *Signal) Next() <-chan struct{} {
	for {
		if next := s.next.Load(); next != nil {
			return *next
		}
		s.next.CompareAndSwap(nil, new(make(chan struct{})))
	}
}

// Notify closes the channel of Next. It costs one load if nobody has called Next since the last Notify.
func (s *Signal) Notify() {
	if next := s.next.Load(); next != nil && s.next.CompareAndSwap(next, nil) {
		close(*next)
	}
}
