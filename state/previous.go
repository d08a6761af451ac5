package state

import (
	"bytes"

	"github.com/rlserver/rlserver/internal/account"
	"github.com/rlserver/rlserver/limit"
)

// Window is a fixed window that has ended.
type Window struct {
	Start, End int64 // Unix nanoseconds
	Limit      int64 // at the last charge, with any grant
	Overage    int64 // at the last charge; see limit.Spec.Overage
	Used       int64 // it can exceed Limit
}

// Previous returns the previous window of a policy's bucket. Its Used is 0 if there is none.
func (s *Store) Previous(slot uint16, key []byte, now int64) Window {
	at := s.locatePolicy(slot, key)
	at.slot.mu.Lock()
	defer at.slot.mu.Unlock()
	s.followUndo(&at, 0, now)
	return windowOf(s.previous(&at, now))
}

// ScanPrevious is like ScanPolicies, for the buckets that have a previous window.
func (s *Store) ScanPrevious(
	slot uint16, pos uint64, prefix []byte, now int64, visit func(key []byte, spec limit.Spec),
) (next uint64, more bool, examined int) {
	sl := s.listedSlot(slot, pos, now)
	return s.scanSlot(sl, true, pos, walkBatch, func(e *entry) ([]byte, bool) {
		key, closed := e.kind().bucketKey(e.key()), e.kind() == closedKind
		if !closed && e.kind() != bucketKind || !bytes.HasPrefix(key, prefix) {
			return nil, false
		}
		at := s.locatePolicy(slot, key)
		listedAsBucket := closed && sl.find(&at) != nil
		return key, !listedAsBucket && s.previous(&at, now) != nil
	}, visit)
}

// SetIncluded gives a policy's bucket the limit and the overage of the spec that choose returns, so that its window
// is billed by these. It does nothing unless the window is in use, and both specs have an overage. choose runs with
// the slot locked.
func (s *Store) SetIncluded(slot uint16, key []byte, now int64, choose func(stored limit.Spec) limit.Spec) {
	at := s.locatePolicy(slot, key)
	at.slot.lockFor(nil)
	defer at.slot.mu.Unlock()
	s.followUndo(&at, 0, now)
	e := at.slot.find(&at)
	c := s.adjustment(&at, e, now)
	if c.spec.Overage() == 0 || s.fullIn(at.slot, e, now) == 0 || s.ended(at.slot, e, now) != nil {
		return
	}
	if chosen := choose(c.spec); chosen.Overage() > 0 {
		c.spec.Limit, c.spec.Burst = chosen.Limit, chosen.Burst
		s.memory.adjust(s.apply(&c, e, func() bool { return true }))
	}
}

// previous returns the previous window of the bucket at an address, or nil. The slot must be locked.
func (s *Store) previous(at *address, now int64) *account.Count {
	a := s.load(at, now)
	return a.Previous(&a.Own().Tally)
}

// windowOf returns what a closed window stands for, or a zero Window for nil.
func windowOf(c *account.Count) Window {
	if c == nil {
		return Window{}
	}
	return Window{Start: c.Start(), End: c.End(), Limit: c.Spec.Limit, Overage: c.Spec.Overage(), Used: c.Bucket.B}
}
