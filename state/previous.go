package state

import (
	"bytes"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// A quota's ended fixed window stays in its bucket until that changes. It is then copied to a closed window;
// see DESIGN.md. Unexported methods need the slot locked.

// Previous returns the previous window of a policy's bucket. Its Used is 0 if there is none.
func (s *Store) Previous(slot uint16, key []byte, now int64) Window {
	at := s.locatePolicy(slot, key)
	at.slot.mu.Lock()
	defer at.slot.mu.Unlock()
	s.followUndo(&at, 0, now)
	return s.previous(&at, s.scheduleOf(key, now), now).window()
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
		return key, !listedAsBucket && s.previous(&at, s.scheduleOf(key, now), now) != nil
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

// scheduleOf returns the windows that a bucket should follow now, or a zero Spec.
func (s *Store) scheduleOf(key []byte, now int64) *limit.Spec {
	spec, _ := s.view().ScheduleSince(key, now)
	return &spec
}

// previous returns the previous window of a bucket that follows schedule, wherever it is stored, or nil.
func (s *Store) previous(at *address, schedule *limit.Spec, now int64) *Record {
	stored := s.closedAt(s.locateClosed(at), now)
	if e := at.slot.find(at); e != nil {
		if ended := s.endedUnder(at.slot, e, schedule, now); ended.window().compare(stored.window()) > 0 {
			return ended
		}
	}
	return stored
}

// locateClosed returns the address of the closed window of a bucket or a kept count.
func (s *Store) locateClosed(at *address) *address {
	return new(s.locatePolicy(at.slot.number, closedKey(at.key)))
}

// closedAt returns the closed window at an address, or nil if it is missing or has expired.
func (s *Store) closedAt(at *address, now int64) *Record {
	e := at.slot.find(at)
	if s.fullIn(at.slot, e, now) == 0 {
		return nil
	}
	r := s.recordOf(at.slot, e)
	r.Key = at.key
	return &r
}

// ended returns the previous window that e itself still holds, as a closed window, or nil. e may be nil.
func (s *Store) ended(sl *slot, e *entry, now int64) *Record {
	if e == nil || !e.policy() || !policy.KeepsPrevious(*s.specs.at(e.bits)) {
		return nil
	}
	return s.endedUnder(sl, e, s.scheduleOf(e.key(), now), now)
}

// endedUnder is ended for a given schedule. If that is new to e, it may have ended e's window early.
func (s *Store) endedUnder(sl *slot, e *entry, schedule *limit.Spec, now int64) *Record {
	r := s.recordOf(sl, e)
	if limit.Reschedules(r.Spec, *schedule) && policy.KeepsPrevious(*schedule) {
		endEarlier(&r.Spec, &r.Bucket, schedule, s.rescheduledAt(e, &r.Spec, schedule, now))
	}
	return r.closed(now)
}

// keepBeforeInstall closes a bucket's window if r, which replaces it, is of a later one. The owner sends the
// closed window too, but a crash may come between the two records.
func (s *Store) keepBeforeInstall(sl *slot, e *entry, r *Record, now int64) {
	if !policy.KeepsPrevious(r.Spec) || r.Bucket.A-e.a < maxDrift || r.Bucket.B == 0 {
		return
	}
	ended := s.ended(sl, e, now)
	if ended != nil && ended.window().End <= limit.WindowStart(r.Spec, r.Bucket)+maxDrift &&
		ended.window().End > s.closedAt(new(s.locatePolicy(sl.number, ended.Key)), now).window().End {
		s.putClosed(sl, ended, now)
	}
}

// retire moves an ended window from a bucket or a kept count to its closed window, which can then be lowered.
func (s *Store) retire(at *address, now int64) {
	if e := at.slot.find(at); s.ended(at.slot, e, now) != nil {
		r := s.recordOf(at.slot, e)
		r.Bucket = limit.Bucket{Reservations: r.Bucket.Reservations}
		s.put(at, &r, now)
	}
}

// putClosed stores the closed window r, even if memory is full, unless a later or higher one is stored. It
// deletes no entry, so a walk may call it. r may be nil.
func (s *Store) putClosed(sl *slot, r *Record, now int64) {
	if r == nil {
		return
	}
	if at := s.locatePolicy(sl.number, r.Key); r.window().compare(s.closedAt(&at, now).window()) > 0 {
		s.put(&at, r, now)
	}
}
