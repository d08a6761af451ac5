package bus

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"
)

// Handler executes a call. It runs on the goroutine or event loop that reads the connection, so slow
// work must run and reply on another goroutine. It must not retain payload. The call
// must be answered exactly once.
type Handler func(from *Conn, kind byte, payload []byte, reply Reply)

// ServeConfig configures ServeCalls.
type ServeConfig struct {
	Handler Handler
	Limits  CallLimits
	// Panic, if not nil, is called when Handler panics. The connection is closed afterwards.
	Panic func(from Hello, kind byte, value any, stack []byte)
	// Ended, if not nil, is called with the cause when a connection has ended.
	Ended func(from Hello, err error)
}

// ServeCalls answers calls on l until l or its Bus is closed. It then closes the connections and
// returns ErrClosed. It fails at once if cfg is invalid.
func ServeCalls(l *Listener, cfg ServeConfig) error {
	if cfg.Handler == nil {
		return errors.New("bus: no call handler")
	}
	if err := cfg.Limits.validate(); err != nil {
		return err
	}
	var running sync.WaitGroup
	defer running.Wait()
	open, closeAll := context.WithCancel(context.Background())
	defer closeAll()
	for {
		c, err := l.AcceptConn()
		if err != nil {
			return err
		}
		running.Go(func() { cfg.serve(open, c) })
	}
}

// serve answers the calls of one connection until it or ctx ends.
func (cfg *ServeConfig) serve(ctx context.Context, c *Conn) {
	defer func() { _ = c.Close() }()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	c.moveToLoop()
	a := &serverConn{
		cfg:  cfg,
		conn: c,
		in:   newFrameReader(c, cfg.Limits.MaxFrame),
		out:  newOutbox(c, cfg.Limits.MaxQueue, cfg.Limits.WriteTimeout),
	}
	err := a.out.pump(a.read)
	if cfg.Ended != nil {
		cfg.Ended(c.Peer(), err)
	}
}

// serverConn is the server side of one connection that carries calls.
type serverConn struct {
	cfg     *ServeConfig
	conn    *Conn
	in      *frameReader
	out     *outbox
	pending atomic.Int64 // number of unanswered calls
}

// read passes incoming calls to the Handler until reading fails or the Handler panics.
func (a *serverConn) read() error {
	for {
		// No complete request is buffered, so the next read may block. First send all queued
		// replies in one write.
		if !a.in.ready() {
			if err := a.out.flush(); err != nil {
				return err
			}
		}
		f, err := a.in.next()
		if err != nil {
			return err
		}
		a.out.holdWrites()
		reply := Reply{conn: a, id: f.id}
		if a.pending.Add(1) > int64(a.cfg.Limits.MaxCalls) {
			reply.Refuse(errTooManyCalls.Error())
			continue
		}
		if err := a.handle(f, reply); err != nil {
			return err
		}
	}
}

// errPanic ends the connection of a call whose Handler panicked.
var errPanic = errors.New("bus: a handler panicked")

func (a *serverConn) handle(f frame, reply Reply) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = fmt.Errorf("%w in a call of kind %d: %v", errPanic, f.kind, value)
			if a.cfg.Panic != nil {
				a.cfg.Panic(a.conn.Peer(), f.kind, value, debug.Stack())
			}
		}
	}()
	a.cfg.Handler(a.conn, f.kind, f.payload, reply)
	return nil
}

// Reply answers one call, once, from any goroutine. If the connection has ended, the reply is
// dropped; the caller notices the lost connection itself.
type Reply struct {
	conn *serverConn
	id   uint32
}

// Send replies with a copy of payload. If payload exceeds CallLimits.MaxFrame, the caller gets
// ErrOutcomeUnknown instead.
func (r Reply) Send(payload []byte) { r.finish(answerReply, payload, nil) }

// SendIf is like Send, but checks c right before the reply is written. If c does not hold, the
// caller gets ErrOutcomeUnknown instead of the reply.
func (r Reply) SendIf(payload []byte, c Condition) { r.finish(answerReply, payload, c) }

// Refuse replies that the call was not executed. The caller gets the reason in a CallRefusedError.
func (r Reply) Refuse(reason string) { r.finish(answerRefused, []byte(reason), nil) }

// Hold asks the caller to reset the call's timeout to d, rounded down to milliseconds and capped by
// the caller's MaxHold. The call must still be answered.
func (r Reply) Hold(d time.Duration) {
	ms := min(max(d.Milliseconds(), 0), int64(^uint32(0)))
	r.add(answerHold, binary.BigEndian.AppendUint32(nil, uint32(ms)), nil)
}

func (r Reply) finish(kind byte, payload []byte, c Condition) {
	r.conn.pending.Add(-1)
	r.add(kind, payload, c)
}

func (r Reply) add(kind byte, payload []byte, c Condition) {
	if limit := r.conn.cfg.Limits.MaxFrame; len(payload) > limit {
		kind, payload = answerWithdrawn, nil
	}
	if _, err := r.conn.out.add(frame{id: r.id, kind: kind, payload: payload}, c); err != nil {
		// The reply cannot be queued: the peer is not reading, or the connection has ended. Close
		// the connection, so that the peer's calls fail instead of waiting.
		r.conn.out.end(err)
		return
	}
	r.conn.out.push()
}
