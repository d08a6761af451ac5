package bus

import (
	"encoding/binary"
	"sync"
	"time"

	"github.com/rlserver/rlserver/internal/base/late"
)

// lateReplyWait is how long after its timeout a call can still get its reply, as a late.Reply.
const lateReplyWait = 5 * time.Second

// clientConn is one connection of a Client. It matches replies to the calls in flight.
type clientConn struct {
	conn  *Conn
	cfg   *ClientConfig
	in    *frameReader
	out   *outbox
	calls sync.Pool // reusable *call values

	mu          sync.Mutex // guards the fields below; lock it before out.mu
	pending     map[uint32]*call
	overdue     int       // how many of the pending calls have timed out; at most MaxCalls
	lastID      uint32    // most recently assigned call id
	silentSince time.Time // time of the first timeout since the last reply; zero if none
}

// call is a request that waits for its reply. The goroutine that removes it from clientConn.pending
// must call done.
type call struct {
	conn   *clientConn
	id     uint32
	offset uint64 // byte offset of the request in the outgoing stream
	timer  *time.Timer
	done   func([]byte, error)

	overdue bool // it stands in for a call that has timed out, and done delivers the late reply
}

func newClientConn(conn *Conn, cfg *ClientConfig) *clientConn {
	return &clientConn{
		conn:    conn,
		cfg:     cfg,
		in:      newFrameReader(conn, cfg.Limits.MaxFrame),
		out:     newOutbox(conn, cfg.Limits.MaxQueue, cfg.Limits.WriteTimeout),
		pending: make(map[uint32]*call),
	}
}

// run sends and receives frames until the connection ends. It then fails all pending calls and
// returns the cause.
func (l *clientConn) run() error {
	err := l.out.pump(l.read)
	l.fail(err)
	return err
}

// read handles reply frames until reading fails.
func (l *clientConn) read() error {
	for {
		f, err := l.in.next()
		if err != nil {
			return err
		}
		l.handleReply(f)
	}
}

func (l *clientConn) start(f frame, timeout time.Duration, done func([]byte, error)) error {
	if len(f.payload) > l.cfg.Limits.MaxFrame {
		return notExecuted(errTooLong(len(f.payload), l.cfg.Limits.MaxFrame))
	}
	if err := l.queueCall(f, timeout, done); err != nil {
		return err
	}
	l.out.push()
	return nil
}

// queueCall gives f a call id, queues it and starts its timeout.
func (l *clientConn) queueCall(f frame, timeout time.Duration, done func([]byte, error)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.pending)-l.overdue >= l.cfg.Limits.MaxCalls {
		return notExecuted(errTooManyCalls)
	}
	f.id = l.freeID()
	offset, err := l.out.add(f, nil)
	if err != nil {
		return notExecuted(err)
	}
	c, ok := l.calls.Get().(*call)
	if !ok {
		c = &call{conn: l}
	}
	c.id, c.offset, c.done = f.id, offset, done
	l.pending[f.id] = c
	if c.timer == nil {
		c.timer = time.AfterFunc(timeout, c.expire)
	} else {
		c.timer.Reset(timeout)
	}
	return nil
}

// freeID returns the next call id that is not in use. The caller must hold l.mu.
func (l *clientConn) freeID() uint32 {
	for {
		l.lastID++
		if _, taken := l.pending[l.lastID]; !taken {
			return l.lastID
		}
	}
}

// handleReply completes the call that f answers, or extends its timeout. It ignores unknown call
// ids, because a reply can arrive after lateReplyWait.
func (l *clientConn) handleReply(f frame) {
	l.mu.Lock()
	l.silentSince = time.Time{}
	c, ok := l.pending[f.id]
	if !ok {
		l.mu.Unlock()
		return
	}
	if f.kind == answerHold {
		l.hold(c, f.payload)
		l.mu.Unlock()
		return
	}
	l.remove(c)
	l.mu.Unlock()

	done := c.done
	c.done = nil
	// Reuse the call only if its timeout timer has not fired; otherwise expire may still read it.
	if c.timer.Stop() && !c.overdue {
		l.calls.Put(c)
	}
	switch f.kind {
	case answerReply:
		done(f.payload, nil)
	case answerRefused:
		done(nil, &CallRefusedError{Detail: string(f.payload)})
	case answerWithdrawn:
		done(nil, outcomeUnknown(errWithdrawn))
	default:
		done(nil, outcomeUnknown(errReplyKind))
	}
}

// hold handles the server's request for more time (Reply.Hold). It resets the call's timeout to the
// milliseconds in payload, capped by MaxHold. It does nothing if payload is malformed or the call
// has timed out already.
func (l *clientConn) hold(c *call, payload []byte) {
	if len(payload) != 4 || c.overdue {
		return
	}
	more := time.Duration(binary.BigEndian.Uint32(payload)) * time.Millisecond
	if c.timer.Stop() {
		c.timer.Reset(min(more, l.cfg.Limits.MaxHold))
	}
}

// expire fails a call that has timed out. It also closes the connection if calls have been timing
// out for SilenceLimit without any reply.
func (c *call) expire() {
	l := c.conn
	l.mu.Lock()
	if l.pending[c.id] != c {
		l.mu.Unlock()
		return
	}
	if l.remove(c); c.overdue {
		l.mu.Unlock()
		c.done(nil, outcomeUnknown(errTimeout))
		return
	}
	err := l.awaitLateReply(c)
	now := l.conn.bus.cfg.Now()
	if l.silentSince.IsZero() {
		l.silentSince = now
	}
	dead := now.Sub(l.silentSince) >= l.cfg.SilenceLimit
	l.mu.Unlock()
	if dead {
		l.out.end(errSilent)
	}
	c.done(nil, err)
}

// remove deletes a pending call. The caller must hold l.mu.
func (l *clientConn) remove(c *call) {
	delete(l.pending, c.id)
	if c.overdue {
		l.overdue--
	}
}

// awaitLateReply returns the error of a call that has timed out. That is a late.Reply, unless too many are awaited.
// The caller must hold l.mu.
func (l *clientConn) awaitLateReply(c *call) error {
	err := outcomeUnknown(errTimeout)
	if l.overdue >= l.cfg.Limits.MaxCalls {
		return err
	}
	reply := late.New(err)
	standIn := &call{conn: l, id: c.id, offset: c.offset, done: reply.Deliver, overdue: true}
	standIn.timer = time.AfterFunc(lateReplyWait, standIn.expire)
	l.pending[c.id] = standIn
	l.overdue++
	return reply
}

// fail fails all pending calls: with ErrNotDone if the request was still queued, and otherwise with
// ErrOutcomeUnknown.
func (l *clientConn) fail(cause error) {
	sent := l.out.sent()
	l.mu.Lock()
	pending := l.pending
	l.pending = nil
	l.mu.Unlock()
	for _, c := range pending {
		c.timer.Stop()
		if c.offset >= sent {
			c.done(nil, notExecuted(cause))
		} else {
			c.done(nil, outcomeUnknown(cause))
		}
	}
}
