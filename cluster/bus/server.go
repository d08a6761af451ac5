package bus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Handler executes a call. It runs on the goroutine or event loop that reads the connection, so slow
// work must run and reply on another goroutine. It must not retain payload. If reply.wanted is true, the
// call must be answered exactly once.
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
	s := &server{cfg: cfg, conns: make(map[*Conn]struct{})}
	for {
		c, err := l.AcceptConn()
		if err != nil {
			s.close()
			return err
		}
		s.running.Go(func() { s.serve(c) })
	}
}

// server holds the open connections of one ServeCalls invocation.
type server struct {
	cfg     ServeConfig
	running sync.WaitGroup

	mu     sync.Mutex
	closed bool
	conns  map[*Conn]struct{}
}

func (s *server) close() {
	s.mu.Lock()
	s.closed = true
	open := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, c := range open {
		_ = c.Close()
	}
	s.running.Wait()
}

func (s *server) track(c *Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.conns[c] = struct{}{}
	}
	return !s.closed
}

func (s *server) untrack(c *Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
}

// serve answers the calls of one connection until it ends.
func (s *server) serve(c *Conn) {
	defer func() { _ = c.Close() }()
	if !s.track(c) {
		return
	}
	defer s.untrack(c)
	c.moveToLoop()
	a := &serverConn{
		server: s,
		conn:   c,
		in:     newFrameReader(c, s.cfg.Limits.MaxFrame),
		out:    newOutbox(c, s.cfg.Limits.MaxQueue, s.cfg.Limits.WriteTimeout),
	}
	err := a.out.pump(a.read)
	if s.cfg.Ended != nil {
		s.cfg.Ended(c.Peer(), err)
	}
}

// serverConn is the server side of one connection that carries calls.
type serverConn struct {
	server  *server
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
		if reply.wanted() && a.pending.Add(1) > int64(a.server.cfg.Limits.MaxCalls) {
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
			if a.server.cfg.Panic != nil {
				a.server.cfg.Panic(a.conn.Peer(), f.kind, value, debug.Stack())
			}
		}
	}()
	a.server.cfg.Handler(a.conn, f.kind, f.payload, reply)
	return nil
}

// Reply answers one call, once, from any goroutine. If the connection has ended, the reply is
// dropped; the caller notices the lost connection itself.
type Reply struct {
	conn *serverConn
	id   uint32
}

// wanted reports whether the caller expects a reply. It is false for calls made by Client.Send.
func (r Reply) wanted() bool { return r.id != oneWay }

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
	if r.wanted() {
		r.conn.pending.Add(-1)
	}
	r.add(kind, payload, c)
}

func (r Reply) add(kind byte, payload []byte, c Condition) {
	if !r.wanted() {
		return
	}
	if limit := r.conn.server.cfg.Limits.MaxFrame; len(payload) > limit {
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
