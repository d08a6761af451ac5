// Package intake keeps a node responsive while HTTP and gRPC callers ask more than it can answer.
//
// Go runs goroutines in the order in which they became ready. With thousands of requests under way, a lease or a
// health check would wait behind all of them. So new connections, input and decisions wait in queues, which let
// only a few go at a time. Nothing is refused, because a proxy would let that request pass.
//
// A request whose caller has left by its turn is skipped, and counted.
// This package is not part of the API, and may change in any release.
package intake

import (
	"context"
	"errors"
	"math"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/system"
)

// The sizes of a batch, for each processor. Each is a few milliseconds of work, because a pause costs as much as
// several requests. Input outruns the gRPC calls, so that a call's cancellation is read before its turn.
const (
	acceptBatch  = 64
	readBatch    = 1
	requestBatch = 128
	callBatch    = 32
)

// Intake holds the queues of one listener. It is safe for concurrent use.
type Intake struct {
	accepts, reads, decisions *queue
	multiplexed               bool
	abandoned, timedOut       atomic.Uint64
}

// New returns an Intake. multiplexed says that a connection carries many requests at once, as with gRPC.
// pause must return after the goroutines that were ready have run, including those whose sockets were.
func New(multiplexed bool, pause func()) *Intake {
	procs := runtime.GOMAXPROCS(0)
	decisionBatch := requestBatch
	if multiplexed {
		decisionBatch = callBatch
	}
	return &Intake{
		accepts:     newQueue(acceptBatch*procs, pause),
		reads:       newQueue(readBatch*procs, pause),
		decisions:   newQueue(decisionBatch*procs, pause),
		multiplexed: multiplexed,
	}
}

// AwaitAccept waits until the listener may accept another connection.
func (in *Intake) AwaitAccept() { in.accepts.wait(context.Background()) }

// Abandoned returns the number of requests whose callers gave up before the answer.
func (in *Intake) Abandoned() uint64 { return in.abandoned.Load() }

// TimedOut returns the part of Abandoned that visitors who leave do not explain: gRPC calls with a timeout, and other
// requests that have waited for httpTimeout.
func (in *Intake) TimedOut() uint64 { return in.timedOut.Load() }

// queue lets goroutines go on in batches, in the order of their arrival, with a pause before each batch.
type queue struct {
	size  int // of a batch
	pause func()

	mu     sync.Mutex
	last   chan struct{} // closed when the last batch may go
	joined int           // the goroutines of that batch so far
}

func newQueue(size int, pause func()) *queue {
	q := &queue{size: size, pause: pause, last: make(chan struct{})}
	close(q.last)
	return q
}

// wait returns when the caller's batch may go, or when ctx has ended. The first of a batch ignores ctx, because
// the others depend on it.
func (q *queue) wait(ctx context.Context) {
	q.mu.Lock()
	previous := q.last
	if q.joined == q.size {
		q.last, q.joined = make(chan struct{}), 0
	}
	q.joined++
	own := q.last
	q.mu.Unlock()

	if own != previous {
		<-previous
		q.pause()
		close(own)
	}
	select {
	case <-own:
	case <-ctx.Done():
	}
}

// busy reports whether goroutines are waiting.
func (q *queue) busy() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	select {
	case <-q.last:
		return false
	default:
		return true
	}
}

const (
	// late is the wait from which a caller that leaves has given up. Before it, a proxy's visitor has left, or a
	// caller such as netcat has closed only its sending side.
	late = 50 * time.Millisecond
	// httpTimeout is the wait from which an HTTP caller that leaves has run into its own timeout. It is the shortest
	// timeout of the example configurations.
	httpTimeout = 10 * time.Second
	// idle is the time after a request from which a reset says nothing about its answer. Some load balancers
	// reset each connection that they no longer need.
	idle = 3 * time.Second
	// maxRead is the most bytes that a multiplexed connection reads in one turn.
	maxRead = 16 << 10

	never = time.Duration(math.MaxInt64)
)

func now() time.Time { return time.Now() } //nolint:forbidigo // callers wait in real time

// Conn is a caller's connection, below any TLS. A nil Conn admits every request at once.
type Conn struct {
	net.Conn

	intake *Intake
	peer   func() system.Peer
	local  net.Addr

	lastTurn  time.Time   // of Admit
	turnUntil time.Time   // the end of a turn that AwaitNext has taken
	unpaced   int         // bytes that were read since the last turn
	asked     atomic.Bool // it has asked for a decision, and not only for the health
	admitted  atomic.Bool // the latest result of Admit

	// patience is a quarter of the latest gRPC call's timeout, or 0. A proxy cancels a call earlier than that only
	// because its visitor has left.
	patience atomic.Int64

	closedWith atomic.Pointer[system.Peer] // the other end when Close was first called
}

// Wrap returns an accepted connection as a Conn.
func (in *Intake) Wrap(socket net.Conn) *Conn {
	c := &Conn{Conn: socket, intake: in}
	c.peer = func() system.Peer { return system.PeerOf(socket) }
	c.local = localAddr{socket.LocalAddr(), c}
	return c
}

// localAddr leads to its connection, through any layers above that.
type localAddr struct {
	net.Addr

	conn *Conn
}

// LocalAddr implements net.Conn.
func (c *Conn) LocalAddr() net.Addr { return c.local }

// Of returns the Conn below nc, or nil if there is none.
func Of(nc net.Conn) *Conn {
	addr, _ := nc.LocalAddr().(localAddr)
	return addr.conn
}

// Read implements net.Conn. A multiplexed connection takes turns, because one read can start hundreds of calls.
func (c *Conn) Read(b []byte) (int, error) {
	if !c.intake.multiplexed {
		return c.Conn.Read(b)
	}
	if c.unpaced >= maxRead {
		c.intake.reads.wait(context.Background())
		c.unpaced = 0
	}
	n, err := c.Conn.Read(b[:min(len(b), maxRead)])
	c.unpaced += n
	return n, err
}

// Admit waits for the turn of an HTTP request, and reports whether its caller still waits.
func (c *Conn) Admit() bool {
	if c == nil {
		return true
	}
	c.asked.Store(true)
	if now().After(c.turnUntil) {
		c.intake.decisions.wait(context.Background())
	}
	c.turnUntil = time.Time{}
	// A request has arrived after the previous one's turn, so a busy connection needs no system call.
	previous := c.lastTurn
	c.lastTurn = now()
	admitted := c.lastTurn.Sub(previous) < late || !c.gaveUp(false, never)
	c.admitted.Store(admitted)
	return admitted
}

// AwaitNext may follow the reply to an HTTP request. While others wait, it takes the next request's turn before that
// is read. Waiting between reading and deciding costs more, because the connection leaves the CPU's cache twice.
func (c *Conn) AwaitNext() {
	if c != nil && c.asked.Load() && c.intake.decisions.busy() {
		c.intake.decisions.wait(context.Background())
		c.turnUntil = now().Add(time.Millisecond)
	}
}

// Call runs decide in the turn of the gRPC call with the context ctx. It returns false if the caller has left
// before that.
func (c *Conn) Call(ctx context.Context, decide func()) (decided bool) {
	if c == nil {
		decide()
		return true
	}
	c.asked.Store(true)
	began, timeout := now(), never
	var patience time.Duration
	if deadline, ok := ctx.Deadline(); ok {
		timeout = deadline.Sub(began)
		patience = timeout / 4
	}
	c.patience.Store(int64(patience))
	c.intake.decisions.wait(ctx)
	if c.gaveUp(ctx.Err() != nil, timeout) {
		return false
	}
	if decided = ctx.Err() == nil; decided {
		decide()
	}
	// The caller's timer began earlier, so its cancellation comes before the deadline.
	if ctx.Err() != nil && now().Sub(began) >= min(late, timeout/2) {
		c.abandon(now().Sub(began))
	}
	return decided
}

// gaveUp reports whether the socket shows that the caller has given up a request, and then counts it. A request
// is at least as old as its connection's latest input.
func (c *Conn) gaveUp(canceled bool, timeout time.Duration) bool {
	peer := c.lastPeer()
	gaveUp := peer.Silent >= late && (canceled || peer.Closed || peer.Silent > timeout)
	if gaveUp {
		c.abandon(peer.Silent)
	}
	return gaveUp
}

func (c *Conn) lastPeer() system.Peer {
	peer := c.peer()
	if last := c.closedWith.Load(); last != nil { // gRPC can close a connection before its calls begin
		return *last
	}
	return peer
}

// abandon counts a request that its caller has left after the given time, unless only a visitor has left.
func (c *Conn) abandon(waited time.Duration) {
	patience := time.Duration(c.patience.Load())
	if waited < patience && !c.lastPeer().Closed {
		return
	}
	c.intake.abandoned.Add(1)
	if patience > 0 || waited >= httpTimeout {
		c.intake.timedOut.Add(1)
	}
}

// Unread counts a request whose caller has left after the given time, without reading the answer. A busy proxy
// does that when it misses its own timeout.
func (c *Conn) Unread(waited time.Duration) {
	if c != nil && c.asked.Load() && waited >= late {
		c.abandon(waited)
	}
}

// CloseWrite shuts down the sending side of a TCP connection.
func (c *Conn) CloseWrite() error {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		return tcp.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Close implements net.Conn. It counts the last HTTP request if its caller has not read the answer.
func (c *Conn) Close() error {
	peer := c.peer()
	if c.closedWith.CompareAndSwap(nil, &peer) && c.admitted.Load() && peer.Unread && peer.Silent < idle {
		c.Unread(peer.Silent)
	}
	return c.Conn.Close()
}
