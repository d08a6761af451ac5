package raftfsm

import (
	"math/bits"
	"sync"
)

// sampler chooses views that other members choose too, without any message or entry. Of the views since the last
// sample, it keeps the one whose index has the most trailing zero bits.
//
// If about 100 entries arrive between two samples, every member chooses each multiple of 128, whenever its samples
// are due. If none arrives, all choose the last index.
type sampler struct {
	mu             sync.Mutex
	latest, chosen *View
}

func (s *sampler) observe(v *View) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latest = v
	if s.chosen == nil || bits.TrailingZeros64(v.Index) >= bits.TrailingZeros64(s.chosen.Index) {
		s.chosen = v
	}
}

// next returns the chosen view, and begins to choose another.
func (s *sampler) next() *View {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.chosen
	s.chosen = s.latest
	return v
}

// SampleHash returns the Index and hash of a view since the last call. Members that call it at the same interval get
// a common index about every second time, or more often. Calls must not overlap.
func (n *Node) SampleHash() (index, hash uint64) {
	v := n.fsm.sampler.next()
	return v.Index, n.fsm.hasher.hash(v)
}
