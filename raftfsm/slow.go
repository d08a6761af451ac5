package raftfsm

import (
	"maps"
	"slices"

	"github.com/rlserver/rlserver/internal/base/wire"
)

// SetSlow is the command that begins or ends the automatic drain of a slow member. It leaves Member.Drains alone,
// so it cannot undo an operator's drain. The member's next start ends it too.
type SetSlow struct {
	ID   string
	Slow bool
}

func (SetSlow) kind() Type               { return typeSetSlow }
func (c SetSlow) append(b []byte) []byte { return wire.AppendBool(appendText(b, c.ID), c.Slow) }
func readSetSlow(d *decoder) SetSlow     { return SetSlow{readID(d), d.bool()} }

func (c SetSlow) apply(s *state, index uint64) Result {
	m, ok := s.members[c.ID]
	if !ok {
		return refuse("node %s is not a member", c.ID)
	}
	if c.Slow {
		for _, other := range s.members {
			if other.Slow {
				return refuse("node %s is already drained for being slow", other.Name)
			}
		}
		m.TimesSlow++
	}
	m.Slow = c.Slow
	s.mutableMembers()[m.ID] = m
	return Result{Version: index}
}

// saveSlow writes one section for each member that is or was slow.
func (s *state) saveSlow(write func([]byte)) {
	for _, id := range slices.Sorted(maps.Keys(s.members)) {
		if m := s.members[id]; m.TimesSlow > 0 {
			write(appendNumber(SetSlow{id, m.Slow}.append(nil), m.TimesSlow))
		}
	}
}

func (s *state) restoreSlow(d *decoder) {
	c, times := readSetSlow(d), d.Uvarint()
	if m, ok := s.members[c.ID]; ok {
		m.Slow, m.TimesSlow = c.Slow, times
		s.members[c.ID] = m
	}
}
