package bus

import (
	"context"
	"errors"
	"flag"
	"net"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/base/polled"
	"github.com/rlserver/rlserver/resp"
	respserver "github.com/rlserver/rlserver/resp/server"
)

// The -loops flag gives every node an event loop. TestLoops sets it in a subprocess.
var loops = flag.Bool("loops", false, "serve LaneDecide on event loops")

// testTimeout limits every wait in a test. Only a failing test reaches it.
const testTimeout = 10 * time.Second

const (
	clusterSecret = "the secret of the cluster"
	gatewaySecret = "the secret of the gateways"
)

func identity(node string) Identity {
	return Identity{Cluster: "prod", Node: node, Name: "n" + node[:2], Level: 1}
}

func fromSecrets(tb testing.TB) *Credentials {
	tb.Helper()
	c, err := FromSecretLists([]string{clusterSecret}, []string{gatewaySecret})
	if err != nil {
		tb.Fatal(err)
	}
	return c
}

func fromGatewaySecret(tb testing.TB) *Credentials {
	tb.Helper()
	c, err := FromSecretLists(nil, []string{gatewaySecret})
	if err != nil {
		tb.Fatal(err)
	}
	return c
}

// node is a Bus whose events are sent to channels.
type node struct {
	*Bus

	addr    string // TCP address on which the node listens
	opened  chan Hello
	closed  chan Hello
	refused chan Reason
}

// newNode returns a member that does not listen yet. It is closed when the test ends.
func newNode(tb testing.TB, change ...func(*Config)) *node {
	tb.Helper()
	const events = 1000 // channel capacity; no test produces this many events
	n := &node{opened: make(chan Hello, events), closed: make(chan Hello, events), refused: make(chan Reason, events)}
	cfg := DefaultConfig()
	credentials := fromSecrets(tb)
	cfg.Identity = func() Identity { return identity(nodeA) }
	cfg.Credentials = func() *Credentials { return credentials }
	cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	cfg.Now = time.Now
	if *loops {
		host := newLoopHost(tb)
		cfg.Adopt = func(nc net.Conn) polled.Socket {
			if _, isTCP := nc.(*net.TCPConn); !isTCP { // a real loop would stop simulated time
				return nil
			}
			return host.Adopt(nc)
		}
	}
	cfg.Events = Events{
		Opened:  func(peer Hello, _ string) { n.opened <- peer },
		Closed:  func(peer Hello, _ string) { n.closed <- peer },
		Refused: func(_ string, reason Reason, _ error) { n.refused <- reason },
	}
	for _, c := range change {
		c(&cfg)
	}
	b, err := New(cfg)
	if err != nil {
		tb.Fatal(err)
	}
	n.Bus = b
	tb.Cleanup(b.Close)
	return n
}

// newLoopHost returns a RESP server with one event loop and no clients.
func newLoopHost(tb testing.TB) *respserver.Server {
	tb.Helper()
	cfg := respserver.DefaultConfig()
	cfg.Handler, cfg.Loops = struct{ resp.Handler }{}, 1
	cfg.Now = func() int64 { return time.Now().UnixNano() }
	cfg.Deadline = func(from time.Duration) time.Time { return time.Now().Add(from) }
	host, err := respserver.New(cfg)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := host.Shutdown(context.Background()); err != nil {
			tb.Error(err)
		}
	})
	return host
}

// startNode returns a member that listens on a loopback port.
func startNode(tb testing.TB, change ...func(*Config)) *node {
	tb.Helper()
	n := newNode(tb, change...)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	n.addr = ln.Addr().String()
	n.serve(tb, ln)
	return n
}

func (n *node) serve(tb testing.TB, ln net.Listener) {
	tb.Helper()
	done := make(chan error, 1)
	go func() { done <- n.Serve(ln) }()
	tb.Cleanup(func() {
		n.Close()
		if err := <-done; !errors.Is(err, ErrClosed) {
			tb.Errorf("Serve: %v", err)
		}
	})
}

// newDialer returns a member with the id nodeB that does not listen.
func newDialer(tb testing.TB, change ...func(*Config)) *node {
	tb.Helper()
	id := func(c *Config) { c.Identity = func() Identity { return identity(nodeB) } }
	return newNode(tb, append([]func(*Config){id}, change...)...)
}

// withCredentials returns an option that sets a test node's credentials.
func withCredentials(c *Credentials) func(*Config) {
	return func(cfg *Config) { cfg.Credentials = func() *Credentials { return c } }
}

// withIdentity returns an option that modifies a test node's identity.
func withIdentity(change func(*Identity)) func(*Config) {
	return func(c *Config) {
		id := c.Identity()
		change(&id)
		c.Identity = func() Identity { return id }
	}
}

func (n *node) listen(tb testing.TB, lane Lane) *Listener {
	tb.Helper()
	l, err := n.Listen(lane)
	if err != nil {
		tb.Fatal(err)
	}
	return l
}

// pair opens a connection on a lane and returns both of its ends.
func pair(tb testing.TB, from, to *node, l *Listener) (dialed, accepted *Conn) {
	tb.Helper()
	got := make(chan *Conn, 1)
	go func() {
		c, err := l.AcceptConn()
		if err != nil {
			tb.Errorf("Accept: %v", err)
		}
		got <- c
	}()
	dialed, err := from.Dial(tb.Context(), Target{Addr: to.addr}, l.lane)
	if err != nil {
		_ = l.Close() // unblocks AcceptConn
		tb.Fatal(err)
	}
	return dialed, next(tb, got)
}

func next[T any](tb testing.TB, from <-chan T) (v T) {
	tb.Helper()
	select {
	case v = <-from:
	case <-time.After(testTimeout):
		tb.Fatalf("timed out waiting for a %T", v)
	}
	return v
}

func expectRefused(tb testing.TB, n *node, want Reason) {
	tb.Helper()
	if got := next(tb, n.refused); got != want {
		tb.Errorf("refused because of %s, want %s", got, want)
	}
}

func expectReason(tb testing.TB, err error, want Reason, byPeer bool) {
	tb.Helper()
	var refusal *refusedError
	if !errors.As(err, &refusal) || refusal.Reason != want || refusal.ByPeer != byPeer {
		tb.Errorf("got %v, want a refusal because of %s, by the peer: %t", err, want, byPeer)
	}
}
