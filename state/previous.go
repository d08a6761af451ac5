package state

import (
	"bytes"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// A quota's ended fixed window stays in its bucket until that changes. It is then copied to a closed window:
// like a penalty, another policy bucket in the same slot; see DESIGN.md. Unexported methods need the slot locked.

// Previous returns the previous window of a policy's bucket. Its Used is 0 if there is none.
func (s *Store) Previous(slot uint16, key []byte, now int64) Window {
	at := s.locatePolicy(slot, key)
	at.slot.mu.Lock()
	defer at.slot.mu.Unlock()
	s.followUndo(&at, now)
	return s.previous(&at, s.scheduleOf(key), now).window()
}

// ScanPrevious is like ScanPolicies, for the buckets that have a previous window.
func (s *Store) ScanPrevious(
	slot uint16, pos uint64, prefix []byte, now int64, visit func(key []byte, spec limit.Spec),
) (next uint64, more bool, examined int) {
	sl := &s.slots[slot%Slots]
	return s.scanPolicies(sl, pos, now, visit, func(e *entry) ([]byte, bool) {
		key, closed := bytes.CutPrefix(e.key(), []byte(closedPrefix))
		if !bytes.HasPrefix(key, prefix) {
			return nil, false
		}
		at := s.locatePolicy(slot, key)
		listedAsBucket := closed && sl.find(&at) != nil
		return key, !listedAsBucket && s.previous(&at, s.scheduleOf(key), now) != nil
	})
}

// scheduleOf returns the windows that a bucket should follow now, or a zero Spec.
func (s *Store) scheduleOf(key []byte) *limit.Spec {
	spec, _, _ := s.view().Schedule(key)
	return &spec
}

// previous returns the previous window of a bucket that follows schedule, wherever it is stored, or nil.
func (s *Store) previous(at *address, schedule *limit.Spec, now int64) *Record {
	stored := s.closedAt(at.slot, closedKey(at.key), now)
	if e := at.slot.find(at); e != nil {
		if ended := s.endedUnder(at.slot, e, schedule, now); ended.window().compare(stored.window()) > 0 {
			return ended
		}
	}
	return stored
}

// closedAt returns the closed window with the given key, or nil if it is missing or has expired.
func (s *Store) closedAt(sl *slot, key []byte, now int64) *Record {
	e := sl.find(new(s.locatePolicy(sl.number, key)))
	if e == nil || s.fullIn(sl, e, now) == 0 {
		return nil
	}
	return &Record{Key: key, Policy: true, Spec: *s.specs.at(e.bits), Bucket: sl.bucket(e), Bases: s.basesOf(sl, e)}
}

// ended returns the previous window that e itself still holds, as a closed window, or nil. e may be nil.
func (s *Store) ended(sl *slot, e *entry, now int64) *Record {
	if e == nil || !e.policy() || !policy.KeepsPrevious(*s.specs.at(e.bits)) {
		return nil
	}
	return s.endedUnder(sl, e, s.scheduleOf(e.key()), now)
}

// endedUnder is ended for a given schedule. If that is new to e, it may have ended e's window early.
func (s *Store) endedUnder(sl *slot, e *entry, schedule *limit.Spec, now int64) *Record {
	r := Record{Key: e.key(), Policy: e.policy(), Spec: *s.specs.at(e.bits), Bucket: sl.bucket(e)}
	r.Bases = s.basesOf(sl, e)
	if limit.Reschedules(r.Spec, *schedule) {
		b := limit.Rescheduled(r.Spec, *schedule, r.Bucket, s.rescheduledAt(e, &r.Spec, schedule, now))
		if b.A+schedule.Window < r.Bucket.A+r.Spec.Window {
			r.Spec.Window, r.Spec.Calendar = schedule.Window, schedule.Calendar
			r.Bucket = b
		}
	}
	return r.closed(now)
}

// mayHaveEnded is the cheap part of endedUnder, for a charge of e, whose spec is stored.
func (q *decideArgs) mayHaveEnded(e *entry, stored *limit.Spec) bool {
	return stored.Window >= policy.QuotaWindow && (q.now-e.a >= stored.Window || stored.Calendar != q.spec.Calendar)
}

// keepPrevious must precede any change of a bucket that may erase an ended window, other than a decision.
func (s *Store) keepPrevious(at *address, now int64) {
	s.putClosed(at.slot, s.ended(at.slot, at.slot.find(at), now), now)
}

// keepBeforeInstall closes a bucket's window if r, which replaces it, is of a later one. The owner sends the
// closed window too, but a crash may come between the two records.
func (s *Store) keepBeforeInstall(sl *slot, e *entry, r *Record, now int64) {
	if !policy.KeepsPrevious(r.Spec) || r.Bucket.A-e.a < maxDrift || r.Bucket.B == 0 {
		return
	}
	ended := s.ended(sl, e, now)
	if ended != nil && ended.window().End <= limit.WindowStart(r.Spec, r.Bucket)+maxDrift &&
		ended.window().End > s.closedAt(sl, ended.Key, now).window().End {
		s.putClosed(sl, ended, now)
	}
}

// retire replaces a bucket that holds only an ended window with a closed window.
func (s *Store) retire(at *address, now int64) {
	e := at.slot.find(at)
	if ended := s.ended(at.slot, e, now); ended != nil {
		s.putClosed(at.slot, ended, now)
		if s.isRedundant(at.slot, e, now) {
			s.deleteAndRecord(at.slot, at.hash, e, s.collect, mustRecord)
		}
	}
}

// retireStrict must precede a data loss, which overwrites the slot's strict buckets.
func (s *Store) retireStrict(sl *slot, now int64) {
	for pos, more := uint64(0), sl.policies > 0; more; {
		pos, more = sl.walk(pos, walkBatch, func(_ uint64, e *entry) {
			if e.strict() {
				s.retire(new(s.locateEntry(sl, e)), now)
			}
		})
	}
}

// putClosed stores the closed window r, even if memory is full, unless a later or higher one is stored. It
// deletes no entry, so a walk may call it. r may be nil.
func (s *Store) putClosed(sl *slot, r *Record, now int64) {
	if r == nil || r.window().compare(s.closedAt(sl, r.Key, now).window()) <= 0 {
		return
	}
	takes := sl.takes // installLocked drops them, but none is of a closed window
	s.memory.adjust(r.mostBytes())
	s.installLocked(s.locatePolicy(sl.number, r.Key), r, now, s.collect)
	sl.takes = takes
}
