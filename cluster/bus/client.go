package bus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
)

// ClientConfig configures a Client.
type ClientConfig struct {
	Bus    *Bus
	Target func() Target // called for every dial, because a node's address can change
	Lane   Lane
	Limits CallLimits
	Events ClientEvents

	DialTimeout  time.Duration // time limit for connecting, including TLS and the greetings
	CallTimeout  time.Duration // time limit for a Call whose context has no deadline
	SilenceLimit time.Duration // reconnect if calls time out for this long without any reply
	FirstPause   time.Duration // initial delay before reconnecting; doubles with each attempt
	// LongestPause is the maximum delay before reconnecting. After a connection that lasted at
	// least this long, the delay starts again at FirstPause.
	LongestPause time.Duration
}

// ClientEvents holds optional callbacks for changes of a Client's connection. They are never called
// concurrently and must not block.
type ClientEvents struct {
	Up   func(peer Hello)
	Down func(err error) // a connection ended, or could not be opened
}

// DefaultClientConfig returns the default limits. The caller must set Bus, Target and Lane.
func DefaultClientConfig() ClientConfig {
	return ClientConfig{
		Limits:       DefaultCallLimits(),
		DialTimeout:  5 * time.Second,
		CallTimeout:  5 * time.Second,
		SilenceLimit: 2 * time.Second,
		FirstPause:   10 * time.Millisecond,
		LongestPause: time.Second,
	}
}

// validate returns an error that lists every missing or out-of-range field.
func (c *ClientConfig) validate() error {
	return errors.Join(
		require(c.Bus != nil, "the client has no bus"),
		require(c.Target != nil, "the client has no target"),
		require(c.Lane.known(), "the client uses unknown %s", c.Lane),
		positive("dial timeout", c.DialTimeout),
		positive("call timeout", c.CallTimeout),
		positive("silence limit", c.SilenceLimit),
		positive("first pause", c.FirstPause),
		positive("longest pause", c.LongestPause),
		c.Limits.validate(),
	)
}

// Client keeps one connection to a node, with many calls in flight.
type Client struct {
	cfg  ClientConfig
	stop context.CancelFunc
	done chan struct{} // closed when run has returned

	state        atomic.Pointer[connState] // current connection state; never nil
	stateChanged background.Signal         // notified when the Client connects or shuts down
}

// connState holds a Client's current connection, or the reason why it has none.
type connState struct {
	conn *clientConn
	err  error // set if there is no connection; wraps ErrNotDone
}

// NewClient returns a Client that connects in the background and reconnects until it is closed.
func NewClient(cfg ClientConfig) (*Client, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(cfg.Bus.stopping)
	c := &Client{cfg: cfg, stop: stop, done: make(chan struct{})}
	c.state.Store(&connState{err: notExecuted(errNotConnected)})
	go c.run(ctx)
	return c, nil
}

// Close closes the connection. Pending and future calls fail.
func (c *Client) Close() {
	c.stop()
	<-c.done
}

// Peer returns the connected node. connected is false if there is no connection.
func (c *Client) Peer() (peer Hello, connected bool) {
	if l := c.state.Load().conn; l != nil {
		return l.conn.Peer(), true
	}
	return Hello{}, false
}

// Start begins a call without blocking. The call fails if no reply arrives within timeout.
//
// If Start returns nil, done is called exactly once, possibly on another goroutine and before Start
// returns. It receives the reply, ErrNotDone or ErrOutcomeUnknown. It must not block or retain the
// reply.
//
// If there is no connection or a limit is exceeded, Start returns ErrNotDone and never calls done.
func (c *Client) Start(kind byte, payload []byte, timeout time.Duration, done func(reply []byte, err error)) error {
	p := c.state.Load()
	if p.conn == nil {
		return p.err
	}
	return p.conn.start(frame{kind: kind, payload: payload}, timeout, done)
}

// Call waits for a connection, sends a call and returns the reply. It gives up when ctx ends, or
// after CallTimeout if ctx has no deadline; Reply.Hold does not extend this time. Every error wraps
// its cause and either ErrNotDone or ErrOutcomeUnknown.
func (c *Client) Call(ctx context.Context, kind byte, payload []byte) ([]byte, error) {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = c.cfg.Bus.cfg.Now().Add(c.cfg.CallTimeout)
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	if err := c.waitConnected(ctx); err != nil {
		return nil, err
	}
	type outcome struct {
		reply []byte
		err   error
	}
	result := make(chan outcome, 1)
	left := deadline.Sub(c.cfg.Bus.cfg.Now())
	err := c.Start(kind, payload, left, func(reply []byte, err error) {
		result <- outcome{reply: bytes.Clone(reply), err: err}
	})
	if err != nil {
		return nil, err
	}
	select {
	case r := <-result:
		return r.reply, r.err
	case <-ctx.Done():
		return nil, outcomeUnknown(ctx.Err())
	}
}

// waitConnected blocks until the Client is connected or closed. It fails if ctx ends first.
func (c *Client) waitConnected(ctx context.Context) error {
	for {
		changed := c.stateChanged.Next()
		p := c.state.Load()
		if p.conn != nil || errors.Is(p.err, ErrClosed) {
			// Stop waiting for a closed Client too: Call then gets ErrClosed from Start.
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			if latest := c.state.Load(); latest.err != nil {
				p = latest // report the most recent connection error
			}
			return fmt.Errorf("%w: %w", p.err, ctx.Err())
		}
	}
}

// setState stores the connection state and wakes the goroutines in waitConnected.
func (c *Client) setState(p *connState) {
	c.state.Store(p)
	c.stateChanged.Notify()
}

// run keeps the Client connected until ctx ends, with exponential backoff between attempts.
func (c *Client) run(ctx context.Context) {
	defer close(c.done)
	defer c.setState(&connState{err: notExecuted(ErrClosed)})
	pause := c.cfg.FirstPause
	for {
		began := c.cfg.Bus.cfg.Now()
		err := c.connect(ctx)
		if ctx.Err() != nil {
			return
		}
		c.state.Store(&connState{err: notExecuted(err)})
		if c.cfg.Events.Down != nil {
			c.cfg.Events.Down(err)
		}
		if c.cfg.Bus.cfg.Now().Sub(began) >= c.cfg.LongestPause && !errors.Is(err, errDial) {
			pause = c.cfg.FirstPause
		}
		if !background.Sleep(ctx, pause) {
			return
		}
		pause = min(2*pause, c.cfg.LongestPause)
	}
}

// errDial distinguishes a failed dial from the loss of an established connection.
var errDial = errors.New("bus: no connection")

// connect opens a connection and serves it until it ends.
func (c *Client) connect(ctx context.Context) error {
	dialing, cancel := context.WithTimeout(ctx, c.cfg.DialTimeout)
	conn, err := c.cfg.Bus.Dial(dialing, c.cfg.Target(), c.cfg.Lane)
	cancel()
	if err != nil {
		return fmt.Errorf("%w: %w", errDial, err)
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	conn.moveToLoop()
	l := newClientConn(conn, &c.cfg)
	c.setState(&connState{conn: l})
	if c.cfg.Events.Up != nil {
		c.cfg.Events.Up(conn.Peer())
	}
	return l.run()
}

// Every error of a Client's call matches exactly one of ErrNotDone and ErrOutcomeUnknown.
var (
	// ErrNotDone means that the peer certainly did not execute the call, so a retry is safe.
	ErrNotDone = errors.New("bus: not executed")
	// ErrOutcomeUnknown means that the peer may have executed the call, or may still execute it.
	ErrOutcomeUnknown = errors.New("bus: outcome unknown")
)

// ErrTooLong means that a payload exceeds CallLimits.MaxFrame. It is wrapped in ErrNotDone.
var ErrTooLong = errors.New("bus: the payload is too long")

var (
	errTimeout      = fmt.Errorf("bus: no answer in time: %w", context.DeadlineExceeded)
	errSilent       = errors.New("bus: the peer has stopped answering")
	errNotConnected = errors.New("bus: not connected yet")
	errTooManyCalls = errors.New("bus: too many calls in flight")
	errWithdrawn    = errors.New("bus: the peer withdrew its reply")
	errReplyKind    = errors.New("bus: unknown reply kind")
)

func notExecuted(cause error) error    { return fmt.Errorf("%w: %w", ErrNotDone, cause) }
func outcomeUnknown(cause error) error { return fmt.Errorf("%w: %w", ErrOutcomeUnknown, cause) }

// CallRefusedError is the error of a call that the peer answered with Reply.Refuse. It matches
// ErrNotDone.
type CallRefusedError struct {
	Detail string // the peer's reason, for log messages
}

// Error returns a message that quotes the peer's reason.
func (e *CallRefusedError) Error() string {
	return fmt.Sprintf("bus: not executed: the peer refused the call: %q", e.Detail)
}

// Is reports whether target is ErrNotDone.
func (e *CallRefusedError) Is(target error) bool { return target == ErrNotDone }

// CallRefused reports whether err has a *CallRefusedError.
func CallRefused(err error) bool {
	_, refused := errors.AsType[*CallRefusedError](err)
	return refused
}

// CallLimits limits the memory and time that calls use, on the client and on the server.
type CallLimits struct {
	MaxFrame     int           // maximum payload size in bytes
	MaxQueue     int           // maximum bytes queued for writing per connection
	MaxCalls     int           // maximum calls in flight per connection
	MaxHold      time.Duration // longest new timeout that a server can give a call by Reply.Hold
	WriteTimeout time.Duration // a blocked write fails after one to two times this duration
}

// DefaultCallLimits returns limits that suit forwarded requests and control messages.
func DefaultCallLimits() CallLimits {
	return CallLimits{
		MaxFrame:     1 << 20,
		MaxQueue:     4 << 20,
		MaxCalls:     16 << 10,
		MaxHold:      2 * time.Second,
		WriteTimeout: 2 * time.Second,
	}
}

// validate returns an error that lists every out-of-range limit.
func (l *CallLimits) validate() error {
	return errors.Join(
		within("max frame", l.MaxFrame, 0, 1<<29),
		within("max queue", l.MaxQueue, l.MaxFrame+lengthBytes+headBytes, 1<<30),
		within("max calls", l.MaxCalls, 1, 1<<24),
		require(l.MaxHold >= 0, "max hold must not be negative, got %s", l.MaxHold),
		positive("write timeout", l.WriteTimeout),
	)
}

func errTooLong(n, limit int) error {
	return fmt.Errorf("%w: %d bytes, the maximum is %d", ErrTooLong, n, limit)
}
