package bus

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/rlserver/rlserver/internal/base/accept"
)

// Listener is a net.Listener for the connections of one lane. It can also dial on that lane, as a
// Raft transport requires.
type Listener struct {
	bus   *Bus
	lane  Lane
	conns chan *Conn
	done  chan struct{}
	once  sync.Once
}

// Listen returns the Listener for a lane. It fails if the lane is unknown or already has a
// Listener. The Bus closes connections that the caller does not accept within HelloTimeout.
func (b *Bus) Listen(lane Lane) (*Listener, error) {
	if !lane.known() {
		return nil, fmt.Errorf("bus: there is no %s", lane)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed() {
		return nil, ErrClosed
	}
	if b.lanes[lane] != nil {
		return nil, fmt.Errorf("bus: lane %s is served already", lane)
	}
	l := &Listener{bus: b, lane: lane, conns: make(chan *Conn), done: make(chan struct{})}
	b.lanes[lane] = l
	return l, nil
}

func (b *Bus) lane(lane Lane) *Listener {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.lanes[lane]
}

// deliver hands an incoming connection to its lane's Listener. It closes the connection and returns
// an error if no Listener accepts it within HelloTimeout.
func (b *Bus) deliver(c *Conn) error {
	if b.cfg.Events.Opened != nil {
		b.cfg.Events.Opened(c.peer, c.raw.RemoteAddr().String())
	}
	if c.peer.Lane == laneRenew {
		b.serveRenewal(c)
		return nil
	}
	if err := c.raw.SetDeadline(time.Time{}); err != nil {
		return errors.Join(err, c.Close())
	}
	accept.KeepAlive(c.raw, b.cfg.KeepAlive)
	unserved := &refusedError{Reason: ReasonUnserved, Detail: "the connection was not accepted on lane " + c.peer.Lane.String()}
	l := b.lane(c.peer.Lane)
	if l == nil {
		return errors.Join(unserved, c.Close())
	}
	timer := time.NewTimer(b.cfg.HelloTimeout)
	defer timer.Stop()
	select {
	case l.conns <- c:
		return nil
	case <-l.done:
	case <-b.stopping.Done():
	case <-timer.C:
	}
	return errors.Join(unserved, c.Close())
}

// Accept returns the next connection, which is a *Conn. It returns ErrClosed after the Listener or
// the Bus has been closed.
func (l *Listener) Accept() (net.Conn, error) {
	c, err := l.AcceptConn()
	if err != nil {
		return nil, err
	}
	return c, nil
}

// AcceptConn is like Accept, but returns the concrete type.
func (l *Listener) AcceptConn() (*Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
	case <-l.bus.stopping.Done():
	}
	return nil, ErrClosed
}

// Close stops accepting connections on the lane. Accepted connections stay open.
func (l *Listener) Close() error {
	l.once.Do(func() {
		close(l.done)
		l.bus.mu.Lock()
		defer l.bus.mu.Unlock()
		delete(l.bus.lanes, l.lane)
	})
	return nil
}

// Addr returns Config.Announce, the address at which peers reach this node.
func (l *Listener) Addr() net.Addr { return announcedAddr(l.bus.cfg.Announce) }

// Dial opens a connection on the Listener's lane. target is "id@address" or "address".
func (l *Listener) Dial(ctx context.Context, target string) (net.Conn, error) {
	c, err := l.bus.Dial(ctx, parseTarget(target), l.lane)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// announcedAddr presents the string in Config.Announce as a net.Addr.
type announcedAddr string

// Network implements net.Addr.
func (announcedAddr) Network() string { return "tcp" }

// String implements net.Addr.
func (a announcedAddr) String() string { return string(a) }
