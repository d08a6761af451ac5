package intake

import (
	"context"
	"errors"
	"math"
	"net"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/system"
)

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
