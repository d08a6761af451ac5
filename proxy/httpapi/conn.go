package httpapi

import (
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
)

// deadline returns the time at which timeout expires, or the zero time for a timeout of 0.
func deadline(timeout time.Duration) time.Time {
	if timeout == 0 {
		return time.Time{}
	}
	return background.Now().Add(timeout)
}

// closeUnusedOnShutdown makes server.Shutdown close the connections that have not sent a request yet,
// such as the spare ones of a proxy. Otherwise it would wait five seconds for them.
func closeUnusedOnShutdown(server *http.Server) {
	var unused sync.Map
	server.ConnState = func(conn net.Conn, state http.ConnState) {
		if state == http.StateNew {
			unused.Store(conn, nil)
		} else {
			unused.Delete(conn)
		}
	}
	server.RegisterOnShutdown(func() {
		for conn := range unused.Range {
			_ = conn.(net.Conn).Close() // the connection may be closed already
		}
	})
}

// timedListener returns each connection as a timedConn.
type timedListener struct {
	net.Listener
	server *Server
}

// Accept implements net.Listener.
func (l timedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &timedConn{Conn: conn, server: l.server, reading: make(chan struct{}, 1)}, nil
}

// timedConn applies the current timeouts to a connection. The timeouts of http.Server cannot change
// while it runs, and its write timeout would include the wait for a leaky bucket's turn.
type timedConn struct {
	net.Conn
	server  *Server
	wasRead bool // Read has been called

	reading chan struct{} // holds a value during a read; guards ahead
	ahead   []byte        // arrived during a wait; see wait.go
}

// SetReadDeadline replaces a deadline in the future, which net/http sets when a request begins.
func (c *timedConn) SetReadDeadline(t time.Time) error {
	if !t.IsZero() && t.After(background.Now()) {
		t = deadline(c.server.cfg.CommandTimeout())
	}
	return c.Conn.SetReadDeadline(t)
}

// Write implements net.Conn.
func (c *timedConn) Write(p []byte) (int, error) {
	if err := c.SetWriteDeadline(deadline(c.server.cfg.WriteTimeout())); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

// CloseWrite lets net/http end its side first, so that a client that is still sending gets the reply.
func (c *timedConn) CloseWrite() error {
	if conn, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return conn.CloseWrite()
	}
	return nil
}
