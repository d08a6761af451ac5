package bus

import (
	"errors"
	"fmt"
	"sync"
	"time"
)

// Condition decides whether a queued reply is still valid. Holds is called once, on any
// goroutine, right before the reply is written. It must not block.
type Condition interface {
	Holds() bool
}

// errQueueFull means that frames are queued faster than the peer reads them.
var errQueueFull = errors.New("bus: the queue to the peer is full")

// spareSize is the capacity, in bytes, up to which an outbox always reuses its two buffers. A
// larger buffer of up to keptSize bytes is reused only while the writes stay large.
const spareSize = 64 << 10

// outbox collects the frames of a connection, so that one write sends all that are due. Any goroutine may
// add frames. push chooses who writes them.
type outbox struct {
	conn    *Conn
	max     int // maximum number of queued bytes
	timeout time.Duration
	wake    chan struct{} // wakes the writer goroutine
	task    func()        // tryFlush, bound once to save an allocation

	mu         sync.Mutex
	queued     []byte
	conditions []conditional
	dequeued   uint64 // total bytes taken from the queue for writing
	held       bool   // a flush will follow, so push has nothing to do
	err        error  // why the connection ended; add fails once it is set

	writing  sync.Mutex // guards the fields below; lock it before mu
	spare    []byte
	checking []conditional
	deadline time.Time
}

// conditional links a Condition to the queued reply whose frame starts at the given offset.
type conditional struct {
	offset    int
	condition Condition
}

func newOutbox(conn *Conn, maxBytes int, timeout time.Duration) *outbox {
	o := &outbox{conn: conn, max: maxBytes, timeout: timeout, wake: make(chan struct{}, 1)}
	o.task = o.tryFlush
	return o
}

// add queues a frame and returns its byte offset in the outgoing stream. The caller must then call push. If
// add fails, the frame is never sent.
func (o *outbox) add(f frame, c Condition) (offset uint64, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err != nil {
		return 0, o.err
	}
	at := len(o.queued)
	if at+lengthBytes+headBytes+len(f.payload) > o.max {
		return 0, errQueueFull
	}
	o.queued = appendFrame(o.queued, f)
	if c != nil {
		o.conditions = append(o.conditions, conditional{offset: at, condition: c})
	}
	return o.dequeued + uint64(at), nil
}

// push makes sure that the queued frames are written soon. It never blocks.
//
// Waking a thread costs more than a write. So if the connection's event loop sleeps, the caller writes. If
// the loop is awake, it writes after it has served its other connections, whose frames share that write.
func (o *outbox) push() {
	switch {
	case !o.holdWrites():
	case o.conn.socket == nil:
		o.wakeWriter()
	case !o.conn.socket.Later(o.task):
		o.tryFlush()
	}
}

// holdWrites makes push do nothing until the next flush, which the caller must bring about. It returns false
// if somebody else has done so already.
func (o *outbox) holdWrites() (first bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	first, o.held = !o.held, true
	return first
}

func (o *outbox) wakeWriter() {
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// tryFlush is flush for a connection on an event loop. It leaves any waiting to the writer goroutine.
func (o *outbox) tryFlush() {
	if !o.writing.TryLock() {
		o.wakeWriter()
		return
	}
	defer o.writing.Unlock()
	socket := o.conn.socket
	if !socket.Backlogged() {
		if err := o.writeQueued(); err != nil {
			o.end(err)
		}
	}
	if socket.Backlogged() {
		o.wakeWriter()
	}
}

// run writes queued frames until a write fails or done is closed.
func (o *outbox) run(done <-chan struct{}) error {
	for {
		select {
		case <-done:
			return nil
		case <-o.wake:
		}
		if err := o.flush(); err != nil {
			return err
		}
	}
}

// flush writes all queued frames, and waits until the socket has taken them.
func (o *outbox) flush() error {
	o.writing.Lock()
	defer o.writing.Unlock()
	// What an earlier write has left goes first, so that no reply waits for it after its Condition.
	if err := o.drain(); err != nil {
		return err
	}
	if err := o.writeQueued(); err != nil {
		return err
	}
	return o.drain()
}

// drain writes the bytes for which a socket on an event loop had no room.
func (o *outbox) drain() error {
	if o.conn.socket == nil {
		return nil
	}
	return writeError(o.conn.socket.Drain(o.timeout))
}

// writeQueued passes all queued frames to the connection. It marks a reply whose Condition is false as
// withdrawn, so that the peer's call fails with ErrOutcomeUnknown. The caller must hold o.writing.
func (o *outbox) writeQueued() error {
	o.mu.Lock()
	o.held = false
	if len(o.queued) == 0 || o.err != nil {
		o.mu.Unlock()
		return nil
	}
	batch := o.queued
	o.queued, o.checking = o.spare[:0], append(o.checking[:0], o.conditions...)
	clear(o.conditions)
	o.conditions = o.conditions[:0]
	o.dequeued += uint64(len(batch))
	o.mu.Unlock()

	for _, c := range o.checking {
		if !c.condition.Holds() {
			batch[c.offset+kindOffset] = answerWithdrawn
		}
	}
	clear(o.checking)
	if err := o.write(batch); err != nil {
		return err
	}
	if o.spare = batch[:0]; cap(batch) > spareSize && (len(batch) <= spareSize || cap(batch) > keptSize) {
		o.spare = nil
	}
	return nil
}

// write writes b with a deadline. Setting a deadline costs more than writing a small frame, so
// write sets it to twice the timeout and renews it only when less than one timeout remains.
// A socket on an event loop needs none, because only drain waits for it.
func (o *outbox) write(b []byte) error {
	if o.conn.socket == nil {
		if now := o.conn.bus.cfg.Now(); o.deadline.Sub(now) < o.timeout {
			o.deadline = now.Add(2 * o.timeout)
			if err := o.conn.SetWriteDeadline(o.deadline); err != nil {
				return err
			}
		}
	}
	_, err := o.conn.Write(b)
	return writeError(err)
}

func writeError(err error) error {
	if err != nil {
		return fmt.Errorf("bus: write: %w", err)
	}
	return nil
}

// pump runs read and the writer goroutine until either fails or end is called, and returns the
// first error. Afterwards add fails, and frames that are still queued are never sent. An event loop calls
// read again for each input.
func (o *outbox) pump(read func() error) error {
	done := make(chan struct{})
	var writer sync.WaitGroup
	writer.Go(func() {
		if err := o.run(done); err != nil {
			o.end(err)
		}
	})
	if o.conn.socket != nil {
		o.end(o.conn.socket.Serve(read))
	} else {
		o.end(read())
	}
	close(done)
	writer.Wait()
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err
}

// end closes the connection and records cause, unless an earlier cause is recorded.
func (o *outbox) end(cause error) {
	o.mu.Lock()
	if o.err == nil {
		o.err = cause
	}
	o.mu.Unlock()
	_ = o.conn.Close() // closing unblocks the goroutines that read and write the connection
}

// sent returns how many bytes may have reached the peer. The value is final once pump has returned.
func (o *outbox) sent() uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.dequeued
}
