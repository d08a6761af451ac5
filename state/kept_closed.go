package state

import "github.com/rlserver/rlserver/policy"

// A kept count has a closed window of its own, so that an undo also corrects the previous window. The
// slot must be locked, and a closed window may be nil.

// keepClosed gives the kept count of d, which starts now, the previous window of its bucket, unless only d
// has ended that.
func (s *Store) keepClosed(kept *address, d *policy.Detour, now int64) {
	bucket := s.locatePolicy(kept.slot.number, d.From)
	previous := s.previous(&bucket, &d.Spec, now)
	if previous != nil && !d.Moves() && s.asBefore(previous, d, now) != nil {
		s.replaceClosed(previous, kept, d, now)
	}
}

// takeClosed returns the previous window of the kept count of d, and must precede its deletion.
func (s *Store) takeClosed(sl *slot, d *policy.Detour, now int64) *Record {
	closed := s.previous(s.locateKept(sl, keptKind, d), &d.Spec, now)
	s.take(s.locateKept(sl, keptClosedKind, d))
	return closed
}

// replaceClosed gives the closed window r to a bucket or a kept count. It first deletes one that is not of the
// windows before d, because its units count in their true window.
func (s *Store) replaceClosed(r *Record, to *address, d *policy.Detour, now int64) {
	at := s.locateClosed(to)
	if old := s.closedAt(at, now); old != nil && !old.follows(d.Spec) {
		s.take(at)
	}
	if r != nil {
		same := *r
		same.Key = at.key
		s.putClosed(to.slot, &same, now)
	}
}

// moveClosedBack is moveBack for the units of a window that has ended during d.
func (s *Store) moveClosedBack(from, to *address, moved *Record, d *policy.Detour, now int64) {
	for _, at := range s.withKept(to, now) {
		s.refundSince(at, d.At, moved.Bucket.B, now)
	}
	for _, at := range s.withKept(from, now) {
		s.replaceClosed(nil, at, d, now)
		s.add(at, moved, moved.changedSince(at.slot.gaps), now)
	}
}

// withKept returns a bucket and the kept counts that may replace it.
func (s *Store) withKept(bucket *address, now int64) []*address {
	all := []*address{bucket}
	for _, d := range s.detoursOf(bucket, 0, now) {
		if kept := s.locateKept(bucket.slot, keptKind, &d); !d.Moves() && kept.slot.find(kept) != nil {
			all = append(all, kept)
		}
	}
	return all
}

// refundSince takes units from the window that a bucket or a kept count had at the time since.
func (s *Store) refundSince(at *address, since, units, now int64) {
	s.retire(at, now)
	if closed := s.locateClosed(at); s.closedAt(closed, now).window().End > since {
		at = closed
	}
	s.count(at, -units, now)
}
