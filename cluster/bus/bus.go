// Package bus provides authenticated connections between the nodes of a cluster.
//
// Each node listens on one TCP port and uses TLS 1.3. Each connection belongs to one Lane, which
// names its purpose. The peer's key or certificate determines its Role, and the role determines
// which lanes it may open. After the TLS handshake, both sides send a greeting with their Identity.
// In exported names, a "stranger" is a peer that has not completed these steps.
//
// Client and ServeCalls add remote calls, many of which can be in flight on one connection.
// This package is not part of the API, and may change in any release.
package bus

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/rlserver/rlserver/internal/base/polled"
)

// ErrClosed is returned after a Bus, a Listener or a Client has been closed.
var ErrClosed = fmt.Errorf("bus: closed: %w", net.ErrClosed)

// Config configures a Bus.
type Config struct {
	// Identity returns this node's identity, which must be valid. It is called for every
	// connection, because a node may learn its cluster id after it starts.
	Identity func() Identity
	// Credentials is called for every connection and every second, so that certificates and secrets can be replaced
	// at run time. A peer that has none of the new secrets is disconnected within five seconds. It must not return nil.
	Credentials func() *Credentials
	// Dial opens a network connection to addr, which is the Addr of a Target.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// Adopt, if not nil, moves the connections of LaneDecide to an event loop.
	Adopt polled.Adopt
	// TooOld, if not nil, returns why this node refuses the release of a peer, whichever of them has dialed, or "".
	TooOld func(peer Identity) (reason string)
	// Now returns the system time. It is used for socket deadlines.
	Now      func() time.Time
	Announce string // address at which peers reach this node; returned by Listener.Addr
	Events   Events

	HandshakeTimeout time.Duration // time limit for the TLS handshake
	// HelloTimeout limits the exchange of greetings after the TLS handshake. An incoming connection
	// then waits at most the same time again for Listener.Accept.
	HelloTimeout time.Duration
	KeepAlive    time.Duration // idle time before TCP probes; 0 keeps the socket's setting

	MaxStrangers        int // limit on incoming connections that are still in the handshake
	MaxStrangersPerHost int // limit on pending handshakes per IPv4 address or IPv6 /64
	MaxMembers          int // limit on established incoming connections from members
	MaxGateways         int // limit on established incoming connections from gateways
}

// DefaultConfig returns the default limits, which give a peer 5 s for TLS and the greeting. The
// caller must set Identity, Credentials, Dial and Now.
func DefaultConfig() Config {
	return Config{
		HandshakeTimeout:    3 * time.Second,
		HelloTimeout:        2 * time.Second,
		KeepAlive:           15 * time.Second,
		MaxStrangers:        256,
		MaxStrangersPerHost: 32,
		MaxMembers:          1024,
		MaxGateways:         4096,
	}
}

// validate returns an error that lists every missing or out-of-range field.
func (c *Config) validate() error {
	return errors.Join(
		require(c.Identity != nil, "no identity"),
		require(c.Credentials != nil, "no credentials"),
		require(c.Dial != nil, "no dialer"),
		require(c.Now != nil, "no clock"),
		atLeast("handshake timeout", c.HandshakeTimeout, 1),
		atLeast("hello timeout", c.HelloTimeout, 1),
		atLeast("keep-alive", c.KeepAlive, 0),
		atLeast("MaxStrangers", c.MaxStrangers, 1),
		atLeast("MaxStrangersPerHost", c.MaxStrangersPerHost, 1),
		atLeast("max members", c.MaxMembers, 1),
		atLeast("max gateways", c.MaxGateways, 1),
	)
}

// Events holds optional callbacks for connection events. They may be called concurrently.
type Events struct {
	Opened  func(peer Hello, addr string) // a connection was accepted or dialed
	Closed  func(peer Hello, addr string)
	Refused func(addr string, why Reason, err error) // an incoming connection was refused, or a dialed node is too old
	Accept  func(err error)                          // an accept failed and will be retried
}

// Bus is one node's endpoint for cluster traffic. It opens and accepts authenticated connections.
type Bus struct {
	cfg Config

	stopping context.Context // canceled by Close
	stop     context.CancelFunc
	running  sync.WaitGroup // counts Serve calls and the goroutines of the Bus

	mu          sync.Mutex // guards the maps below; never held while blocking
	lanes       map[Lane]*Listener
	handshaking map[net.Conn]string // remote host of each pending handshake
	hosts       map[string]int      // number of pending handshakes per host
	conns       map[*Conn]struct{}
	accepted    map[Role]int // number of established incoming connections per role
}

// New validates cfg and returns a Bus. Call Serve and Listen to accept connections, and Close to end
// its goroutines.
func New(cfg Config) (*Bus, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	b := &Bus{
		cfg:         cfg,
		lanes:       make(map[Lane]*Listener),
		handshaking: make(map[net.Conn]string),
		hosts:       make(map[string]int),
		conns:       make(map[*Conn]struct{}),
		accepted:    make(map[Role]int),
	}
	b.stopping, b.stop = context.WithCancel(context.Background())
	b.running.Go(b.keepRenewing)
	b.running.Go(b.closeRevoked)
	return b, nil
}

// Close closes all listeners and connections, including connections that are still being opened. It
// waits until the goroutines of the Bus have exited.
func (b *Bus) Close() {
	b.mu.Lock()
	b.stop()
	for c := range b.handshaking {
		_ = c.Close()
	}
	open := slices.Collect(maps.Keys(b.conns))
	b.mu.Unlock()
	for _, c := range open {
		_ = c.Close()
	}
	b.running.Wait()
}

func (b *Bus) closed() bool { return b.stopping.Err() != nil }

// require returns an error with the formatted text unless ok is true.
func require(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf("bus: "+format, args...)
}

func atLeast[T int | time.Duration](name string, value, least T) error {
	return require(value >= least, "%s must be at least %v, got %v", name, least, value)
}

func within(name string, value, least, most int) error {
	return require(value >= least && value <= most, "%s must be %d to %d, got %d", name, least, most, value)
}

func positive(name string, value time.Duration) error {
	return require(value > 0, "%s must be positive, got %s", name, value)
}
