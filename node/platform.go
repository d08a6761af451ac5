package node

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/rlserver/rlserver/cluster"
	"github.com/rlserver/rlserver/snapshot"
)

// Platform provides clocks, files and sockets, so that tests can replace them. A nil field
// gets its value from SystemPlatform.
type Platform struct {
	Now      func() time.Time     // must include a monotonic reading, as time.Now does
	Date     func() int64         // the system's date in Unix nanoseconds; nil means that of Now
	Boottime func() int64         // the clock for leases, in nanoseconds
	CPU      func() time.Duration // the CPU time that the process has used
	Serving  *cluster.Serving     // lets tests observe when the node may serve each slot
	Storing  func()               // called before each write to the Raft log
	Files    func(dir string) snapshot.FS
	Listen   func(ctx context.Context, network, addr string) (net.Listener, error)
	Dial     func(ctx context.Context, network, addr string) (net.Conn, error)

	// ForwardTimeout is cluster.Config.ForwardTimeout. Tests in real time raise it, because a busy
	// machine can delay a reply for longer than the default.
	ForwardTimeout time.Duration
	// HomeAfter is cluster.Config.HomeAfter. The random test lowers it, so that homes come and go among its faults.
	HomeAfter time.Duration
}

// SystemPlatform returns the clocks, files and sockets of the operating system.
func SystemPlatform() Platform { return Platform{}.withDefaults() }

func (p Platform) withDefaults() Platform {
	if p.Now == nil {
		p.Now = time.Now
	}
	if p.Boottime == nil {
		p.Boottime = newBoottime()
	}
	if p.CPU == nil {
		p.CPU = cpuTime
	}
	if p.Files == nil {
		p.Files = func(dir string) snapshot.FS { return snapshot.Dir(dir) }
	}
	if p.Listen == nil {
		p.Listen = new(net.ListenConfig).Listen
	}
	if p.Dial == nil {
		p.Dial = new(net.Dialer).DialContext
	}
	return p
}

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
