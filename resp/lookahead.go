package resp

import "github.com/rlserver/rlserver/internal/base/cpucache"

// Foreseer is an optional interface of a Handler that wants to load the data of pipelined commands
// into the CPU cache before the commands run.
type Foreseer interface {
	// Foresee receives the first argument, usually the key, of each of the next few commands in
	// order, so that the handler can load their data into the CPU cache. The arguments are
	// unvalidated hints, and the commands may never run, or belong to other sessions of a Group. words
	// is valid only during the call.
	Foresee(s *Session, words [][]byte)
}

// maxWordsAhead ends the parsing of pipelined commands before cpucache.Batch of them are stored, if they are long.
const maxWordsAhead = 256

// parsedAhead holds pipelined commands that were parsed before the first of them runs. They point
// into the input buffer and become invalid when its contents move.
type parsedAhead struct {
	commands []parsed
	next     int      // index of the next command to run
	words    [][]byte // storage for the words of all commands
	keys     [][]byte // first argument of each command, passed to Foresee
}

type parsed struct {
	args [][]byte
	to   int // offset of the command's end in the input buffer
}

// reset discards the parsed commands. Commands that have not run are parsed again later.
func (a *parsedAhead) reset() {
	a.commands, a.next = a.commands[:0], 0
}

// Ahead yields the words of the pipelined commands that will run next. Call it only in Foresee, where it yields
// nothing for a Group.
func (s *Session) Ahead(yield func(args [][]byte) bool) {
	for _, c := range s.ahead.commands[s.ahead.next:] {
		if !yield(c.args) {
			return
		}
	}
}

// takeParsed returns the next command that was parsed ahead. It returns nil if the session's framer
// must handle the command: the client is unauthenticated, or the command is incomplete, inline or
// malformed.
func (s *Session) takeParsed() *parsed {
	a := &s.ahead
	if !s.Authenticated || s.partial {
		a.reset()
		return nil
	}
	if a.next == len(a.commands) {
		s.lookAhead()
		if len(a.commands) == 0 {
			return nil
		}
	}
	a.next++
	return &a.commands[a.next-1]
}

// lookAhead parses buffered commands until it reaches a limit or a command that peekArray rejects.
// If at least two have an argument, it lets the handler preload their keys.
func (s *Session) lookAhead() {
	a := &s.ahead
	a.reset()
	a.words, a.keys = a.words[:0], a.keys[:0]
	at := s.in.r
	for len(a.commands) < cpucache.Batch && len(a.words) < maxWordsAhead {
		first := len(a.words)
		args, n := peekArray(s.in.buf[at:s.in.w], a.words[first:], s.lim)
		if n == 0 {
			break
		}
		at += n
		a.words = append(a.words, args...) // they are already in place, unless a.words must grow
		a.commands = append(a.commands, parsed{args: a.words[first:], to: at})
		if len(args) > 1 {
			a.keys = append(a.keys, args[1])
		}
	}
	if s.foreseer != nil && len(a.keys) > 1 {
		s.foreseer.Foresee(s, a.keys)
	}
}

// peekArray parses the array at the start of input, and returns its arguments and its length. It reuses
// the space of words. The length is 0 unless the array is complete, valid and within lim.
func peekArray(input []byte, words [][]byte, lim *Limits) (args [][]byte, n int) {
	n = measureArray(input, lim)
	if n == 0 {
		return nil, 0
	}
	args = splitArray(input[:n], words)
	if len(args) == 0 {
		return nil, 0
	}
	return args, n
}

// footprint returns the size of the reusable buffers in bytes.
func (a *parsedAhead) footprint() int {
	const sliceBytes, parsedBytes = 24, 32
	return cap(a.commands)*parsedBytes + (cap(a.words)+cap(a.keys))*sliceBytes
}

// maxGroup is the most sessions in a Group. The first of them waits until all have been read.
const maxGroup = 16

// Group lets a Foreseer load the data for several clients that do not pipeline, as it does for one that
// does. The sessions must have the same Handler. The zero value is an empty group.
type Group struct {
	last  *Session
	words [][]byte // reusable buffer
	keys  [][]byte
}

// Add adds a session whose input is exactly one command with an argument, and reports whether it did
// so and has room for another. Call it between Received and Process, after StatusRead. The session must
// not be used until Foresee returns.
func (g *Group) Add(s *Session) (more bool) {
	input := s.in.unread()
	if s.foreseer == nil || !s.Authenticated || s.partial || len(input) > initialInput {
		return false
	}
	words, n := peekArray(input, g.words, s.lim)
	defer clear(words) // they would keep the input buffer alive
	if n != len(input) || len(words) < 2 {
		return false
	}
	g.last, g.words = s, words
	g.keys = append(g.keys, words[1])
	return len(g.keys) < maxGroup
}

// Foresee passes the first arguments to the handler of the last session if there are several, and
// empties the group. A panic of the handler ends that session at its next call of Process.
func (g *Group) Foresee() {
	s, keys := g.last, g.keys
	g.last, g.keys = nil, keys[:0]
	defer func() {
		clear(keys)
		if value := recover(); value != nil {
			s.src = frameRef{}
			s.replyStart, s.decidedStart = len(s.out.buf), len(s.decided)
			s.handlePanic(value)
		}
	}()
	if len(keys) > 1 {
		s.foreseer.Foresee(s, keys)
	}
}
