package resp

import "sync/atomic"

// deferredReplies tracks the commands of the current batch whose replies are written later.
type deferredReplies struct {
	placeholders []*placeholder // the first n are in use, in command order; the rest await reuse
	n            int
	awaited      bool // Process has returned StatusWait for the deferred commands
	remaining    atomic.Int32
	wake         func() // wakes the caller of Session.Start when all deferred commands are ready

	// To insert deferred replies, finishDeferred moves the output and the Decided records after the
	// first placeholder to out and decided, and copies them back in steps. The Base fields hold
	// their original start offsets, and the Done fields the original offsets up to which they are
	// restored.
	out                  []byte
	decided              []Decided
	outBase, decidedBase int
	outDone              int
	decidedDone          int
}

// placeholder marks the position of a deferred command's reply in the output.
type placeholder struct {
	pending      Pending
	src          frameRef
	proto        int  // RESP version of the reply
	muted        bool // CLIENT REPLY suppresses the reply
	at           int  // offset of the reply in the output
	decidedStart int  // index of the command's first entry in Session.decided
	decidedEnd   int  // index after the command's last entry in Session.decided
	woken        atomic.Bool
	wake         func()
}

// A session keeps up to 64 KiB of placeholders, the position markers of deferred replies, for reuse
// by later batches.
const (
	placeholderBytes    = 136 // size of a placeholder, including its wake closure
	maxKeptPlaceholders = 64 << 10 / placeholderBytes
)

// Defer postpones the reply of the running command. The command returns without writing a reply,
// and later commands of the batch run meanwhile.
//
// At the end of the batch, the session starts all deferred commands. When all have called wake, it
// calls their Finish methods in command order and releases the batch's replies together. Finish
// must not change the protocol version or the reply mode, because other commands have run since. It
// may call Wait or Defer instead of writing a reply.
func (s *Session) Defer(p Pending) { s.deferring, s.pending = p, nil }

// Barrier reports whether commands of the current batch have called Defer and not yet replied. A
// command that must run after those commands then calls AfterDeferred.
func (s *Session) Barrier() bool { return s.deferred != nil && s.deferred.n > 0 }

// AfterDeferred makes the session run the current command again once all deferred commands have
// finished and the batch's replies are sent. The command must return without a reply or side
// effects.
func (s *Session) AfterDeferred() {
	s.dropDecided()
	s.Wait(rerun{})
}

// rerun is the Pending that runs a command again after all earlier commands have replied.
type rerun struct{}

// Start wakes the session at once, because the earlier commands have already finished.
func (rerun) Start(wake func()) { wake() }

// Finish parses the command again from the session's buffer and runs it.
func (rerun) Finish(s *Session, w *Writer, now int64) {
	args, _ := s.parse(s.frame(s.src)) // cannot fail: these bytes were parsed before
	s.args = args[:0]
	s.handler.Command(s, w, args, now)
}

// addPlaceholder records the output position and reply settings of a command that called Defer.
func (s *Session) addPlaceholder() {
	if s.deferred == nil {
		s.deferred = &deferredReplies{}
	}
	h := s.deferred.add()
	h.pending, s.deferring = s.deferring, nil
	h.src, h.proto, h.muted = s.src, s.out.proto, s.muted()
	h.at, h.decidedStart, h.decidedEnd = len(s.out.buf), s.decidedStart, len(s.decided)
}

func (l *deferredReplies) add() *placeholder {
	if l.n == len(l.placeholders) {
		h := &placeholder{}
		h.wake = func() {
			if h.woken.CompareAndSwap(false, true) && l.remaining.Add(-1) == 0 {
				l.wake()
			}
		}
		l.placeholders = append(l.placeholders, h)
	}
	l.n++
	return l.placeholders[l.n-1]
}

// isAwaited reports whether the session is waiting for deferred commands. The receiver may be nil.
func (l *deferredReplies) isAwaited() bool { return l != nil && l.awaited }

// startDeferred lets the handler check the batch's slots, and starts all deferred commands. If one
// panics, the session still waits for the earlier commands and discards the replies of all later ones.
func (s *Session) startDeferred(wake func()) {
	l := s.deferred
	placeholders := l.placeholders[:l.n]
	l.wake = wake
	l.remaining.Store(int32(len(placeholders)))
	for _, h := range placeholders {
		// Reset woken without an atomic Store, which costs more: no other goroutine uses h yet.
		h.woken = atomic.Bool{}
	}
	i := 0
	defer func() {
		if value := recover(); value != nil {
			s.restoreCommand(placeholders[i])
			s.replyStart, s.decidedStart = placeholders[i].at, placeholders[i].decidedStart
			s.handlePanic(value)
			l.n = i
			for _, h := range placeholders[i:] {
				h.pending = nil
				h.wake()
			}
		}
	}()
	if n := s.settleable(); n > 0 {
		s.handler.Settle(s, s.decided[:n])
	}
	for ; i < len(placeholders); i++ {
		placeholders[i].pending.Start(placeholders[i].wake)
	}
}

// restoreCommand makes a deferred command the running command again, with its original RESP version
// and reply mode.
func (s *Session) restoreCommand(h *placeholder) {
	s.src, s.out.proto = h.src, h.proto
	s.Reply, s.skipping = ReplyOn, h.muted
}

// finishDeferred calls Finish for each deferred command and inserts the replies in command order.
// It removes the output and the Decided records after the first missing reply, and restores them
// step by step. Each Finish therefore appends like an ordinary command, and a panic discards all
// later replies.
func (s *Session) finishDeferred(now int64) {
	l := s.deferred
	l.awaited = false
	s.partialSince = now // restart the timeout of an incomplete command: nothing was read while waiting
	placeholders := l.placeholders[:l.n]
	l.n = 0
	if len(placeholders) == 0 {
		return // no command is left to finish: the first deferred command panicked in Start
	}
	src, proto, reply, skipping, waiting := s.src, s.out.proto, s.Reply, s.skipping, s.pending
	own := len(s.decided) - s.decidedStart
	s.pending = nil
	s.detachOutput(placeholders[0].at, placeholders[0].decidedStart)
	for i, h := range placeholders {
		s.restoreOutput(h.at, h.decidedStart)
		s.restoreCommand(h)
		s.replyStart, s.decidedStart = len(s.out.buf), len(s.decided)
		s.restoreOutput(h.at, h.decidedEnd)
		for k := s.decidedStart; k < len(s.decided); k++ {
			// Start the reply's byte range after any push messages that the command wrote, so that
			// replacing the reply keeps those messages.
			s.decided[k].from = s.replyStart
		}
		p := h.pending
		h.pending = nil
		p.Finish(s, &s.out, now)
		if s.pending != nil || s.deferring != nil {
			// The command waits again, so move its placeholder back among those in use.
			l.placeholders[i], l.placeholders[l.n] = l.placeholders[l.n], h
			s.deferAgain(h)
			continue
		}
		s.endReply()
	}
	s.restoreOutput(l.outBase+len(l.out), l.decidedBase+len(l.decided))
	s.src, s.out.proto, s.Reply, s.skipping, s.pending = src, proto, reply, skipping, waiting
	s.decidedStart = len(s.decided) - own
	l.trim()
}

// deferAgain keeps the place in the output for a deferred command whose Finish called Wait or Defer
// instead of replying.
func (s *Session) deferAgain(h *placeholder) {
	if h.pending = s.deferring; h.pending == nil {
		h.pending = s.pending
	}
	s.deferring, s.pending = nil, nil
	h.at, h.decidedStart, h.decidedEnd = len(s.out.buf), s.decidedStart, len(s.decided)
	s.deferred.n++
}

// detachOutput moves the output from offset at, and the Decided records from index decidedAt, to
// temporary buffers, so that a deferred reply can be written before them.
func (s *Session) detachOutput(at, decidedAt int) {
	l := s.deferred
	l.out = append(l.out[:0], s.out.buf[at:]...)
	l.decided = append(l.decided[:0], s.decided[decidedAt:]...)
	l.outBase, l.outDone, l.decidedBase, l.decidedDone = at, at, decidedAt, decidedAt
	s.out.Truncate(at)
	s.decided = s.decided[:decidedAt]
}

// restoreOutput copies back the output and Decided records that detachOutput removed, up to their
// original positions at and decidedAt. It shifts the records' reply offsets by the bytes inserted
// meanwhile.
func (s *Session) restoreOutput(at, decidedAt int) {
	l := s.deferred
	moved := len(s.out.buf) - l.outDone
	s.out.Raw(l.out[l.outDone-l.outBase : at-l.outBase])
	for _, d := range l.decided[l.decidedDone-l.decidedBase : decidedAt-l.decidedBase] {
		d.from += moved
		d.to += moved
		s.decided = append(s.decided, d)
	}
	l.outDone, l.decidedDone = at, decidedAt
}

// trim frees buffers that grew beyond their usual size during a large batch.
func (l *deferredReplies) trim() {
	if cap(l.out) > maxKeptOutput {
		l.out = nil
	}
	if l.n == 0 && len(l.placeholders) > maxKeptPlaceholders {
		clear(l.placeholders[maxKeptPlaceholders:])
		l.placeholders = l.placeholders[:maxKeptPlaceholders]
	}
}

// footprint returns the size of the buffers and placeholders in bytes.
func (l *deferredReplies) footprint() int {
	if l == nil {
		return 0
	}
	const decidedBytes = 72
	return cap(l.out) + cap(l.decided)*decidedBytes + len(l.placeholders)*placeholderBytes
}
