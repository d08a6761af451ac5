// Package memnet is a network in memory, for tests in the simulated time of testing/synctest.
//
// It behaves as TCP does: the bytes of a connection arrive once and in order, and a cut link holds them
// back until it heals. Unlike TCP, it never blocks a write. crypto/tls holds a mutex while it writes,
// and simulated time stands still while a goroutine waits for a mutex.
package memnet

import (
	"net/netip"
	"sync"
	"time"
)

// Latency is how long data takes over a link that Delay has not changed. It is not 0, so that time
// passes while two hosts keep answering each other.
const Latency = 100 * time.Microsecond

// Network connects hosts, which are named by their IP addresses. It is safe for concurrent use.
type Network struct {
	mu        sync.Mutex // guards the network with all its hosts, listeners and connections
	links     map[route]*link
	listeners map[netip.AddrPort]*listener
	lastPort  uint16
	lastAddr  netip.Addr
}

type route struct{ from, to netip.Addr }

// link carries data in one direction between two addresses.
type link struct {
	delay  time.Duration
	healed chan struct{} // nil unless the link is cut
	bytes  int64
}

// New returns a network without hosts.
func New() *Network {
	return &Network{
		links:     map[route]*link{},
		listeners: map[netip.AddrPort]*listener{},
		lastAddr:  netip.MustParseAddr("127.0.1.0"),
	}
}

// NewAddr returns another loopback address at each call.
func (n *Network) NewAddr() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lastAddr = n.lastAddr.Next()
	return n.lastAddr.String()
}

// Cut holds back all data from one address to another, including the data on its way.
func (n *Network) Cut(from, to string) {
	n.withLink(from, to, func(l *link) {
		if l.healed == nil {
			l.healed = make(chan struct{})
		}
	})
}

// Delay sets how long the data that is written from now on takes from one address to another.
func (n *Network) Delay(from, to string, delay time.Duration) {
	n.withLink(from, to, func(l *link) { l.delay = delay })
}

// Sent returns how many bytes were written from one address to another.
func (n *Network) Sent(from, to string) (bytes int64) {
	n.withLink(from, to, func(l *link) { bytes = l.bytes })
	return bytes
}

// Heal undoes every Cut and Delay.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range n.links {
		if l.healed != nil {
			close(l.healed)
		}
		l.delay, l.healed = Latency, nil
	}
}

func (n *Network) withLink(from, to string, use func(*link)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	use(n.link(netip.MustParseAddr(from), netip.MustParseAddr(to)))
}

func (n *Network) link(from, to netip.Addr) *link {
	r := route{from, to}
	if n.links[r] == nil {
		n.links[r] = &link{delay: Latency}
	}
	return n.links[r]
}

// freePort returns addr with the next ephemeral port that has no listener.
func (n *Network) freePort(addr netip.Addr) netip.AddrPort {
	const firstEphemeral = 1 << 15
	for {
		n.lastPort = max(n.lastPort+1, firstEphemeral)
		if free := netip.AddrPortFrom(addr, n.lastPort); n.listeners[free] == nil {
			return free
		}
	}
}
