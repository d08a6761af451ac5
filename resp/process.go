package resp

import (
	"bytes"
	"runtime/debug"

	"github.com/tidwall/redcon"
)

// Process runs commands until the input is exhausted, replies must be flushed, a command waits or
// the session ends. All commands of the call see the same time, now, in Unix nanoseconds.
func (s *Session) Process(now int64) Status {
	for {
		status, ok := s.tryProcess(now)
		s.EndIsolation()
		if ok {
			return status
		}
	}
}

// tryProcess calls process. If the handler panics, it writes an error reply and returns false.
func (s *Session) tryProcess(now int64) (status Status, ok bool) {
	defer func() {
		if value := recover(); value != nil {
			s.handlePanic(value)
		}
	}()
	return s.process(now), true
}

func (s *Session) process(now int64) Status {
	switch {
	case s.deferred.isAwaited():
		s.finishDeferred(now)
	case s.pending != nil:
		s.resume(now)
	}
	for {
		switch {
		case s.pending != nil:
			return s.settle(now, StatusWait)
		case s.closing && !s.tx.running:
			return s.settle(now, StatusClose)
		case s.batch >= s.lim.MaxBatch || len(s.out.buf)-s.sent >= s.maxOutput():
			return s.settle(now, StatusFlush)
		case !s.step(now):
			return s.settle(now, StatusRead)
		}
	}
}

// maxOutput returns the number of unsent reply bytes that forces a flush.
func (s *Session) maxOutput() int {
	if s.Authenticated {
		return s.lim.MaxOutput
	}
	return min(s.lim.MaxOutput, maxOutputUnauth)
}

// resume continues the command that called Wait: its Finish method writes the reply or waits again.
func (s *Session) resume(now int64) {
	s.resetReplyStart()
	p := s.pending
	s.pending = nil
	p.Finish(s, &s.out, now)
	s.endCommand()
}

// resetReplyStart moves the start of the waiting command's reply to the end of the output, because
// earlier output may have been sent meanwhile. It updates all records in s.decided, because at this
// point they all belong to that command.
func (s *Session) resetReplyStart() {
	s.replyStart = len(s.out.buf)
	for i := range s.decided {
		s.decided[i].from = s.replyStart
	}
}

// step runs the next command from the transaction queue or the input. It returns false if no
// complete command is available.
func (s *Session) step(now int64) bool {
	s.replyStart, s.decidedStart = len(s.out.buf), len(s.decided)
	if s.tx.running {
		s.runFrame(s.tx.pop(), now)
		return true
	}
	s.EndIsolation()
	if c := s.takeParsed(); c != nil {
		src := frameRef{from: s.in.r, to: c.to}
		s.in.r = c.to
		s.run(src, c.args, now)
		return true
	}
	for {
		n, empty, err := s.frames.next(s.in.unread(), s.lim, s.Authenticated)
		if err != nil {
			s.fail(err, err.Error())
			return true
		}
		if n == 0 {
			if s.Incomplete() && !s.partial {
				s.partial, s.partialSince = true, now
			}
			return false
		}
		src := frameRef{from: s.in.r, to: s.in.r + n}
		s.in.r, s.partial = src.to, false
		if !empty {
			s.runFrame(src, now)
			return true
		}
	}
}

// frameRef locates a command's bytes in the input buffer or the transaction queue. The bytes do not
// move until the batch's replies are ready to send, so the command can be parsed again.
type frameRef struct {
	queued   bool
	from, to int
}

func (s *Session) frame(src frameRef) []byte {
	if src.queued {
		return s.tx.frames[src.from:src.to]
	}
	return s.in.buf[src.from:src.to]
}

// parse splits a complete command into words. An empty line has no words.
func (s *Session) parse(frame []byte) ([][]byte, error) {
	if frame[0] != '*' {
		return splitInline(frame, s.args[:0], s.lim, s.Authenticated)
	}
	return splitArray(frame, s.args), nil
}

// splitArray returns the arguments of an array as subslices of frame, and reuses the space of words.
// A malformed array has no arguments. The framer or measureArray must have accepted frame, because redcon
// has no limits and panics on some lengths.
func splitArray(frame []byte, words [][]byte) [][]byte {
	complete, args, _, _, err := redcon.ReadNextCommand(frame, words)
	if err != nil || !complete {
		return nil
	}
	return args
}

// runFrame parses and runs the command at src.
func (s *Session) runFrame(src frameRef, now int64) {
	args, err := s.parse(s.frame(src))
	if err != nil {
		s.fail(err, err.Error())
		return
	}
	s.args = args[:0]
	if len(args) > 0 {
		s.run(src, args, now)
	}
}

func (s *Session) run(src frameRef, args [][]byte, now int64) {
	if looksLikeHTTP(args[0]) {
		s.fail(ErrForged, "")
		return
	}
	s.src = src
	s.batch++
	s.handler.Command(s, &s.out, args, now)
	s.endCommand()
}

// fail ends the session. It sends text as an error reply, unless text is empty or replies are off.
func (s *Session) fail(err error, text string) {
	s.closing, s.err = true, err
	if text != "" && !s.muted() {
		s.out.Error(text)
	}
}

// handlePanic reports a handler's panic and ends the session. It keeps earlier replies and replaces
// the command's partial reply with a generic error. The client never sees the panic value.
func (s *Session) handlePanic(value any) {
	failed := ""
	if s.src != (frameRef{}) {
		if args, err := s.parse(s.frame(s.src)); err == nil && len(args) > 0 {
			failed = string(args[0])
		}
	}
	s.Describe(func(info *ClientInfo) { info.Failed = failed })
	if s.events != nil && s.events.Panic != nil {
		s.events.Panic(value, debug.Stack())
	}
	s.out.Truncate(s.replyStart)
	s.dropDecided()
	s.pending, s.deferring = nil, nil
	s.tx.open, s.tx.running = false, false
	s.client.queued.Store(0)
	s.fail(ErrPanic, errInternal)
}

// looksLikeHTTP reports whether a command name is "POST" or "Host:", ignoring case.
func looksLikeHTTP(name []byte) bool {
	return len(name) == 4 && bytes.EqualFold(name, []byte("post")) ||
		len(name) == 5 && bytes.EqualFold(name, []byte("host:"))
}
