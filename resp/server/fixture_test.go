package server_test

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/resp/server"
)

// The -loops flag runs all tests on event loops. TestLoops sets it in a subprocess.
var loops = flag.Int("loops", 0, "event `loops` that serve plain TCP")

// testTimeout limits every wait in a test. Only a failing test reaches it.
const testTimeout = 10 * time.Second

// fixture is a test server with channels that collect its events.
type fixture struct {
	*server.Server

	handler *handler
	cfg     server.Config
	addr    string // TCP address that dial connects to
	closed  chan server.Reason
	refused chan server.Reason
	panics  chan resp.ClientInfo
	errs    chan error // accept errors
}

// newFixture creates a test server without a listener, and shuts it down when the test ends.
func newFixture(tb testing.TB, change ...func(*server.Config)) *fixture {
	tb.Helper()
	const events = 100 // channel capacity; more events than any test reads
	f := &fixture{
		handler: newHandler(),
		closed:  make(chan server.Reason, events),
		refused: make(chan server.Reason, events),
		panics:  make(chan resp.ClientInfo, events),
		errs:    make(chan error, events),
	}
	f.cfg = server.DefaultConfig()
	f.cfg.Handler = f.handler
	f.cfg.Now = func() int64 { return time.Now().UnixNano() }
	f.cfg.Deadline = func(from time.Duration) time.Time { return time.Now().Add(from) }
	f.cfg.Events = server.Events{
		Closed:  func(_ resp.ClientInfo, reason server.Reason) { report(f.closed, reason) },
		Refused: func(_ string, reason server.Reason) { report(f.refused, reason) },
		Accept:  func(err error) { report(f.errs, err) },
		Panic:   func(peer resp.ClientInfo, _ any, _ []byte) { report(f.panics, peer) },
	}
	f.cfg.Loops = *loops
	for _, c := range change {
		c(&f.cfg)
	}
	s, err := server.New(f.cfg)
	if err != nil {
		tb.Fatal(err)
	}
	f.Server = s
	tb.Cleanup(func() {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		_ = s.Shutdown(ctx) // the canceled context kills the remaining connections
	})
	return f
}

func report[T any](to chan T, what T) {
	select {
	case to <- what:
	default:
	}
}

// serve accepts connections on ln in the background until the test ends.
func (f *fixture) serve(tb testing.TB, ln net.Listener) {
	tb.Helper()
	if ln.Addr().Network() != "tcp" {
		server.Simulate(f.Server)
	}
	done := make(chan error, 1)
	go func() { done <- f.Serve(ln) }()
	tb.Cleanup(func() {
		_ = f.Shutdown(tb.Context()) // an error only means that connections were killed
		if err := <-done; !errors.Is(err, server.ErrClosed) {
			tb.Errorf("Serve: %v", err)
		}
	})
}

// start returns a test server that listens on a loopback port.
func start(tb testing.TB, change ...func(*server.Config)) *fixture {
	tb.Helper()
	f := newFixture(tb, change...)
	ln := listen(tb)
	f.addr = ln.Addr().String()
	f.serve(tb, ln)
	return f
}

func listen(tb testing.TB) net.Listener {
	tb.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	return ln
}

// peer is the client side of a test connection.
type peer struct {
	net.Conn

	t testing.TB
	r *bufio.Reader
}

func newPeer(tb testing.TB, c net.Conn) *peer {
	tb.Helper()
	tb.Cleanup(func() { c.Close() })
	return &peer{Conn: c, t: tb, r: bufio.NewReader(c)}
}

func (f *fixture) dial(tb testing.TB) *peer {
	tb.Helper()
	c, err := net.Dial("tcp", f.addr)
	if err != nil {
		tb.Fatal(err)
	}
	if err := c.SetDeadline(time.Now().Add(testTimeout)); err != nil {
		tb.Fatal(err)
	}
	return newPeer(tb, c)
}

func (p *peer) send(text string) {
	p.t.Helper()
	if _, err := io.WriteString(p, text); err != nil {
		p.t.Fatalf("send %.40q: %v", text, err)
	}
}

// expect fails the test unless the next bytes from the server equal text.
func (p *peer) expect(text string) {
	p.t.Helper()
	got := make([]byte, len(text))
	n, err := io.ReadFull(p.r, got)
	if string(got[:n]) != text {
		p.t.Fatalf("got %.80q, want %.80q: %v", got[:n], text, err)
	}
}

func (p *peer) roundTrip(text, reply string) {
	p.t.Helper()
	p.send(text)
	p.expect(reply)
}

// expectEnd checks that the server closes the connection without sending more data.
func (p *peer) expectEnd() {
	p.t.Helper()
	rest, err := io.ReadAll(p.r)
	var late net.Error
	if len(rest) > 0 || errors.As(err, &late) && late.Timeout() {
		p.t.Fatalf("got %.80q, %v; want an end", rest, err)
	}
}

// expectIncomplete checks for the error reply to a command that exceeded CommandTimeout.
func (p *peer) expectIncomplete(after time.Duration) {
	p.t.Helper()
	p.expect(fmt.Sprintf("-ERR Protocol error: the command is incomplete after %s\r\n", after))
}

// next returns the next value from the channel, or fails the test after testTimeout.
func next[T any](tb testing.TB, from chan T) T {
	tb.Helper()
	select {
	case what := <-from:
		return what
	case <-time.After(testTimeout):
		tb.Fatal("nothing was reported")
		panic("unreachable")
	}
}

func expectNext[T comparable](tb testing.TB, from chan T, want T) {
	tb.Helper()
	if got := next(tb, from); got != want {
		tb.Fatalf("reported %v, want %v", got, want)
	}
}

// pipes is a listener for in-memory connections, which work with the fake clock of
// testing/synctest.
type pipes struct {
	conns  chan net.Conn
	once   sync.Once
	closed chan struct{}
}

func newPipes() *pipes { return &pipes{conns: make(chan net.Conn), closed: make(chan struct{})} }

func (l *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipes) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *pipes) Addr() net.Addr { return &net.UnixAddr{Name: "pipes", Net: "unix"} }

// dial opens an in-memory connection and applies the wrap functions to its server side.
func (l *pipes) dial(tb testing.TB, wrap ...func(net.Conn) net.Conn) *peer {
	tb.Helper()
	clientSide, serverSide := net.Pipe()
	for _, w := range wrap {
		serverSide = w(serverSide)
	}
	l.conns <- serverSide
	return newPeer(tb, clientSide)
}

const ping = "*1\r\n$4\r\nPING\r\n"

func pings(n int) string { return strings.Repeat(ping, n) }

func pongs(n int) string { return strings.Repeat("+PONG\r\n", n) }
