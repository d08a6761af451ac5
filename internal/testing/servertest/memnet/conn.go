package memnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"time"
)

// conn is one end of a connection. Only one goroutine at a time may read from it.
type conn struct {
	host    *Host
	addr    netip.AddrPort
	peer    *conn
	in, out *link

	inbox  []segment
	closed bool
	wake   chan struct{} // tells a waiting Read to look again
	timer  *time.Timer   // reused by Read

	readDeadline, writeDeadline time.Time
}

// segment is the data of one write. Without data, it is the end of the stream.
type segment struct {
	data    []byte
	arrives time.Time
}

func (h *Host) newConn(local, remote netip.AddrPort) *conn {
	c := &conn{
		host: h, addr: local,
		in: h.net.link(remote.Addr(), local.Addr()), out: h.net.link(local.Addr(), remote.Addr()),
		wake: make(chan struct{}, 1), timer: time.NewTimer(0),
	}
	h.sockets[c] = true
	return c
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (n int, err error) {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	for {
		if err := c.check("read", c.readDeadline); err != nil {
			return 0, err
		}
		if c.arrived() {
			break
		}
		c.wait()
	}
	if c.inbox[0].data == nil {
		return 0, io.EOF
	}
	for n < len(p) && c.arrived() && c.inbox[0].data != nil {
		first := &c.inbox[0]
		copied := copy(p[n:], first.data)
		n += copied
		if first.data = first.data[copied:]; len(first.data) == 0 {
			c.inbox = c.inbox[1:]
		}
	}
	return n, nil
}

func (c *conn) arrived() bool {
	return len(c.inbox) > 0 && c.in.healed == nil && !time.Now().Before(c.inbox[0].arrives)
}

// wait releases the network's lock until something may have changed for Read.
func (c *conn) wait() {
	until, healed := c.readDeadline, c.in.healed
	if len(c.inbox) > 0 && healed == nil && (until.IsZero() || c.inbox[0].arrives.Before(until)) {
		until = c.inbox[0].arrives
	}
	c.host.net.mu.Unlock()
	defer c.host.net.mu.Lock()
	var due <-chan time.Time
	if !until.IsZero() {
		c.timer.Reset(time.Until(until))
		due = c.timer.C
	}
	select {
	case <-c.wake:
	case <-healed:
	case <-due:
	}
}

func (c *conn) wakeReader() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// check returns the error of an operation on a closed connection, or after its deadline.
func (c *conn) check(op string, deadline time.Time) error {
	switch {
	case c.closed:
		return opError(op, c.peer.addr, net.ErrClosed)
	case !deadline.IsZero() && !time.Now().Before(deadline):
		return opError(op, c.peer.addr, os.ErrDeadlineExceeded)
	}
	return nil
}

// Write implements net.Conn. If the peer has closed the connection, the data is lost without an error.
func (c *conn) Write(p []byte) (int, error) {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	if err := c.check("write", c.writeDeadline); err != nil || len(p) == 0 {
		return 0, err
	}
	c.send(bytes.Clone(p))
	return len(p), nil
}

func (c *conn) send(data []byte) {
	c.out.bytes += int64(len(data))
	if !c.peer.closed {
		c.peer.inbox = append(c.peer.inbox, segment{data, time.Now().Add(c.out.delay)})
		c.peer.wakeReader()
	}
}

// Close implements net.Conn. The peer still receives what was written.
func (c *conn) Close() error { return c.host.closeSocket(c, c.peer.addr) }

func (c *conn) closeLocked() {
	delete(c.host.sockets, c)
	c.closed = true
	c.send(nil)
	c.wakeReader()
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(c.addr) }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return c.peer.LocalAddr() }

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error { return c.set(t, &c.readDeadline, &c.writeDeadline) }

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error { return c.set(t, &c.readDeadline) }

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error { return c.set(t, &c.writeDeadline) }

func (c *conn) set(t time.Time, deadlines ...*time.Time) error {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	for _, d := range deadlines {
		*d = t
	}
	c.wakeReader()
	return c.check("set", time.Time{})
}
