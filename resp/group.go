package resp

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
