package node

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"

	"github.com/rlserver/rlserver/proxy/intake"
	"github.com/rlserver/rlserver/resp/server"
)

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
