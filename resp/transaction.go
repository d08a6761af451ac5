package resp

import "strconv"

// transaction holds the state of MULTI and EXEC. Queued commands are stored in RESP encoding, so
// that EXEC can run them like newly received input.
type transaction struct {
	open    bool // between MULTI and EXEC
	dirty   bool // a command could not be queued, so EXEC must fail
	running bool // EXEC is running the queued commands
	frames  []byte
	ends    []int // end offset of each queued command in frames
	next    int   // index in ends of the next command to run
	// first is the index in ends of this transaction's first command. The commands of earlier
	// transactions stay in the queue until the batch ends.
	first int
}

// InMulti reports whether the session is between MULTI and EXEC.
func (s *Session) InMulti() bool { return s.tx.open }

// Multi begins a transaction, and writes the reply.
func (s *Session) Multi(w *Writer) {
	if s.tx.open {
		w.Error(errMultiNested)
		return
	}
	s.tx.open, s.tx.dirty, s.tx.first = true, false, len(s.tx.ends)
	s.client.queued.Store(1)
	w.Simple("OK")
}

// MarkDirty makes the next EXEC fail. Call it when a command cannot be queued. Outside a
// transaction it does nothing.
func (s *Session) MarkDirty() { s.tx.dirty = s.tx.dirty || s.tx.open }

// Queue stores a command for EXEC and writes the reply. If the transaction would exceed MaxMulti or
// MaxQuery, the reply is an error and EXEC will fail.
func (s *Session) Queue(w *Writer, args [][]byte) {
	tx := &s.tx
	if len(tx.ends)-tx.first >= s.lim.MaxMulti {
		s.MarkDirty()
		w.Error(errMultiFull + strconv.Itoa(s.lim.MaxMulti) + " commands")
		return
	}
	before := len(tx.frames)
	tx.frames = AppendCommand(tx.frames, args)
	if len(tx.frames)-tx.start(tx.first) > s.lim.MaxQuery {
		tx.frames = tx.frames[:before]
		s.MarkDirty()
		w.Error(errMultiFull + strconv.Itoa(s.lim.MaxQuery) + " bytes")
		return
	}
	tx.ends = append(tx.ends, len(tx.frames))
	s.client.queued.Add(1)
	w.Simple("QUEUED")
}

// Exec writes the array header of EXEC's reply and makes the session run the queued commands next.
// It writes an error if no transaction is open or queueing has failed.
func (s *Session) Exec(w *Writer) {
	tx := &s.tx
	switch {
	case !tx.open:
		w.Error(errExecWithoutMulti)
	case tx.dirty:
		s.Abandon()
		w.Error(errExecAbort)
	default:
		tx.open = false
		s.client.queued.Store(0)
		tx.next = tx.first
		tx.running = tx.next < len(tx.ends)
		w.Array(len(tx.ends) - tx.first)
	}
}

// Discard implements DISCARD: it drops the queued commands and writes the reply.
func (s *Session) Discard(w *Writer) {
	if !s.tx.open {
		w.Error(errDiscardWithoutMulti)
		return
	}
	s.Abandon()
	w.Simple("OK")
}

// Abandon discards the open transaction, if any, without writing a reply.
func (s *Session) Abandon() {
	tx := &s.tx
	if !tx.open {
		return
	}
	tx.frames = tx.frames[:tx.start(tx.first)]
	tx.ends = tx.ends[:tx.first]
	tx.open, tx.dirty = false, false
	s.client.queued.Store(0)
}

// InExec reports whether EXEC is running the current command from the transaction queue.
func (s *Session) InExec() bool { return s.src.queued }

// Isolate registers the function that releases the locks held by the running transaction. The
// session calls it once, when the transaction ends or before Process returns. Other clients
// therefore never wait for this client's socket.
func (s *Session) Isolate(release func()) { s.release = release }

// EndIsolation calls the release function passed to Isolate, unless it has already been called.
func (s *Session) EndIsolation() {
	if release := s.release; release != nil {
		s.release = nil
		release()
	}
}

// start returns the offset of queued command i in t.frames.
func (t *transaction) start(i int) int {
	if i == 0 {
		return 0
	}
	return t.ends[i-1]
}

// pop returns the location of the next queued command and advances past it.
func (t *transaction) pop() frameRef {
	src := frameRef{queued: true, from: t.start(t.next), to: t.ends[t.next]}
	t.next++
	t.running = t.next < len(t.ends)
	return src
}

// maxKeptQueue is the largest queue buffer, in bytes, that a session keeps between transactions.
const maxKeptQueue = 64 << 10

// dropFinished removes the commands of finished transactions from the queue.
func (t *transaction) dropFinished() {
	switch {
	case t.running:
	case t.open:
		t.compact()
	case cap(t.frames) > maxKeptQueue:
		*t = transaction{}
	default:
		t.frames, t.ends, t.first = t.frames[:0], t.ends[:0], 0
	}
}

// compact removes the queued commands that precede the open transaction.
func (t *transaction) compact() {
	if t.first == 0 {
		return
	}
	dropped := t.start(t.first)
	t.frames = append(t.frames[:0], t.frames[dropped:]...)
	t.ends = append(t.ends[:0], t.ends[t.first:]...)
	for i := range t.ends {
		t.ends[i] -= dropped
	}
	t.first = 0
}

// footprint returns the size of the queue's buffers in bytes.
func (t *transaction) footprint() int {
	const intBytes = 8
	return cap(t.frames) + cap(t.ends)*intBytes
}

// shrink frees the queue's buffers unless a transaction is open.
func (t *transaction) shrink() {
	if !t.open {
		*t = transaction{}
	}
}
