package bus

import (
	"errors"
	"net"
	"sync"

	"github.com/rlserver/rlserver/internal/base/polled"
)

// Conn is a connection that has completed the TLS handshake and the greetings. The caller of Dial
// or Accept must close it.
type Conn struct {
	net.Conn // the TLS connection

	bus    *Bus
	raw    net.Conn // the network connection underneath TLS; closed once socket is set
	under  *limitedConn
	peer   Hello
	dialed bool
	once   sync.Once

	dialedAddr string
	id         string // known only to the two ends; "" with certificates
	proof      proof  // guarded by bus.mu

	mu     sync.Mutex    // keeps Close from running during moveToLoop
	socket polled.Socket // replaces raw if an event loop serves the connection; otherwise nil
}

// Peer returns the identity and role of the remote node, and the connection's lane.
func (c *Conn) Peer() Hello { return c.peer }

// Close closes the connection without a TLS close_notify alert, which would block if the peer is
// not reading. Data that was already written is still delivered.
func (c *Conn) Close() error {
	var err error
	c.once.Do(func() {
		c.mu.Lock()
		if c.socket != nil {
			err = c.socket.Close()
		} else {
			err = c.raw.Close()
		}
		c.mu.Unlock()
		c.bus.removeConn(c)
		if c.bus.cfg.Events.Closed != nil {
			c.bus.cfg.Events.Closed(c.peer, c.raw.RemoteAddr().String())
		}
	})
	return err
}

// moveToLoop lets an event loop serve the connection, if it carries forwarded requests and Config.Adopt
// takes it. Nobody may read or write meanwhile, and outbox.pump must follow. The other lanes keep their
// goroutines: leases must not wait for a slow command, and clients must not wait for bulk data.
func (c *Conn) moveToLoop() {
	adopt := c.bus.cfg.Adopt
	if adopt == nil || c.peer.Lane != LaneDecide {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.socket = adopt(c.raw); c.socket != nil {
		c.under.Conn = loopConn{Conn: c.raw, socket: c.socket}
	}
}

// loopConn is the connection underneath TLS on an event loop. Conn supplies only the addresses.
type loopConn struct {
	net.Conn

	socket polled.Socket
}

// Read implements net.Conn.
func (c loopConn) Read(b []byte) (int, error) { return c.socket.Read(b) }

// Write implements net.Conn.
func (c loopConn) Write(b []byte) (int, error) { return c.socket.Write(b) }

// addConn registers an established connection. It fails if the Bus is closed, or if an incoming
// connection exceeds the limit for the peer's role.
func (b *Bus) addConn(c *Conn) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed() {
		return ErrClosed
	}
	if !c.dialed {
		limit := b.cfg.MaxMembers
		if c.peer.Role == RoleGateway {
			limit = b.cfg.MaxGateways
		}
		if b.accepted[c.peer.Role] >= limit {
			return &refusedError{Reason: ReasonBusy, Detail: "too many connections from " + c.peer.Role.String() + "s"}
		}
		b.accepted[c.peer.Role]++
	}
	b.conns[c] = struct{}{}
	return nil
}

func (b *Bus) removeConn(c *Conn) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, ok := b.conns[c]; !ok {
		return
	}
	delete(b.conns, c)
	if !c.dialed {
		b.accepted[c.peer.Role]--
	}
}

// maxHandshakeBytes limits what a peer may send before its greeting is complete. TLS alone would
// buffer much more. The largest legitimate message is a certificate chain.
const maxHandshakeBytes = 32 << 10

// errHandshakeTooLarge means that a peer sent more than maxHandshakeBytes during the handshake.
var errHandshakeTooLarge = errors.New("bus: the handshake is too large")

// limitedConn limits the bytes read from a connection during the handshake. Until unlimited is set,
// only one goroutine may use it.
type limitedConn struct {
	net.Conn

	left      int
	unlimited bool
}

// Read implements net.Conn. It returns errHandshakeTooLarge once the byte limit is used up.
func (b *limitedConn) Read(p []byte) (int, error) {
	if b.unlimited {
		return b.Conn.Read(p)
	}
	if b.left == 0 {
		return 0, errHandshakeTooLarge
	}
	n, err := b.Conn.Read(p[:min(len(p), b.left)])
	b.left -= n
	return n, err
}
