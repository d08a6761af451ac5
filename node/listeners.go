package node

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/proxy/intake"
	"github.com/rlserver/rlserver/resp/server"
)

// clientListeners holds the listeners for Redis clients.
type clientListeners struct {
	plain, tls net.Listener // nil if the address is not set
}

// openListeners listens on --addr and --tls-addr. The caller must close the result,
// even after an error.
func (n *Node) openListeners(ctx context.Context) (c clientListeners, err error) {
	if c.plain, err = n.listen(ctx, "addr", n.cfg.Addr); err != nil {
		return c, err
	}
	if c.tls, err = n.listen(ctx, "tls-addr", n.cfg.TLSAddr); err != nil {
		return c, err
	}
	if c.tls != nil {
		c.tls = tls.NewListener(c.tls, n.cfg.ServerTLS())
	}
	return c, nil
}

// listen opens a TCP listener on addr, or returns nil if addr is empty. flag is the name of the
// command-line flag to mention in an error.
func (n *Node) listen(ctx context.Context, flag, addr string) (net.Listener, error) {
	if addr == "" {
		return nil, nil
	}
	listener, err := n.opts.Platform.Listen(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("cannot listen on %s (--%s): %w", addr, flag, err)
	}
	return listener, nil
}

func (c clientListeners) all() (listeners []net.Listener) {
	for _, l := range []net.Listener{c.plain, c.tls} {
		if l != nil {
			listeners = append(listeners, l)
		}
	}
	return listeners
}

func (c clientListeners) close() {
	for _, l := range c.all() {
		_ = l.Close() // the listener may be closed already
	}
}

func addrOf(l net.Listener) string {
	if l == nil {
		return ""
	}
	return l.Addr().String()
}

// httpsListener wraps a TLS listener to report failed handshakes. Each connection
// does its handshake on the first read or write.
type httpsListener struct {
	net.Listener

	flag    string        // the flag that enables TLS
	timeout time.Duration // time limit for a TLS handshake
	failed  func(addr string, err error)
	watch   *tlsWatch // nil on the admin server
}

// Accept implements net.Listener.
func (l httpsListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &httpsConn{Conn: conn, secure: conn.(*tls.Conn), listener: l}, nil
}

type httpsConn struct {
	net.Conn

	secure   *tls.Conn // the same as Conn
	once     sync.Once
	listener httpsListener
	watch    *tlsWatch // that of the listener, from a successful handshake until the first read
}

// Read implements net.Conn.
func (c *httpsConn) Read(b []byte) (int, error) {
	c.once.Do(c.handshake)
	n, err := c.Conn.Read(b) // returns the error of a failed handshake again
	if c.watch != nil {
		c.watch.firstRead(c.RemoteAddr().String(), n, err)
		c.watch = nil
	}
	return n, err
}

// Write implements net.Conn. An HTTP/2 server writes before it reads.
func (c *httpsConn) Write(b []byte) (int, error) {
	c.once.Do(c.handshake)
	return c.Conn.Write(b)
}

// CloseWrite lets package net/http deliver the reply to a request that it has not read to its end.
func (c *httpsConn) CloseWrite() error { return c.secure.CloseWrite() }

func (c *httpsConn) handshake() {
	ctx, cancel := context.WithTimeout(context.Background(), c.listener.timeout)
	defer cancel()
	err := c.secure.HandshakeContext(ctx)
	if err == nil {
		c.watch = c.listener.watch
		return
	}
	if errors.Is(err, net.ErrClosed) {
		return
	}
	c.listener.failed(c.RemoteAddr().String(), err)
	if noTLS, ok := errors.AsType[tls.RecordHeaderError](err); ok && noTLS.Conn != nil && speaksHTTP(noTLS.RecordHeader) {
		_, _ = io.WriteString(noTLS.Conn, "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\n\r\n"+
			"this address speaks HTTPS ("+c.listener.flag+")\n") // ignore errors: the client may be gone
	}
}

// speaksHTTP reports whether the first five bytes begin a plain HTTP request with a common method.
func speaksHTTP(began [5]byte) bool {
	return slices.Contains([]string{"GET /", "HEAD ", "POST ", "PUT /", "DELET", "OPTIO"}, string(began[:]))
}

// httpRefusal is the reply to a plain HTTP connection that exceeds a connection limit.
const httpRefusal = "HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/problem+json\r\nConnection: close\r\n\r\n" +
	`{"title":"Service Unavailable","status":503,"detail":"--max-clients or --max-clients-per-addr is reached"}` + "\n"

// limitedListener makes the connections of an HTTP or gRPC listener count against --max-clients
// and --max-clients-per-addr, together with those of Redis clients.
type limitedListener struct {
	net.Listener

	intake    *intake.Intake
	watch     *tlsWatch
	admit     func(net.Conn) *server.Guest // returns nil if it has refused the connection
	protected func() bool                  // reports whether clients need a password
	failed    func(error)                  // is called when Accept fails

	// unauthenticated holds the connections that have not sent a correct password yet, by remote
	// address. waiting is their number.
	unauthenticated sync.Map
	waiting         atomic.Int64
}

// Accept implements net.Listener. It returns only connections within the limits.
func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		l.intake.AwaitAccept()
		conn, err := l.Listener.Accept()
		if err != nil {
			if !errors.Is(err, net.ErrClosed) {
				l.failed(err)
			}
			return nil, err
		}
		guest := l.admit(conn)
		if guest == nil {
			continue
		}
		guest.Conn = l.intake.Wrap(conn)
		watched := &watchedConn{Guest: guest, watch: l.watch}
		if !l.protected() {
			guest.Authenticated()
			return watched, nil
		}
		c := &protectedConn{watched, l}
		l.waiting.Add(1)
		if _, replaced := l.unauthenticated.Swap(conn.RemoteAddr().String(), c); replaced {
			l.waiting.Add(-1)
		}
		return c, nil
	}
}

// authenticated stops counting the connection from remoteAddr against --max-clients-per-addr.
func (l *limitedListener) authenticated(remoteAddr func() string) {
	if l.waiting.Load() == 0 {
		return
	}
	if conn, found := l.unauthenticated.LoadAndDelete(remoteAddr()); found {
		l.waiting.Add(-1)
		conn.(*protectedConn).Authenticated()
	}
}

// protectedConn is a connection that was accepted while clients needed a password.
type protectedConn struct {
	*watchedConn

	listener *limitedListener
}

// Close implements net.Conn.
func (c *protectedConn) Close() error {
	if c.listener.unauthenticated.CompareAndDelete(c.RemoteAddr().String(), c) {
		c.listener.waiting.Add(-1)
	}
	return c.Guest.Close()
}
