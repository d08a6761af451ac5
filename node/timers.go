package node

import (
	"sync"
	"time"
)

// timerSet tracks the timers of the commands, so that none outlives the node.
// CLIENT PAUSE, for example, can set one for hours.
type timerSet struct {
	mu      sync.Mutex
	pending map[*time.Timer]struct{}
	closed  bool
	running sync.WaitGroup
}

// after implements commands.Config.After. It calls do after nanos nanoseconds, or as soon as the
// set is closed.
func (s *timerSet) after(nanos int64, do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		go do()
		return
	}
	if s.pending == nil {
		s.pending = map[*time.Timer]struct{}{}
	}
	s.running.Add(1)
	var timer *time.Timer
	timer = time.AfterFunc(time.Duration(nanos), func() {
		defer s.running.Done()
		s.mu.Lock()
		delete(s.pending, timer)
		s.mu.Unlock()
		do()
	})
	s.pending[timer] = struct{}{}
}

// close fires all timers now and waits for their functions. Later timers fire at once.
// Canceling them instead would leave the requests that they wake waiting forever.
func (s *timerSet) close() {
	s.mu.Lock()
	s.closed = true
	for timer := range s.pending {
		if timer.Stop() {
			timer.Reset(0)
		}
	}
	s.mu.Unlock()
	s.running.Wait()
}
