package server

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/resp"
)

// loops is a set of event loops, which serve connections without a goroutine for each. A loop polls
// all its sockets at once and runs the commands that have arrived.
//
// A loop must never block on one client. Before its goroutine blocks, it hands the loop to another
// goroutine and serves only that connection until it is idle. The same blocking connection code
// therefore works with and without event loops.
type loops struct {
	all     []*loop
	next    atomic.Uint32 // round-robin counter for assigning connections to loops
	running sync.WaitGroup
	stopped chan struct{}

	watcherAsleep atomic.Bool // the watchSlow goroutine sleeps until a loop has work
	wakeWatcher   chan struct{}

	mu          sync.Mutex
	idleRunners []chan *loop // one channel per goroutine that is waiting to run a loop
	closed      bool         // stop was called, so idle goroutines must exit
}

// maxIdleRunners limits the idle goroutines kept for running event loops. Reusing them avoids
// growing a new stack whenever a blocking connection hands its loop to another goroutine.
const maxIdleRunners = 64

// loop is one event loop. One goroutine runs it at a time.
type loop struct {
	loops  *loops
	poller poller
	// ready holds the polled connections that are not yet served. A goroutine that takes over the
	// loop continues with them.
	ready []*conn
	// inputs[served:] holds what readAhead has read from the first connections in ready.
	inputs []input
	served int
	group  resp.Group

	// serveSeq is incremented before and after a connection is served, so it is odd meanwhile. When
	// handOff moves the loop to another goroutine, it makes the second increment early. That tells
	// the previous goroutine that it no longer runs the loop.
	serveSeq atomic.Uint64

	// shouldYield makes the loop call reschedule before its next poll.
	shouldYield atomic.Bool
}

// poller reports which sockets are ready for I/O.
type poller interface {
	// add takes ownership of the connection's socket and closes its net.Conn.
	add(c *conn) (descriptor, error)
	// wait blocks until it can return at least one connection that may be ready. After stop it
	// returns no connections.
	wait() []*conn
	stop()
}

// maxReady is the maximum number of socket events that one poll returns.
const maxReady = 256

// newLoops starts n event loops and the goroutine that watches them for slow commands.
func newLoops(n int, newPoller func() (poller, error)) (*loops, error) {
	ls := &loops{stopped: make(chan struct{}), wakeWatcher: make(chan struct{}, 1)}
	for range n {
		p, err := newPoller()
		if err != nil {
			ls.stop()
			return nil, err
		}
		l := &loop{loops: ls, poller: p}
		ls.all = append(ls.all, l)
		ls.startRunner(l)
	}
	ls.running.Go(ls.watchSlow)
	return ls, nil
}

// stop ends all event loops and waits for their goroutines. All connections must be closed already.
func (ls *loops) stop() {
	close(ls.stopped)
	for _, l := range ls.all {
		l.poller.stop()
	}
	ls.mu.Lock()
	ls.closed = true
	for _, runner := range ls.idleRunners {
		runner <- nil
	}
	ls.idleRunners = nil
	ls.mu.Unlock()
	ls.running.Wait()
}

// startRunner runs the event loop l on an idle goroutine, or on a new one if none is idle.
func (ls *loops) startRunner(l *loop) {
	ls.mu.Lock()
	if n := len(ls.idleRunners); n > 0 {
		ls.idleRunners[n-1] <- l // cannot block: the channel is buffered and empty
		ls.idleRunners = ls.idleRunners[:n-1]
		ls.mu.Unlock()
		return
	}
	ls.mu.Unlock()
	ls.running.Go(func() {
		next := make(chan *loop, 1)
		for l := l; l != nil; l = ls.awaitLoop(next) {
			l.run()
		}
	})
}

// awaitLoop blocks an idle goroutine until it is given an event loop to run. It returns nil if the
// goroutine should exit.
func (ls *loops) awaitLoop(next chan *loop) *loop {
	ls.mu.Lock()
	if ls.closed || len(ls.idleRunners) == maxIdleRunners {
		ls.mu.Unlock()
		return nil
	}
	ls.idleRunners = append(ls.idleRunners, next)
	ls.mu.Unlock()
	return <-next
}

// pick returns the event loop for a new connection, in round-robin order.
func (ls *loops) pick() *loop { return ls.all[int(ls.next.Add(1))%len(ls.all)] }

// run serves connections until the loop is handed to another goroutine or stopped.
//
// run calls reschedule before its first poll. The command that caused the hand-off may have woken
// goroutines on this processor, and during the poll only another thread could run them.
//
// run also calls reschedule every few milliseconds. If a goroutine is not rescheduled for 10 ms, the
// Go runtime takes its processor away at the next system call. The runtime then wastes CPU time by
// checking again thousands of times per second.
func (l *loop) run() {
	l.shouldYield.Store(true)
	for seq := l.serveSeq.Load(); ; seq += 2 {
		if len(l.ready) == 0 {
			if l.shouldYield.Load() {
				l.shouldYield.Store(false)
				reschedule()
			}
			if l.ready = l.poller.wait(); len(l.ready) == 0 {
				return
			}
		}
		c, in, claimed := l.next()
		l.serveSeq.Store(seq + 1)
		if l.loops.watcherAsleep.Load() {
			l.loops.wake()
		}
		if claimed {
			c.serveInput(l, seq+1, in)
		} else {
			c.serveReady(l, seq+1)
		}
		if !l.serveSeq.CompareAndSwap(seq+1, seq+2) {
			return
		}
	}
}

// handOff moves the event loop to another goroutine, so that one connection does not delay the
// others. seq is the loop's serveSeq when it began serving that connection. If the loop has
// finished with the connection or has already moved, handOff does nothing.
func (l *loop) handOff(seq uint64) {
	if l.serveSeq.CompareAndSwap(seq, seq+1) {
		l.loops.startRunner(l)
	}
}

// slowCheckInterval is how often watchSlow checks the event loops. A command that is slow, or waits
// for a lock or the disk, delays its loop's other connections for at most two intervals.
const slowCheckInterval = 2 * time.Millisecond

// watchSlow moves an event loop to another goroutine if one connection has occupied it since the
// previous check.
func (ls *loops) watchSlow() {
	seen := make([]uint64, len(ls.all))
	const (
		sleepAfter = 8 // checks without activity before this goroutine sleeps
		yieldEvery = 3 // a busy event loop is told to call reschedule at every third check
	)
	tick := time.NewTicker(slowCheckInterval)
	defer tick.Stop()
	for checks, unchanged := 0, 0; ; checks++ {
		select {
		case <-ls.stopped:
			return
		case <-tick.C:
		}
		unchanged++
		for i, l := range ls.all {
			seq := l.serveSeq.Load()
			if seq != seen[i] {
				seen[i], unchanged = seq, 0
				if checks%yieldEvery == 0 {
					l.shouldYield.Store(true)
				}
			} else if seq%2 == 1 {
				l.handOff(seq)
			}
		}
		if unchanged >= sleepAfter {
			tick.Stop()
			ls.sleep(seen)
			tick.Reset(slowCheckInterval)
			unchanged = 0
		}
	}
}

// sleep pauses watchSlow, to save CPU time on an idle server, until an event loop serves a
// connection or the loops stop.
func (ls *loops) sleep(seen []uint64) {
	ls.watcherAsleep.Store(true)
	for i, l := range ls.all {
		if l.serveSeq.Load() != seen[i] {
			ls.wake()
		}
	}
	select {
	case <-ls.wakeWatcher:
	case <-ls.stopped:
	}
}

func (ls *loops) wake() {
	if ls.watcherAsleep.CompareAndSwap(true, false) {
		ls.wakeWatcher <- struct{}{} // cannot block: only the CompareAndSwap winner sends
	}
}
