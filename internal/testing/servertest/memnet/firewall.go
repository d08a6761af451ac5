package memnet

import "net/netip"

// ClosePort ends the connections to a listener, and refuses new ones, until reopen is called or its host is closed.
// The host's own connections to others stay.
func (n *Network) ClosePort(address string) (reopen func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[netip.MustParseAddrPort(address)]
	if l == nil {
		return func() {}
	}
	delete(n.listeners, l.addr)
	for s := range l.host.sockets {
		if c, ok := s.(*conn); ok && c.addr == l.addr {
			c.closeLocked()
		}
	}
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if l.host.sockets[l] {
			n.listeners[l.addr] = l
		}
	}
}
