package resp

// Decided records that a reply is valid only while this node owns the hash slot Slot at Version. A
// slot's version changes whenever its owner changes.
type Decided struct {
	Version   uint64
	Slot      uint16
	Confirmed bool // this node still owned the slot when the reply began to wait for other nodes
	Lost      bool // set by Handler.Settle if this node may no longer serve the slot

	proto    int // RESP version of the reply
	src      frameRef
	from, to int // byte range of the reply in the output
}

// Decided records that the running command's reply depends on owning slot at the given slot
// version. Handler.Settle checks the ownership before the reply is sent.
func (s *Session) Decided(slot uint16, version uint64, confirmed bool) {
	s.decided = append(s.decided, Decided{
		Slot: slot, Version: version, Confirmed: confirmed, proto: s.out.proto, src: s.src, from: s.replyStart,
	})
}

// Owes reports whether earlier commands of the batch have unsent replies that are valid only while
// this node owns their hash slots.
func (s *Session) Owes() bool { return s.decidedStart > 0 }

// Undecided undoes the running command's last n calls of Decided, so that its reply no longer
// depends on owning those hash slots.
func (s *Session) Undecided(n int) { s.decided = s.decided[:len(s.decided)-n] }

// dropDecided removes the running command's Decided records, because a discarded reply needs no
// check of slot ownership.
func (s *Session) dropDecided() { s.decided = s.decided[:s.decidedStart] }

// settleable returns how many Decided records Handler.Settle may check now. The slots of a command
// that has called Wait are checked only when it replies.
func (s *Session) settleable() int {
	if s.pending != nil {
		return s.decidedStart
	}
	return len(s.decided)
}

// settle ends a batch of commands: it replaces the replies for hash slots that this node no longer
// owns, makes the output ready to send and returns status. If deferred replies are outstanding, it
// returns StatusWait instead.
func (s *Session) settle(now int64, status Status) Status {
	if s.Barrier() {
		s.deferred.awaited = true
		return StatusWait
	}
	if n := s.settleable(); n > 0 {
		waiting := s.src
		// Treat the whole batch as the running reply, so that a panic in Settle or Replace discards
		// all its replies instead of sending them unchecked.
		s.src, s.replyStart, s.decidedStart = frameRef{}, s.settled, 0
		s.handler.Settle(s, s.decided[:n])
		s.replaceLost(s.decided[:n], now)
		s.decided = s.decided[:copy(s.decided, s.decided[n:])]
		s.src = waiting
	}
	s.batch = 0
	s.settled = len(s.out.buf)
	if status != StatusWait {
		s.tx.dropFinished()
	}
	return status
}

// replaceLost rewrites the output: each reply that depends on a hash slot that this node may no
// longer serve is replaced with the result of Handler.Replace.
func (s *Session) replaceLost(decided []Decided, now int64) {
	var rest []byte // copy of the original output from offset base
	base, done := 0, 0
	proto := s.out.proto
	for i := range decided {
		d := &decided[i]
		if !d.Lost || d.from < done {
			continue
		}
		if rest == nil {
			base, done = d.from, d.from
			rest = append(rest, s.out.buf[base:]...)
			s.out.Truncate(base)
		}
		s.out.Raw(rest[done-base : d.from-base])
		s.src, s.out.proto = d.src, d.proto
		args, _ := s.parse(s.frame(d.src)) // cannot fail: these bytes were parsed before
		s.handler.Replace(s, &s.out, args, now)
		done = d.to
	}
	if rest != nil {
		s.out.Raw(rest[done-base:])
	}
	s.out.proto = proto
}
