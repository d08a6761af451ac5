package server

import (
	"net"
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
	users   atomic.Int64 // the Server, and each polledSocket; see release
	started time.Time    // the origin of the times in pacing

	mu          sync.Mutex
	idleRunners []chan *loop // one channel per goroutine that is waiting to run a loop
	closed      bool         // the loops have ended, so idle goroutines must exit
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
	ready []pollee
	// inputs[served:] holds what readAhead has read from the first connections in ready.
	inputs []input
	served int
	group  resp.Group

	// serveSeq is incremented before and after a connection is served, so it is odd meanwhile. When
	// handOff moves the loop to another goroutine, it makes the second increment early. That tells
	// the previous goroutine that it no longer runs the loop.
	serveSeq atomic.Uint64

	pacing
}

// pollee is what a poller reports: a conn, a polledSocket or a loopTask.
type pollee interface {
	// serveReady runs on the goroutine of l, whose serveSeq is seq meanwhile.
	serveReady(l *loop, seq uint64)
}

// poller reports which sockets are ready for I/O.
type poller interface {
	// add takes ownership of the socket of nc, and closes nc. wait returns p for its events.
	add(nc net.Conn, p pollee) (descriptor, error)
	// wait blocks until it can return at least one connection that may be ready. After stop it
	// returns no connections.
	wait() []pollee
	// reportIfAwake makes the next wait return p, unless a wait is blocked now.
	reportIfAwake(p pollee) bool
	// setAlarm makes awaitAlarm return true after d. It replaces the previous setting.
	setAlarm(d time.Duration)
	awaitAlarm() bool // returns false after stop
	stop()
}

// maxReady is the maximum number of socket events that one poll returns.
const maxReady = 256

// newLoops starts n event loops and the goroutines that watch them for slow commands. The caller must call
// release.
func newLoops(n int, newPoller func() (poller, error)) (*loops, error) {
	ls := &loops{started: time.Now()} //nolint:forbidigo // see loop.elapsed
	ls.users.Store(1)
	for range n {
		p, err := newPoller()
		if err != nil {
			ls.release()
			return nil, err
		}
		l := &loop{loops: ls, poller: p}
		ls.all = append(ls.all, l)
		ls.startRunner(l)
		ls.running.Go(l.watchSlow)
	}
	return ls, nil
}

// release ends a use of the loops, whose connections must be closed already. The last call ends all
// loops and waits for their goroutines.
func (ls *loops) release() {
	if ls.users.Add(-1) > 0 {
		return
	}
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
func (l *loop) run() {
	l.yieldAt = 0 // see wait
	for seq := l.serveSeq.Load(); ; seq += 2 {
		if len(l.ready) == 0 {
			if l.ready = l.wait(); len(l.ready) == 0 {
				return
			}
		}
		p, in, claimed := l.next()
		l.serveSeq.Store(seq + 1)
		l.postponeAlarm()
		if claimed {
			p.(*conn).serveInput(l, seq+1, in)
		} else {
			p.serveReady(l, seq+1)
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
