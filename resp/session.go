// Package resp implements the server side of the Redis protocol, RESP2 and RESP3.
//
// A Session turns one client's input bytes into reply bytes, and calls a Handler to run the
// commands. It has no socket, clock or goroutine and never blocks. A driver, such as package
// resp/server, does the I/O. The commands whose replies are sent together form a batch.
// Only the names that the root package, the manual and the examples show are part of the API.
package resp

// Status tells the caller of Session.Process what to do next.
type Status int

// The results of Process. The caller must send Output after each of them.
const (
	StatusRead  Status = iota // read more input
	StatusFlush               // send Output, then call Process again
	StatusWait                // call Session.Start, wait for its wake callback, then call Process again
	StatusClose               // send Output, then close the connection
)

// Handler runs the commands of any number of sessions. A panic in a Handler ends only the affected
// session.
type Handler interface {
	// Open initializes a new session by setting its Context and Authenticated fields.
	Open(s *Session)
	// Command runs one command. It must append exactly one reply to w, or call s.Wait, s.Defer or
	// s.AfterDeferred. args is never empty, must not be modified and is valid only during the call.
	Command(s *Session, w *Writer, args [][]byte, now int64)
	// Settle checks that this node still owns the hash slots on which a batch's replies depend, and
	// sets Lost for each slot that it does not own. It is called just before the replies are
	// sent. If the batch has deferred commands, it is also called before they start, while
	// s.Barrier reports true. The later call sees the changes that it has then made to decided.
	Settle(s *Session, decided []Decided)
	// Replace writes a substitute reply for a command if Settle found that this node has lost the
	// command's hash slot. It must not call s.Wait or s.Defer.
	Replace(s *Session, w *Writer, args [][]byte, now int64)
}

// Pending is a command that completes asynchronously.
type Pending interface {
	// Start begins the work and arranges for one call of wake when Finish can run. wake may be
	// called from any goroutine, even before Start returns.
	Start(wake func())
	// Finish appends the command's one reply, or calls s.Wait again. It is not
	// called if the session ends first.
	Finish(s *Session, w *Writer, now int64)
}

// Postponed is a Pending that can be canceled because it has not started any work. If the client
// disconnects during the wait, the session ends at once.
type Postponed interface {
	Pending
	// Drop is called instead of Finish if the session ends first.
	Drop()
}

// Rester is a Session.Context with reusable buffers. The session calls Rest to free them when the
// client is idle and no command is waiting.
type Rester interface{ Rest() }

// Events holds optional callbacks for session events.
type Events struct {
	// Panic is called when the handler panics, before the session ends. ClientInfo.Failed names the
	// command.
	Panic func(value any, stack []byte)
}

// Session is the protocol state of one client connection. Only Info and Describe are safe for
// concurrent use.
type Session struct {
	Context       any       // the handler's per-session data; may implement Rester
	Authenticated bool      // if false, stricter input and output limits apply
	Reply         ReplyMode // mode set by CLIENT REPLY

	client   client
	handler  Handler
	foreseer Foreseer // the handler if it implements Foreseer, otherwise nil
	lim      *Limits
	events   *Events

	in           input
	ahead        parsedAhead
	frames       framer
	partial      bool  // only part of the next command has arrived
	partialSince int64 // when the incomplete command was first seen, in Unix nanoseconds

	out      Writer
	sent     int  // bytes of out already sent
	settled  int  // bytes of out released for sending
	skipping bool // the running command's reply is suppressed

	src          frameRef // location of the running command's bytes
	replyStart   int      // offset of the running command's reply in out; a panic truncates here
	decidedStart int      // index of the running command's first entry in decided
	args         [][]byte // reusable buffer for parsed arguments
	batch        int      // commands run since replies were last released for sending
	decided      []Decided
	pending      Pending          // set if the running command called Wait
	deferring    Pending          // set if the running command called Defer
	deferred     *deferredReplies // allocated when a command is first deferred
	tx           transaction
	release      func() // releases the running transaction's locks; see Isolate

	closing bool
	err     error
}

// NewSession creates a session and calls h.Open on it. The session keeps lim and events, so they
// must not change afterwards. events may be nil.
func NewSession(peer ClientInfo, h Handler, lim *Limits, events *Events) *Session {
	s := &Session{handler: h, lim: lim, events: events}
	s.client.info = peer
	s.foreseer, _ = h.(Foreseer)
	s.open()
	return s
}

func (s *Session) open() {
	defer func() {
		if value := recover(); value != nil {
			s.handlePanic(value)
		}
	}()
	s.handler.Open(s)
}

// Buffer returns at least one byte of space to read input into. The slice is valid until the next
// method call on s.
func (s *Session) Buffer() []byte {
	before, keep := len(s.in.buf), maxKeptInput
	if !s.Authenticated {
		keep = maxQueryUnauth
	}
	free := s.in.free(keep)
	if len(s.in.buf) < before || !s.Authenticated {
		// Drop the parsed arguments of earlier commands. They would prevent garbage collection of
		// the old input buffer and of the copies of quoted words.
		clear(s.args[:cap(s.args)])
		s.ahead = parsedAhead{}
	}
	s.ahead.reset()
	return free
}

// Received tells the session that the caller has read n bytes of input into the slice from Buffer.
func (s *Session) Received(n int) { s.in.w += n }

// Incomplete reports whether unprocessed input remains. After StatusRead, such input is a partly
// received command.
func (s *Session) Incomplete() bool { return s.in.r < s.in.w }

// IncompleteSince returns the time of the Process call that first saw the partly received command.
// ok is false if there is no such command.
func (s *Session) IncompleteSince() (since int64, ok bool) { return s.partialSince, s.partial }

// Output returns the replies that are ready to send. The slice is valid until the next call of Sent
// or Process.
func (s *Session) Output() []byte { return s.out.buf[s.sent:s.settled] }

// maxKeptOutput is the largest output buffer, in bytes, that a session keeps between batches.
const maxKeptOutput = 64 << 10

// Sent removes the first n bytes from Output. Between batches it may compact the buffer, which
// would otherwise grow without limit if the client never read all of it. Compacting is safe because
// no offset into the output outlives a batch.
func (s *Session) Sent(n int) {
	s.sent += n
	if s.Barrier() {
		return
	}
	if left := len(s.out.buf) - s.sent; left > 0 {
		if s.sent > maxKeptOutput && s.sent >= left {
			s.settled -= s.sent
			s.out.Truncate(copy(s.out.buf, s.out.buf[s.sent:]))
			s.sent = 0
		}
		return
	}
	s.sent, s.settled = 0, 0
	s.out.Truncate(0)
	if cap(s.out.buf) > maxKeptOutput {
		s.out.buf = nil
	}
}

// Footprint returns the size of the session's buffers in bytes.
func (s *Session) Footprint() int {
	const sliceBytes, decidedBytes = 24, 72
	return len(s.in.buf) + cap(s.out.buf) + s.tx.footprint() + s.ahead.footprint() + cap(s.args)*sliceBytes + cap(s.decided)*decidedBytes +
		s.deferred.footprint()
}

// Rest frees the session's reusable buffers. Call it after StatusRead, when the client has been
// idle for a while.
func (s *Session) Rest() {
	s.in.shrink()
	s.args, s.ahead, s.decided, s.deferred = nil, parsedAhead{}, nil, nil
	if c, ok := s.Context.(Rester); ok {
		c.Rest()
	}
	if len(s.out.buf) == 0 {
		s.out.buf = nil
	}
	s.tx.shrink()
}

// Err returns the error that ended the session: a ProtocolError, ErrForged or ErrPanic. It returns
// nil if the session is open or was ended by Close.
func (s *Session) Err() error { return s.err }

// SetProto sets the RESP version, starting with the running command's reply.
func (s *Session) SetProto(version int) { s.out.proto = version }

// EndBatch makes Process return after the running command, so that the following commands see a
// fresh time.
func (s *Session) EndBatch() { s.batch = s.lim.MaxBatch }

// Fail ends the session with an error that the caller detected, such as a timeout. Call it after
// StatusRead. The error reply appears in Output after the next call of Process.
func (s *Session) Fail(err ProtocolError) { s.fail(err, err.Error()) }

// Interject lets write add pushes that no command has asked for. Call it after StatusRead. They appear in Output
// after the next call of Process.
func (s *Session) Interject(write func(*Session, *Writer)) { write(s, &s.out) }

// Close ends the session after the running command has replied. Inside EXEC, the whole transaction
// runs first.
func (s *Session) Close() { s.closing = true }

// Wait suspends the session until p completes. The running command must return without a reply,
// which p.Finish writes later.
func (s *Session) Wait(p Pending) { s.pending, s.deferring = p, nil }

// Start begins the pending work after Process has returned StatusWait. wake is called once, from
// any goroutine and possibly before Start returns. The caller must not call Process or Buffer until
// then. If the work panics, wake may be called twice, and Process ends the session.
func (s *Session) Start(wake func()) {
	if s.deferred.isAwaited() {
		s.startDeferred(wake)
		return
	}
	defer func() {
		if value := recover(); value != nil {
			s.resetReplyStart()
			s.handlePanic(value)
			wake()
		}
	}()
	s.pending.Start(wake)
}

// Postponed reports, after StatusWait, whether the waiting command can be canceled if the client
// disconnects.
func (s *Session) Postponed() bool {
	_, ok := s.pending.(Postponed)
	return ok && !s.deferred.isAwaited()
}

// End cancels a waiting Postponed command. Call it last, when the connection has closed.
func (s *Session) End() {
	if p, ok := s.pending.(Postponed); ok {
		p.Drop()
	}
}
