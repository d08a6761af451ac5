package bus

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"
)

// Call kinds that select the behavior of the test server.
const (
	kindEcho      = 1
	kindLater     = 2 // the server echoes when the test calls release
	kindRefuse    = 3
	kindPanic     = 4
	kindHold      = 5 // like kindLater, but the server first extends the timeout
	kindWithdrawn = 6 // the server discards its reply, because the SendIf Condition is false
	kindTooLong   = 7
	kindQuick     = 8 // the server echoes without allocating, for benchmarks
)

// callee is a test server that can delay replies until release is called.
type callee struct {
	received chan []byte // payloads of delayed calls
	panics   chan any
	ended    chan error

	mu      sync.Mutex
	waiting []func() // each function sends one delayed reply; oldest first
}

func (c *callee) handle(_ *Conn, kind byte, payload []byte, reply Reply) {
	if kind == kindQuick {
		reply.Send(payload)
		return
	}
	payload = bytes.Clone(payload)
	switch kind {
	case kindEcho:
		reply.Send(payload)
	case kindLater, kindHold:
		if kind == kindHold {
			reply.Hold(time.Second)
		}
		c.mu.Lock()
		c.waiting = append(c.waiting, func() { reply.Send(payload) })
		c.mu.Unlock()
		c.received <- payload
	case kindRefuse:
		reply.Refuse("not today")
	case kindWithdrawn:
		reply.SendIf(payload, constant(false))
	case kindTooLong:
		reply.Send(make([]byte, 2<<20))
	default:
		panic("a handler's bug")
	}
}

// release sends all delayed replies, newest first.
func (c *callee) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := len(c.waiting) - 1; i >= 0; i-- {
		c.waiting[i]()
	}
	c.waiting = nil
}

type constant bool

func (c constant) Holds() bool { return bool(c) }

// serveCalls starts a test server on a lane of the node.
func (n *node) serveCalls(tb testing.TB, lane Lane, change ...func(*ServeConfig)) *callee {
	tb.Helper()
	const limit = 1000
	c := &callee{received: make(chan []byte, limit), panics: make(chan any, limit), ended: make(chan error, limit)}
	cfg := ServeConfig{
		Handler: c.handle,
		Limits:  DefaultCallLimits(),
		Panic:   func(_ Hello, _ byte, value any, _ []byte) { c.panics <- value },
		Ended:   func(_ Hello, err error) { c.ended <- err },
	}
	for _, f := range change {
		f(&cfg)
	}
	l := n.listen(tb, lane)
	done := make(chan error, 1)
	go func() { done <- ServeCalls(l, cfg) }()
	tb.Cleanup(func() {
		l.Close()
		if err := <-done; !errors.Is(err, ErrClosed) {
			tb.Errorf("ServeCalls: %v", err)
		}
	})
	return c
}

// caller is a Client whose Up and Down events are sent to channels.
type caller struct {
	*Client

	up   chan Hello
	down chan error
}

// client starts a Client on node from that connects to node to.
func client(tb testing.TB, from, to *node, lane Lane, change ...func(*ClientConfig)) *caller {
	tb.Helper()
	const limit = 1000
	c := &caller{up: make(chan Hello, limit), down: make(chan error, limit)}
	cfg := DefaultClientConfig()
	cfg.Bus, cfg.Lane = from.Bus, lane
	cfg.Target = func() Target { return Target{Addr: to.addr} }
	cfg.Events = ClientEvents{Up: func(peer Hello) { c.up <- peer }, Down: func(err error) { c.down <- err }}
	for _, f := range change {
		f(&cfg)
	}
	var err error
	if c.Client, err = NewClient(cfg); err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(c.Close)
	return c
}

func (c *caller) expect(tb testing.TB, kind byte, payload string) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), testTimeout)
	defer cancel()
	if reply, err := c.Call(ctx, kind, []byte(payload)); err != nil || string(reply) != payload {
		tb.Errorf("kind %d: got %q, %v", kind, reply, err)
	}
}

// begin starts an echo call and returns a channel that receives its error, or nil on success.
func (c *caller) begin(tb testing.TB, kind byte, payload string, timeout time.Duration) <-chan error {
	tb.Helper()
	result := make(chan error, 1)
	err := c.Start(kind, []byte(payload), timeout, func(reply []byte, err error) {
		if err == nil && string(reply) != payload {
			err = fmt.Errorf("reply %q", reply)
		}
		result <- err
	})
	if err != nil {
		tb.Fatal(err)
	}
	return result
}

func connect(tb testing.TB) (*callee, *caller) {
	tb.Helper()
	a, b := startNode(tb), newDialer(tb)
	srv := a.serveCalls(tb, LaneDecide)
	calls := client(tb, b, a, LaneDecide)
	next(tb, calls.up)
	return srv, calls
}

func TestCalls(t *testing.T) {
	_, calls := connect(t)
	calls.expect(t, kindEcho, "")
	calls.expect(t, kindEcho, "a payload")
	calls.expect(t, kindEcho, string(make([]byte, 1<<20)))
	if peer, ok := calls.Peer(); !ok || peer.Node != nodeA {
		t.Errorf("the peer is %+v, %t", peer, ok)
	}
	if _, err := calls.Call(t.Context(), kindEcho, make([]byte, 1<<20+1)); !errors.Is(err, ErrNotDone) {
		t.Errorf("too long: %v", err)
	}
	calls.expect(t, kindEcho, "still there")
}

// Replies reach the right calls even if they arrive in reverse order.
func TestCallsOutOfOrder(t *testing.T) {
	srv, calls := connect(t)
	var results []<-chan error
	for i := range 100 {
		results = append(results, calls.begin(t, kindLater, fmt.Sprint(i), testTimeout))
	}
	for range results {
		next(t, srv.received)
	}
	calls.expect(t, kindEcho, "meanwhile")
	srv.release()
	for i, r := range results {
		if err := next(t, r); err != nil {
			t.Errorf("call %d: %v", i, err)
		}
	}
}

func TestCallsInterleaved(t *testing.T) {
	_, calls := connect(t)
	var all sync.WaitGroup
	for g := range 20 {
		all.Go(func() {
			payload := make([]byte, 4+g*500)
			for i := range 50 {
				binary.BigEndian.PutUint32(payload, uint32(g*1000+i))
				reply, err := calls.Call(t.Context(), kindEcho, payload)
				if err != nil || !bytes.Equal(reply, payload) {
					t.Errorf("%d bytes came back, %v", len(reply), err)
				}
			}
		})
	}
	all.Wait()
}

func TestCallOutcomes(t *testing.T) {
	for name, test := range map[string]struct {
		kind byte
		want error
	}{
		"refused":        {kindRefuse, ErrNotDone},
		"withdrawn":      {kindWithdrawn, ErrOutcomeUnknown},
		"reply too long": {kindTooLong, ErrOutcomeUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			_, calls := connect(t)
			if _, err := calls.Call(t.Context(), test.kind, nil); !errors.Is(err, test.want) {
				t.Errorf("got %v, want %v", err, test.want)
			}
			calls.expect(t, kindEcho, "still there")
		})
	}
}

func TestRefusedCallHasReason(t *testing.T) {
	_, calls := connect(t)
	_, err := calls.Call(t.Context(), kindRefuse, nil)
	var refusal *CallRefusedError
	if !errors.As(err, &refusal) || refusal.Detail != "not today" {
		t.Errorf("got %v", err)
	}
}

// A panic in the Handler closes the connection and fails its calls. The Client then reconnects.
func TestHandlerPanic(t *testing.T) {
	srv, calls := connect(t)
	waiting := calls.begin(t, kindLater, "x", testTimeout)
	next(t, srv.received)
	if _, err := calls.Call(t.Context(), kindPanic, nil); !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("got %v", err)
	}
	if err := next(t, waiting); !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("the other pending call: %v", err)
	}
	if got := next(t, srv.panics); got != "a handler's bug" {
		t.Errorf("the panic was %v", got)
	}
	if err := next(t, srv.ended); !errors.Is(err, errPanic) {
		t.Errorf("ended because of %v", err)
	}
	_ = next(t, calls.down)
	next(t, calls.up)
	calls.expect(t, kindEcho, "back")
	srv.release() // replying on the closed connection must be harmless
}
