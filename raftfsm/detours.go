package raftfsm

import (
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/history"
)

// noteDetours tells the owners of buckets, through the policies, what c has done to quotas. The history has
// stored its edits under id.
func (s *state) noteDetours(before *policy.View, c signed, id uint64, edits []history.Edit) {
	if id == 0 {
		return
	}
	noted := policy.Edit{ID: id, At: c.origin.Time}
	if u, ok := c.change.(undo); ok {
		noted.Undoes = u.of
		if undone, ok := s.history.Get(u.of); ok {
			noted.UndoesAt = undone.Time
		}
	}
	if change, ok := s.history.Get(id); ok && change.Irreversible() == nil {
		noted.Policies, noted.Clients = history.Subjects(edits)
	}
	s.Policies = s.Policies.Edited(before, noted)
}

func (s *state) saveDetours(write func([]byte)) { s.Policies.SaveDetours(write) }

func (s *state) restoreDetours(d *decoder) {
	if next, err := s.Policies.WithDetours(d.Take(d.Len())); err != nil {
		d.Fail(err)
	} else {
		s.Policies = next
	}
}
