package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rlserver/rlserver/internal/base/accept"
	"github.com/rlserver/rlserver/resp"
)

// conn is a client connection with its session. Either its own goroutine or an event loop serves
// it.
type conn struct {
	admission // owned by the serving goroutine

	server  *Server
	net     net.Conn
	session *resp.Session
	wake    chan struct{} // signaled when a waiting command is ready or the connection is killed
	onReady func()        // wakeUp, bound once to save an allocation

	// woken is set from just before a signal on wake until await has received it. The channel's length
	// cannot replace it, because reading that is not ordered with the atomic accesses to suspension.
	woken         atomic.Bool
	killed        atomic.Bool
	handshakeDone atomic.Bool // the TLS handshake, if any, is complete
	// watchingPeer is set while awaitConnected blocks on the socket to detect a disconnect. wakeUp
	// must then expire the read deadline to unblock it.
	watchingPeer atomic.Bool
	read         atomic.Int64
	written      atomic.Int64
	lastAt       atomic.Int64 // time of the last batch of commands, in Unix nanoseconds
	timers       timers
	notices      notices

	// These fields are used only if an event loop serves the connection.
	socket     *socket // same value as net; nil if the connection has its own goroutine
	state      connState
	suspension atomic.Uint32
	loop       *loop  // event loop that the serving goroutine is running, or nil
	serveSeq   uint64 // value of loop.serveSeq when the loop began serving this connection
}

func newConn(s *Server, nc net.Conn) *conn {
	c := &conn{server: s, net: nc, admission: admission{host: accept.Host(nc.RemoteAddr())}, wake: make(chan struct{}, 1)}
	c.onReady = c.wakeUp
	return c
}

// start creates the connection's session.
func (c *conn) start(id int64) {
	now := c.server.cfg.Now()
	c.lastAt.Store(now)
	_, secure := c.net.(*tls.Conn)
	peer := resp.ClientInfo{
		ID:         id,
		RemoteAddr: c.net.RemoteAddr().String(),
		LocalAddr:  c.net.LocalAddr().String(),
		TLS:        secure,
		CreatedAt:  now,
	}
	events := &resp.Events{Panic: func(value any, stack []byte) {
		if c.server.cfg.Events.Panic == nil {
			return
		}
		if c.session != nil { // the session is nil if Handler.Open panicked
			peer = c.session.Info()
		}
		c.server.cfg.Events.Panic(peer, value, stack)
	}}
	c.session = resp.NewSession(peer, c.server.cfg.Handler, &c.server.cfg.Limits, events)
}

// serve reads and runs commands until the connection ends. It is the goroutine of a connection that
// has no event loop.
func (c *conn) serve() {
	reason := c.begin()
	for reason == "" {
		if c.armRead() != nil {
			reason = ReasonPeer
			break
		}
		buf := c.session.Buffer()
		n, err := c.net.Read(buf)
		reason = c.handleRead(c.received(buf, n, err))
	}
	c.end(reason)
}

// begin performs any TLS handshake of a new connection. It returns the reason to close the connection, or "" to
// continue.
func (c *conn) begin() Reason {
	if c.session.Err() != nil {
		return c.process()
	}
	if !c.handshake() {
		return ReasonHandshake
	}
	c.handshakeDone.Store(true)
	return ""
}

// received passes the n bytes that a read has put into buf to the session.
func (c *conn) received(buf []byte, n int, err error) input {
	if n > 0 {
		if c.read.Add(int64(n)) == int64(n) && c.server.cfg.Events.Began != nil {
			peer := c.session.Info()
			c.server.cfg.Events.Began(peer.RemoteAddr, peer.TLS, buf[:n])
		}
		c.session.Received(n)
		c.timers.shrunk = false
	}
	return input{n, err}
}

// handleRead processes a result of received. It returns the reason to close the connection, or "" to
// continue.
func (c *conn) handleRead(in input) Reason {
	if in.n > 0 {
		if reason := c.process(); reason != "" {
			return reason
		}
	}
	if errors.Is(in.err, os.ErrDeadlineExceeded) {
		return c.checkTimeouts()
	}
	if in.err != nil {
		return ReasonPeer
	}
	return ""
}

// end closes and unregisters the connection, and reports the reason to Events.Closed.
func (c *conn) end(reason Reason) {
	if reason == ReasonShutdown {
		c.linger()
	}
	_ = c.net.Close() // the connection may already be closed
	if c.socket != nil {
		c.socket.release()
	}
	if c.killed.Load() {
		reason = ReasonKilled
	}
	c.session.End()
	c.server.unregister(c)
	if c.server.cfg.Events.Closed != nil {
		c.server.cfg.Events.Closed(c.session.Info(), reason)
	}
	c.server.running.Done()
}

// linger gives a recently active client up to lingerTime to read its last replies. Closing a socket
// with unread input would discard replies that the client has not read yet.
func (c *conn) linger() {
	cfg := &c.server.cfg
	end, ok := c.net.(interface{ CloseWrite() error })
	if !ok || cfg.Now()-c.lastAt.Load() > int64(lingerTime) || end.CloseWrite() != nil {
		return
	}
	under := underlying(c.net)
	if tcp, ok := under.(interface{ CloseWrite() error }); ok && under != c.net {
		_ = tcp.CloseWrite() // some libraries, such as Lettuce, ignore the end of TLS
	}
	if under.SetReadDeadline(cfg.Deadline(lingerTime)) == nil {
		// Discard input until the client closes the connection or lingerTime has passed.
		_, _ = io.Copy(io.Discard, under)
	}
}

func (c *conn) handshake() bool {
	t, ok := c.net.(*tls.Conn)
	if !ok {
		return true
	}
	ctx, cancel := context.WithTimeout(c.server.stopping, c.server.cfg.HandshakeTimeout)
	defer cancel()
	err := t.HandshakeContext(ctx)
	if err == nil {
		return true
	}
	// Without a reply, a caller that lacks TLS would see an outage. The write cannot block on a new socket.
	if noTLS, ok := errors.AsType[tls.RecordHeaderError](err); ok && noTLS.Conn != nil {
		_, _ = io.WriteString(noTLS.Conn, "-NOAUTH this port expects TLS, but the caller speaks plain text\r\n")
	}
	if accept.HungUp(err) && t.ConnectionState().CipherSuite != 0 {
		err = fmt.Errorf("%w: %w", accept.ErrLeftHandshake, err)
	}
	if report := c.server.cfg.Events.Handshake; report != nil && c.server.stopping.Err() == nil && !c.killed.Load() {
		report(c.net.RemoteAddr().String(), err)
	}
	return false
}

// process runs the received commands and sends their replies. It returns the reason to close the
// connection, reasonSuspend, or "" to read more.
func (c *conn) process() Reason {
	for {
		now := c.server.cfg.Now()
		c.lastAt.Store(now)
		status := c.session.Process(now)
		if status == resp.StatusWait {
			// Start the waiting command's work now, so that it runs while earlier replies are sent.
			c.session.Start(c.onReady)
		}
		if reason := c.flush(now); reason != "" {
			return reason
		}
		if c.unauthenticated && c.session.Authenticated {
			c.server.markAuthenticated(&c.admission)
		}
		switch status {
		case resp.StatusRead:
			return ""
		case resp.StatusClose:
			return closeReason(c.session.Err())
		case resp.StatusWait:
			if c.maySuspend() {
				return reasonSuspend
			}
			if reason := c.await(); reason != "" {
				return reason
			}
		case resp.StatusFlush:
			// Hand the event loop to another goroutine, so that a long pipeline does not delay the
			// loop's other connections.
			c.releaseLoop()
		}
	}
}

// await blocks until the waiting command is ready, and returns "". It returns a reason to close if
// the connection is killed, or if the client of a cancelable command disconnects.
func (c *conn) await() Reason {
	select {
	case <-c.wake:
	default:
		c.releaseLoop()
		if !c.session.Postponed() {
			<-c.wake
		} else if !c.awaitConnected() {
			return ReasonPeer
		}
	}
	c.woken.Store(false) // before the check of killed, so that no wake-up by kill is erased unnoticed
	if c.killed.Load() {
		return ReasonKilled
	}
	return ""
}

// awaitConnected waits until a cancelable command (resp.Postponed) is ready, and returns true. It
// returns false as soon as the client disconnects, so that dead connections do not use up
// MaxClients during a long wait.
func (c *conn) awaitConnected() bool {
	c.watchingPeer.Store(true)
	defer func() {
		c.watchingPeer.Store(false)
		c.expireRead() // handle timeouts that came due during the wait
	}()
	for {
		if c.net.SetReadDeadline(time.Time{}) != nil {
			return false
		}
		select {
		case <-c.wake:
			return true
		default:
		}
		switch err := c.awaitPeerClose(); {
		case errors.Is(err, errors.ErrUnsupported):
			<-c.wake
			return true
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return false
		}
	}
}

// awaitPeerClose blocks until the client closes its sending side or the read deadline passes. It
// consumes no input. It returns errors.ErrUnsupported if the connection has no file descriptor.
func (c *conn) awaitPeerClose() error {
	if c.socket != nil {
		return c.socket.awaitPeerClose()
	}
	under, ok := underlying(c.net).(syscall.Conn)
	if !ok {
		return errors.ErrUnsupported
	}
	raw, err := under.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Read(func(fd uintptr) bool { return peerHasClosed(int(fd)) })
}

// wakeUp signals the goroutine that waits for a command, or the event loop if the connection is
// suspended. It never blocks, because that goroutine may already have exited.
func (c *conn) wakeUp() {
	c.woken.Store(true)
	select {
	case c.wake <- struct{}{}:
	default:
	}
	c.requestResume()
	if c.watchingPeer.Load() {
		c.expireRead()
	}
}

// closeReason maps the error that ended a session to a Reason.
func closeReason(err error) Reason {
	var protocol resp.ProtocolError
	switch {
	case err == nil:
		return ReasonQuit
	case errors.Is(err, resp.ErrPanic):
		return ReasonPanic
	case errors.As(err, &protocol) && protocol.Stranger():
		return ReasonStranger
	}
	return ReasonProtocol
}

// flush writes the session's output to the socket. No input is read meanwhile, which is the
// server's only form of back-pressure. It returns the reason to close the connection, or "".
func (c *conn) flush(now int64) Reason {
	out := c.session.Output()
	if len(out) == 0 {
		return ""
	}
	if err := c.armWrite(now); err != nil {
		return ReasonPeer
	}
	n, err := c.net.Write(out)
	c.written.Add(int64(n))
	c.session.Sent(n)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		closeNow(c.net)
		return ReasonWrite
	}
	if err != nil {
		return ReasonPeer
	}
	return ""
}

// kill closes the connection from any goroutine. It returns false if the connection was already
// killed.
func (c *conn) kill() bool {
	if !c.killed.CompareAndSwap(false, true) {
		return false
	}
	closeNow(c.net)
	c.wakeUp()
	return true
}
