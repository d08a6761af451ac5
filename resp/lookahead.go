package resp

// Foreseer is an optional interface of a Handler that wants to load the data of pipelined commands
// into the CPU cache before the commands run.
type Foreseer interface {
	// Foresee receives the first argument, usually the key, of each of the next few commands in
	// order, so that the handler can load their data into the CPU cache. The arguments are
	// unvalidated hints, and the commands may never run, or belong to other sessions of a Group. words
	// is valid only during the call.
	Foresee(s *Session, words [][]byte)
}

// Limits on parsing pipelined commands before they run.
const (
	maxAhead      = 16  // maximum commands parsed before the first of them runs
	maxWordsAhead = 128 // no further command is parsed once this many words are stored
)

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

// takeParsed returns the next command from the fast parser. It returns nil if the slower framer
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

// lookAhead parses buffered commands until it reaches a limit or a command that parseArray rejects.
// If at least two have an argument, it lets the handler preload their keys.
func (s *Session) lookAhead() {
	a := &s.ahead
	a.reset()
	a.words, a.keys = a.words[:0], a.keys[:0]
	at := s.in.r
	for len(a.commands) < maxAhead && len(a.words) < maxWordsAhead {
		first := len(a.words)
		words, n := parseArray(s.in.buf[at:s.in.w], a.words, s.lim)
		if n == 0 {
			break
		}
		at += n
		a.words = words
		a.commands = append(a.commands, parsed{args: words[first:], to: at})
		if len(words) > first+1 {
			a.keys = append(a.keys, words[first+1])
		}
	}
	if s.foreseer != nil && len(a.keys) > 1 {
		s.foreseer.Foresee(s, a.keys)
	}
}

// footprint returns the size of the reusable buffers in bytes.
func (a *parsedAhead) footprint() int {
	const sliceBytes, parsedBytes = 24, 32
	return cap(a.commands)*parsedBytes + (cap(a.words)+cap(a.keys))*sliceBytes
}
