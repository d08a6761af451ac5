package memnet

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"
)

// Host is the view that one process has of the network. Several may share an address.
type Host struct {
	net     *Network
	addr    netip.Addr
	sockets map[socket]bool // nil after Close
}

// socket is a listener or a connection.
type socket interface {
	closeLocked()
}

// Host returns a host whose connections come from the IP address addr.
func (n *Network) Host(addr string) *Host {
	return &Host{net: n, addr: netip.MustParseAddr(addr), sockets: map[socket]bool{}}
}

// Close closes all sockets at once, as the end of a process does. The host can open no more.
func (h *Host) Close() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	for s := range h.sockets {
		s.closeLocked()
	}
	h.sockets = nil
}

// Listen is like net.ListenConfig.Listen, for an IP address and a port, which may be 0.
func (h *Host) Listen(_ context.Context, _, address string) (net.Listener, error) {
	addr, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, opError("listen", addr, err)
	}
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	switch {
	case h.sockets == nil:
		return nil, opError("listen", addr, net.ErrClosed)
	case h.net.listeners[addr] != nil:
		return nil, opError("listen", addr, syscall.EADDRINUSE)
	case addr.Port() == 0:
		addr = h.net.freePort(addr.Addr())
	}
	l := &listener{host: h, addr: addr, changed: sync.NewCond(&h.net.mu)}
	h.net.listeners[addr], h.sockets[l] = l, true
	return l, nil
}

// Dial is like net.Dialer.DialContext, for an IP address and a port. It takes a round trip.
func (h *Host) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	addr, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, opError("dial", addr, err)
	}
	for _, r := range []route{{h.addr, addr.Addr()}, {addr.Addr(), h.addr}} {
		if err := h.net.travel(ctx, r); err != nil {
			return nil, opError("dial", addr, err)
		}
	}
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	l := h.net.listeners[addr]
	if l == nil || h.sockets == nil {
		return nil, opError("dial", addr, syscall.ECONNREFUSED)
	}
	own := h.net.freePort(h.addr)
	near, far := h.newConn(own, addr), l.host.newConn(addr, own)
	near.peer, far.peer = far, near
	l.backlog = append(l.backlog, far)
	l.changed.Signal()
	return near, nil
}

// travel waits for as long as a packet takes over a route.
func (n *Network) travel(ctx context.Context, r route) error {
	n.mu.Lock()
	l := *n.link(r.from, r.to)
	n.mu.Unlock()
	if l.healed != nil {
		select {
		case <-l.healed:
		case <-ctx.Done():
		}
	}
	select {
	case <-time.After(l.delay):
	case <-ctx.Done():
	}
	return ctx.Err()
}

func opError(op string, addr netip.AddrPort, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: net.TCPAddrFromAddrPort(addr), Err: err}
}

type listener struct {
	host    *Host
	addr    netip.AddrPort
	backlog []*conn
	changed *sync.Cond
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	l.host.net.mu.Lock()
	defer l.host.net.mu.Unlock()
	for l.host.sockets[l] {
		if len(l.backlog) > 0 {
			c := l.backlog[0]
			l.backlog = l.backlog[1:]
			return c, nil
		}
		l.changed.Wait()
	}
	return nil, opError("accept", l.addr, net.ErrClosed)
}

// Close implements net.Listener.
func (l *listener) Close() error { return l.host.closeSocket(l, l.addr) }

func (l *listener) closeLocked() {
	delete(l.host.sockets, l)
	delete(l.host.net.listeners, l.addr)
	for _, c := range l.backlog {
		c.closeLocked()
	}
	l.changed.Broadcast()
}

func (h *Host) closeSocket(s socket, addr netip.AddrPort) error {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if !h.sockets[s] {
		return opError("close", addr, net.ErrClosed)
	}
	s.closeLocked()
	return nil
}
