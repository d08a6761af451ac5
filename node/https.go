package node

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"time"
)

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
	var noTLS tls.RecordHeaderError
	if errors.As(err, &noTLS) && noTLS.Conn != nil && speaksHTTP(noTLS.RecordHeader) {
		_, _ = io.WriteString(noTLS.Conn, "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\n\r\n"+
			"this address speaks HTTPS ("+c.listener.flag+")\n") // ignore errors: the client may be gone
	}
}

// speaksHTTP reports whether the first five bytes begin a plain HTTP request with a
// common method.
func speaksHTTP(began [5]byte) bool {
	switch string(began[:]) {
	case "GET /", "HEAD ", "POST ", "PUT /", "DELET", "OPTIO":
		return true
	}
	return false
}
