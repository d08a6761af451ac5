package server

import (
	"errors"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"
)

// errWouldBlock means that a non-blocking read or write cannot make progress now. It is a temporary net.Error.
var errWouldBlock error = syscall.EAGAIN

// descriptor is a non-blocking socket. Any goroutine may call unwatch, report and shutdown.
// The other methods must not run during or after close.
type descriptor interface {
	// read returns errWouldBlock if no input is available, and io.EOF if the peer has closed.
	read([]byte) (int, error)
	// write writes as many bytes as fit in the send buffer. It returns errWouldBlock if none fit.
	write([]byte) (int, error)
	// awaitRoom blocks until write may make progress. It returns os.ErrDeadlineExceeded after timeout.
	awaitRoom(timeout time.Duration) error
	peerClosed() bool // reports whether the peer has closed its sending side
	closeWrite() error
	close() error

	// watch makes the poller report the connection when the given event occurs. Only toRead stays
	// active after the first report.
	watch(what interest) error
	unwatch()  // stops the poller from reporting the connection
	report()   // makes the poller report the connection once, whatever the state of the socket
	shutdown() // shuts down both directions, so that reads and writes fail
}

type interest int

const (
	toRead interest = iota
	toReadOnce
	toWriteOnce
	toPeerCloseOnce
)

// socket implements a blocking net.Conn on a non-blocking descriptor. Before Read or Write blocks,
// it hands the event loop to another goroutine.
type socket struct {
	descriptor

	conn          *conn
	local, remote net.Addr
	ready         chan struct{} // signaled when the poller reports the socket or the read deadline passes
	timer         *time.Timer   // fires at the read deadline
	writeDeadline time.Time     // zero means no deadline
}

// connState says who may use a connection on an event loop.
type connState struct{ atomic.Uint32 }

// Values of a connState. A connection is busy while a goroutine serves it, and
// otherwise parked: it waits for input without a goroutine. The other bits record events that the
// serving goroutine must handle before it parks the connection.
const (
	parked      = 0
	busy        = 1 << 0
	notPolled   = 1 << 1 // the poller has stopped watching the socket for input
	readExpired = 1 << 2 // the read deadline has passed
)

// claim reports whether the caller has acquired the connection for serving. If another goroutine is
// serving it, claim sets the event bits for that goroutine and returns false.
func (s *connState) claim(events uint32) bool {
	for {
		state := s.Load()
		if state == parked && s.CompareAndSwap(parked, busy) {
			return true
		}
		if state != parked && s.CompareAndSwap(state, state|events) {
			return false
		}
	}
}

// claimUnwatched is claim for a loop that has found the connection busy, possibly for a long time. It stops
// polling the socket, or the loop would spin on it.
func (s *connState) claimUnwatched(socket descriptor) bool {
	socket.unwatch()
	if !s.claim(notPolled) {
		return false
	}
	s.Or(notPolled)
	return true
}

// newSocket transfers the socket of c to the poller of the event loop l.
func newSocket(c *conn, l *loop) (*socket, error) {
	s := &socket{conn: c, local: c.net.LocalAddr(), remote: c.net.RemoteAddr(), ready: make(chan struct{}, 1)}
	s.timer = time.AfterFunc(time.Hour, c.onReadDeadline)
	s.timer.Stop()
	c.state.Store(busy | notPolled)
	var err error
	s.descriptor, err = l.poller.add(c.net, c)
	return s, err
}

// Read blocks until input is available or the read deadline passes.
func (s *socket) Read(b []byte) (int, error) {
	for {
		n, err := s.read(b)
		if !errors.Is(err, errWouldBlock) {
			return n, err
		}
		if s.conn.state.And(^uint32(readExpired))&readExpired != 0 {
			return 0, os.ErrDeadlineExceeded
		}
		if err := s.wait(toReadOnce, nil); err != nil {
			return 0, err
		}
	}
}

// Write blocks until all of b is written or the write deadline passes.
func (s *socket) Write(b []byte) (written int, err error) {
	var timeout <-chan time.Time
	for {
		n, err := s.write(b[written:])
		written += n
		if written == len(b) {
			return written, nil
		}
		if err != nil && !errors.Is(err, errWouldBlock) {
			return written, err
		}
		if timeout == nil && !s.writeDeadline.IsZero() {
			timer := time.NewTimer(s.until(s.writeDeadline))
			defer timer.Stop()
			timeout = timer.C
		}
		if err := s.wait(toWriteOnce, timeout); err != nil {
			return written, err
		}
	}
}

// awaitPeerClose blocks until the peer closes its sending side or the read deadline passes.
func (s *socket) awaitPeerClose() error {
	for !s.peerClosed() {
		if s.conn.state.And(^uint32(readExpired))&readExpired != 0 {
			return os.ErrDeadlineExceeded
		}
		if err := s.wait(toPeerCloseOnce, nil); err != nil {
			return err
		}
	}
	return nil
}

// wait hands the event loop to another goroutine and blocks until the socket may be ready. It
// returns os.ErrDeadlineExceeded if timeout fires first.
func (s *socket) wait(what interest, timeout <-chan time.Time) error {
	s.conn.releaseLoop()
	s.conn.state.Or(notPolled)
	if err := s.watch(what); err != nil {
		return err
	}
	select {
	case <-s.ready:
		return nil
	case <-timeout:
		return os.ErrDeadlineExceeded
	}
}

// notify wakes the goroutine that is blocked in wait. It never blocks.
func (s *socket) notify() {
	select {
	case s.ready <- struct{}{}:
	default:
	}
}

// Close shuts the socket down and may be called from any goroutine. The goroutine that serves the
// connection closes the descriptor later.
func (s *socket) Close() error {
	s.shutdown()
	return nil
}

func (s *socket) release() {
	s.timer.Stop()
	_ = s.close() // a failed close cannot be handled
}

// CloseWrite shuts down the sending side. Reading remains possible.
func (s *socket) CloseWrite() error { return s.closeWrite() }

// LocalAddr implements net.Conn.
func (s *socket) LocalAddr() net.Addr { return s.local }

// RemoteAddr implements net.Conn.
func (s *socket) RemoteAddr() net.Addr { return s.remote }

// SetDeadline sets the read and write deadlines.
func (s *socket) SetDeadline(t time.Time) error {
	return errors.Join(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

// SetWriteDeadline implements net.Conn. Only the goroutine that serves the connection may call it.
func (s *socket) SetWriteDeadline(t time.Time) error {
	s.writeDeadline = t
	return nil
}

// SetReadDeadline implements net.Conn and may be called from any goroutine. At the deadline, the
// connection's timeouts are checked even if no Read is in progress.
func (s *socket) SetReadDeadline(t time.Time) error {
	s.conn.state.And(^uint32(readExpired))
	if t.IsZero() {
		s.timer.Stop()
	} else {
		s.timer.Reset(s.until(t))
	}
	return nil
}

func (s *socket) until(t time.Time) time.Duration { return t.Sub(s.conn.server.cfg.Deadline(0)) }

// releaseLoop hands the caller's event loop, if any, to another goroutine. The caller can then
// block without delaying other connections.
func (c *conn) releaseLoop() {
	if c.loop != nil {
		c.loop.handOff(c.serveSeq)
		c.loop = nil
	}
}

// serveReady reads and runs the commands of a connection that the poller has reported. If another
// goroutine is serving the connection, it notifies that goroutine instead.
func (c *conn) serveReady(l *loop, seq uint64) {
	if !c.state.CompareAndSwap(parked, busy) {
		if c.suspension.CompareAndSwap(resumable, notSuspended) {
			c.loop, c.serveSeq = l, seq
			c.parkOrEnd(c.resume())
			return
		}
		// The connection is suspended, or another goroutine is serving it.
		if !c.state.claimUnwatched(c.socket.descriptor) {
			c.socket.notify()
			return
		}
	}
	c.serveInput(l, seq, c.readSocket())
}

// serveInput runs the commands that the event loop has read from a claimed connection.
func (c *conn) serveInput(l *loop, seq uint64, in input) {
	c.loop, c.serveSeq = l, seq
	if c.killed.Load() { // do not run commands that are still readable on a killed connection
		c.end(ReasonKilled)
		return
	}
	c.parkOrEnd(c.handleRead(in))
}

// onReadDeadline runs when the read timer fires. It checks an idle connection's timeouts, or
// notifies the goroutine that is serving the connection.
func (c *conn) onReadDeadline() {
	if !c.state.claim(readExpired) {
		c.socket.notify()
		return
	}
	c.loop = nil
	c.parkOrEnd(c.checkTimeouts())
}

// parkOrEnd returns the connection to its event loop if reason is empty, suspends it for
// reasonSuspend, and otherwise closes it.
func (c *conn) parkOrEnd(reason Reason) {
	if reason == "" {
		reason = c.park()
	}
	switch reason {
	case "":
	case reasonSuspend:
		c.suspend()
	default:
		c.end(reason)
	}
}

// park returns a served connection to its event loop to wait for input. If necessary, it first
// resumes polling the socket and handles an expired read deadline. It returns a reason if the
// connection must be closed instead.
func (c *conn) park() Reason {
	for {
		if c.armRead() != nil {
			return ReasonPeer
		}
		if c.state.CompareAndSwap(busy, parked) {
			return ""
		}
		events := c.state.Swap(busy)
		if events&notPolled != 0 && c.socket.watch(toRead) != nil {
			return ReasonPeer
		}
		if events&readExpired != 0 {
			if reason := c.checkTimeouts(); reason != "" {
				return reason
			}
		}
	}
}
