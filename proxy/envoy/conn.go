package envoy

import (
	"encoding/binary"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"

	"github.com/rlserver/rlserver/proxy/intake"
)

// listener wraps each connection that it accepts in a conn.
type listener struct {
	net.Listener

	s *Server
}

// Accept implements net.Listener.
func (l listener) Accept() (net.Conn, error) {
	accepted, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: accepted, s: l.s, caller: intake.Of(accepted), unread: newUnreadAnswers()}
	if !l.s.conns.add(c) {
		accepted.Close()
	}
	return c, nil
}

// conn is a client's connection. It enforces the write timeout, which gRPC does not offer.
type conn struct {
	net.Conn

	s      *Server
	caller *intake.Conn
	unread *unreadAnswers
	used   atomic.Bool // the client has sent data
}

// connAddr is a remote address that leads to its connection. gRPC shows a handler only the address.
type connAddr struct {
	net.Addr

	conn *conn
}

// RemoteAddr implements net.Conn. It returns a connAddr.
func (c *conn) RemoteAddr() net.Addr { return connAddr{c.Conn.RemoteAddr(), c} }

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.used.Store(true)
		c.unread.received(b[:n], c.s.now(), c.caller.Unread)
	}
	return n, err
}

// Write implements net.Conn. It closes the connection if the write fails or exceeds the timeout.
func (c *conn) Write(b []byte) (n int, err error) {
	err = c.SetWriteDeadline(time.Now().Add(c.s.cfg.WriteTimeout())) //nolint:forbidigo // a socket's deadline needs the real time
	if err == nil {
		c.unread.sent(b, c.s.now())
		n, err = c.Conn.Write(b)
	}
	if err != nil {
		_ = c.Close() // gRPC would wait for the reading side to fail too
	}
	return n, err
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.s.conns.remove(c)
	return c.Conn.Close()
}

// connSet holds the open connections, including those whose handshake has not finished.
type connSet struct {
	mu     sync.Mutex
	open   map[*conn]struct{}
	closed bool
}

// add adds c and reports whether it could. It fails after the first call of close.
func (s *connSet) add(c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.open[c] = struct{}{}
	return true
}

func (s *connSet) remove(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, c)
}

// close closes the connections for which match returns true. It does not wait, because closing a
// TLS connection writes to the client.
func (s *connSet) close(match func(*conn) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for c := range s.open {
		if match(c) {
			go c.Close() //nolint:errcheck // the server has no use for the connection or its error
		}
	}
}

// unreadAnswers notices calls that a client cancels after their answer was sent. A busy Envoy does that when it
// misses its own timeout, and gRPC tells nobody.
type unreadAnswers struct {
	in, out  frameHeaders
	answered [maxStreams]atomic.Uint64 // a stream's ID in the upper half, and the millisecond of its end in the lower
}

func newUnreadAnswers() *unreadAnswers {
	return &unreadAnswers{in: frameHeaders{skip: len(http2.ClientPreface)}}
}

// entry returns the place of a stream. A client's streams have odd IDs.
func (u *unreadAnswers) entry(stream uint32) *atomic.Uint64 { return &u.answered[stream/2%maxStreams] }

// sent takes all bytes that go to the client.
func (u *unreadAnswers) sent(b []byte, now time.Time) {
	u.out.scan(b, func(f http2.FrameHeader) {
		if f.Type == http2.FrameHeaders && f.Flags.Has(http2.FlagHeadersEndStream) {
			u.entry(f.StreamID).Store(uint64(f.StreamID)<<32 | uint64(uint32(now.UnixMilli())))
		}
	})
}

// received takes all bytes from the client. It calls unread with the age of each answer whose call they cancel.
func (u *unreadAnswers) received(b []byte, now time.Time, unread func(age time.Duration)) {
	u.in.scan(b, func(f http2.FrameHeader) {
		if f.Type != http2.FrameRSTStream {
			return
		}
		entry := u.entry(f.StreamID)
		if found := entry.Load(); uint32(found>>32) == f.StreamID && entry.CompareAndSwap(found, 0) {
			unread(time.Duration(uint32(now.UnixMilli())-uint32(found)) * time.Millisecond)
		}
	})
}

// frameHeaders finds the headers of the frames in one direction of an HTTP/2 connection.
type frameHeaders struct {
	skip   int // bytes before the next header
	header [9]byte
	filled int // bytes of header
}

func (h *frameHeaders) scan(b []byte, found func(http2.FrameHeader)) {
	for len(b) > h.skip {
		n := copy(h.header[h.filled:], b[h.skip:])
		b = b[h.skip+n:]
		h.skip = 0
		if h.filled += n; h.filled == len(h.header) {
			h.filled = 0
			h.skip = int(binary.BigEndian.Uint32(h.header[:]) >> 8)
			found(http2.FrameHeader{
				Type: http2.FrameType(h.header[3]), Flags: http2.Flags(h.header[4]), StreamID: binary.BigEndian.Uint32(h.header[5:]),
			})
		}
	}
	h.skip -= len(b)
}
