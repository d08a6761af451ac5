package httpapi

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/proxy/intake"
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
	ahead   []byte        // arrived during a wait; see readAhead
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

// Only a read shows that a caller has left. A direct connection does not read while it serves a
// request, and net/http stops watching at an unread body or at the first byte of the next request.
// So on both paths, a request that waits reads its connection, and keeps what arrives for later.

// maxAhead is the most bytes that a connection keeps during a wait.
const maxAhead = 64 << 10

// connKey is the key of the *timedConn in a request's context.
type connKey struct{}

func withConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

// admit waits until the node has time for a decision. If the caller has left by then, it ends the request and
// closes the connection.
func admit(r *http.Request) {
	c, ok := r.Context().Value(connKey{}).(*timedConn)
	if ok && !intake.Of(c).Admit() {
		panic(http.ErrAbortHandler)
	}
}

// awaitTurn waits for delay. It returns false as soon as the caller has closed its sending side, or
// the server has closed the connection.
func awaitTurn(w http.ResponseWriter, r *http.Request, delay time.Duration) bool {
	if delay <= 0 {
		return true
	}
	c, ok := r.Context().Value(connKey{}).(*timedConn)
	if !ok { // the Server is the handler of another http.Server
		return background.Sleep(r.Context(), delay)
	}
	dropped, err := c.readAhead(background.Now().Add(delay))
	if dropped {
		w.Header().Set("Connection", "close") // the caller must send its later requests again
	}
	return err == nil
}

// readAhead reads into c.ahead until the given time, and reports whether it had to drop bytes. It
// leaves the read deadline expired. That also ends net/http's own read, which then cancels the
// contexts of all later requests on this connection.
func (c *timedConn) readAhead(until time.Time) (dropped bool, err error) {
	// The deadline comes first, because it limits the wait for net/http's read.
	if err := c.Conn.SetReadDeadline(until); err != nil {
		return false, err
	}
	c.reading <- struct{}{}
	defer func() { <-c.reading }()
	buffer := make([]byte, 4<<10)
	for {
		n, err := c.Conn.Read(buffer)
		dropped = dropped || len(c.ahead)+n > maxAhead
		if !dropped {
			c.ahead = append(c.ahead, buffer[:n]...)
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			if !background.Now().Before(until) {
				return dropped, nil
			}
			// Shutdown interrupts the read of a direct connection, but lets its request finish.
			err = c.Conn.SetReadDeadline(until)
		}
		if err != nil {
			return dropped, err
		}
	}
}

// read returns the bytes that arrived during a wait, and then those of the socket.
func (c *timedConn) read(p []byte) (int, error) {
	c.reading <- struct{}{}
	defer func() { <-c.reading }()
	if len(c.ahead) == 0 {
		c.ahead = nil
		return c.Conn.Read(p)
	}
	n := copy(p, c.ahead)
	c.ahead = c.ahead[n:]
	return n, nil
}
