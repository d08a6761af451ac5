// Package background runs goroutines that their owner can stop and wait for. It also holds the real
// clock of the libraries, which have no main function to inject one. Tests control it with testing/synctest.
// A Reminder spaces out warnings, and a Signal wakes goroutines.
package background

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Group is a set of goroutines. It is safe for concurrent use.
type Group struct {
	ctx    context.Context
	cancel context.CancelFunc
	mu     sync.Mutex // keeps tasks from starting after Stop
	tasks  sync.WaitGroup
}

// NewGroup returns a group that accepts tasks until Stop.
func NewGroup() *Group {
	ctx, cancel := context.WithCancel(context.Background())
	return &Group{ctx: ctx, cancel: cancel}
}

// Context returns a context that Stop cancels.
func (g *Group) Context() context.Context { return g.ctx }

// Go runs task in a goroutine. After Stop, it does nothing.
func (g *Group) Go(task func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx.Err() == nil {
		g.tasks.Go(task)
	}
}

// Stop cancels the group's context, without waiting for the tasks.
func (g *Group) Stop() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cancel()
}

// Wait returns when all tasks have returned.
func (g *Group) Wait() { g.tasks.Wait() }

// Now returns the current time.
func Now() time.Time {
	return time.Now() //nolint:forbidigo // see the package comment
}

// HasTime reports whether a delay that starts now ends by the deadline of ctx, if it has one.
func HasTime(ctx context.Context, delay time.Duration) bool {
	deadline, ok := ctx.Deadline()
	return !ok || !Now().Add(delay).After(deadline)
}

// Sleep waits for delay. It returns false if ctx is done first, which it ignores if there is no delay.
func Sleep(ctx context.Context, delay time.Duration) bool {
	if delay <= 0 {
		return true
	}
	select {
	case <-time.After(delay):
		return true
	case <-ctx.Done():
		return false
	}
}

// UntilTick returns the time until the clock shows the next multiple of interval. Tasks that wait for it wake the
// process together, and waking costs an idle node more than its work.
func UntilTick(interval time.Duration) time.Duration {
	return interval - time.Duration(Now().UnixNano())%interval
}

// Every calls task at each multiple of interval, until ctx is done; see UntilTick.
func Every(ctx context.Context, interval time.Duration, task func()) {
	for Sleep(ctx, UntilTick(interval)) {
		task()
	}
}

// Reminder limits a warning that requests cause to one a minute. It is safe for concurrent use.
type Reminder struct{ last atomic.Pointer[time.Time] }

// Due reports whether to warn now. If so, the next minute begins.
func (r *Reminder) Due(now time.Time) bool {
	last := r.last.Load()
	return (last == nil || now.Sub(*last) >= time.Minute) && r.last.CompareAndSwap(last, new(now))
}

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
