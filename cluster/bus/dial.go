package bus

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/base/accept"
)

// Target identifies the node to dial.
type Target struct {
	Node string // expected node id; empty accepts any node
	Addr string // network address, passed to Config.Dial
}

// parseTarget parses "id@address" or "address".
func parseTarget(s string) Target {
	if node, addr, ok := strings.Cut(s, "@"); ok {
		return Target{Node: node, Addr: addr}
	}
	return Target{Addr: s}
}

// String formats t in the form that parseTarget accepts.
func (t Target) String() string {
	if t.Node == "" {
		return t.Addr
	}
	return t.Node + "@" + t.Addr
}

// Dial opens a connection on a lane. If to.Node is set, Dial refuses any other node, because an
// address can be reassigned. It returns network errors, ErrStranger, ErrRefusedTLS, a
// *refusedError, the error of ctx, or ErrClosed. A failed Dial has sent at most the greeting.
func (b *Bus) Dial(ctx context.Context, to Target, lane Lane) (*Conn, error) {
	if own := b.cfg.Credentials().role; !own.May(lane) {
		return nil, &refusedError{Reason: ReasonRole, Detail: "a " + own.String() + " may not open lane " + lane.String()}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(b.stopping, cancel)()

	c, err := b.dial(ctx, to, lane)
	if err == nil {
		return c, nil
	}
	if b.closed() {
		return nil, ErrClosed
	}
	return nil, fmt.Errorf("bus: dial %s on lane %s: %w", to, lane, err)
}

func (b *Bus) dial(ctx context.Context, to Target, lane Lane) (*Conn, error) {
	raw, err := b.cfg.Dial(ctx, to.Addr)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	c, err := b.clientHandshake(raw, to, lane)
	// If ctx ended during the handshake, that closed the socket. Return the error of ctx, because a
	// handshake error would be only its consequence.
	if !stop() {
		if c != nil {
			_ = c.Close()
		}
		err = ctx.Err()
	}
	if err != nil {
		_ = raw.Close()
		return nil, err
	}
	return c, nil
}

// clientHandshake performs the TLS handshake, sends this node's greeting and checks the reply.
func (b *Bus) clientHandshake(raw net.Conn, to Target, lane Lane) (*Conn, error) {
	if err := raw.SetDeadline(b.cfg.Now().Add(b.cfg.HandshakeTimeout)); err != nil {
		return nil, err
	}
	limited := &limitedConn{Conn: raw, left: maxHandshakeBytes}
	credentials := b.cfg.Credentials()
	tlsConn := tls.Client(limited, credentials.client)
	if err := tlsConn.Handshake(); err != nil {
		return nil, handshakeError(err)
	}
	if err := raw.SetDeadline(b.cfg.Now().Add(b.cfg.HelloTimeout)); err != nil {
		return nil, err
	}
	own := b.cfg.Identity()
	if err := writeGreeting(tlsConn, &greeting{hello: Hello{Identity: own, Lane: lane}, wanted: to.Node}); err != nil {
		return nil, handshakeError(err)
	}
	g, err := readGreeting(tlsConn)
	if err != nil {
		// In TLS 1.3, a dialer learns only on its first read that its certificate was rejected, so
		// this read error may be a handshake failure.
		return nil, handshakeError(asRefusal(err))
	}
	if err := checkHelloReply(g, to, lane, &own); err != nil {
		return nil, err
	}
	if err := b.checkRelease(g.hello.Identity); err != nil {
		b.reportRefused(raw, err) // the peer has accepted the connection, so it logs nothing
		return nil, err
	}
	g.hello.Role = RoleMember // the TLS check accepts only members as listeners
	c := &Conn{Conn: tlsConn, bus: b, raw: raw, under: limited, peer: g.hello, dialed: true, dialedAddr: to.Addr}
	if err := c.noteProof(credentials, tlsConn.ConnectionState()); err != nil {
		return nil, err
	}
	if err := raw.SetDeadline(time.Time{}); err != nil {
		return nil, err
	}
	limited.unlimited = true
	accept.KeepAlive(raw, b.cfg.KeepAlive)
	if err := b.addConn(c); err != nil {
		return nil, err
	}
	if b.cfg.Events.Opened != nil {
		b.cfg.Events.Opened(c.peer, raw.RemoteAddr().String())
	}
	return c, nil
}

// checkHelloReply returns an error if the listener refused the connection, or if its greeting names
// the wrong lane, cluster or node.
func checkHelloReply(g *greeting, to Target, lane Lane, own *Identity) error {
	switch {
	case g.refusal != nil:
		return g.refusal
	case g.hello.Lane != lane:
		return &refusedError{Reason: ReasonLane, Detail: "the answer is for lane " + g.hello.Lane.String()}
	case clustersDiffer(g.hello.Cluster, own.Cluster):
		return &refusedError{Reason: ReasonCluster, Detail: "that is cluster " + g.hello.Cluster + ", not " + own.Cluster}
	case to.Node != "" && g.hello.Node != to.Node:
		return &refusedError{Reason: ReasonNode, Detail: "that is node " + g.hello.Node + ", not " + to.Node}
	}
	return nil
}
