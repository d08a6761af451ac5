package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
)

// dial connects to a server for rueidis. secure may be nil.
func dial(ctx context.Context, addr string, dialer *net.Dialer, secure *tls.Config) (net.Conn, error) {
	connect := dialer.DialContext
	if secure != nil {
		connect = (&tls.Dialer{NetDialer: dialer, Config: secure}).DialContext
	}
	conn, err := connect(ctx, "tcp", addr)
	if err != nil {
		_, network := errors.AsType[net.Error](err)
		if network || ctx.Err() != nil || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, err
		}
		return nil, fmt.Errorf("%w: TLS with %s failed: %w", ErrAccess, addr, err)
	}
	asked := make(chan struct{})
	return &askFirstConn{Conn: conn, asked: asked, startReading: sync.OnceFunc(func() { close(asked) })}, nil
}

// askFirstConn reads nothing before its first write. A full server sends its error at once, and rueidis panics if it
// reads a reply before it has sent a command. That happens if the call that connects is canceled before its HELLO.
type askFirstConn struct {
	net.Conn

	asked        <-chan struct{}
	startReading func()
}

func (c *askFirstConn) Read(b []byte) (int, error) {
	<-c.asked
	return c.Conn.Read(b)
}

func (c *askFirstConn) Write(b []byte) (int, error) {
	c.startReading()
	return c.Conn.Write(b)
}

// Close also makes a read fail that still waits for the first write.
func (c *askFirstConn) Close() error {
	defer c.startReading()
	return c.Conn.Close()
}
