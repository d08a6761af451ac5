package state

import (
	"bytes"

	"github.com/rlserver/rlserver/limit"
)

// Add charges the units that r uses to the bucket with r's key. Only a fixed window is charged beyond its limit.
// The units of a quota's ended window go to its previous window. After ErrNoRoom, nothing is charged.
func (s *Store) Add(slot uint16, r *Record, now int64) error {
	r = s.inOwnSchedule(r, now)
	if closed := r.closed(now); closed != nil {
		bucket := s.locatePolicy(slot, r.Key)
		return s.update(slot, closed, now, func(at *address, own *Record) bool {
			s.followUndo(&bucket, now)
			switch previous := s.previous(&bucket, s.scheduleOf(bucket.key), now); {
			case previous.window().End > closed.window().End:
				return false
			case previous.window().End == closed.window().End:
				*own = *previous
			default:
				*own = Record{Key: closed.Key, Policy: true, Spec: closed.Spec}
			}
			s.addBases(at.slot.gaps, own, now)
			limit.Add(own.Spec, &own.Bucket, closed.Spec, &closed.Bucket, now, limit.MaxUnits)
			return true
		})
	}
	counted := false // update may call its function again
	return s.update(slot, r, now, func(at *address, own *Record) bool {
		if !counted {
			s.keepUnits(at.slot, s.detoursOf(at, r.Spec.Limit, now), limit.Used(r.Spec, &r.Bucket, now), now)
			counted = true
		}
		s.addBases(at.slot.gaps, own, now)
		own.add(r, limit.MaxUnits, now)
		return true
	})
}

// add is limit.Add, but as in limit.Count, only a fixed window counts beyond its capacity.
func (r *Record) add(other *Record, units, now int64) {
	if r.Spec.Algorithm != limit.FixedWindow {
		units = min(units, limit.Remaining(r.Spec, &r.Bucket, now))
	}
	limit.Add(r.Spec, &r.Bucket, other.Spec, &other.Bucket, now, units)
}

// inOwnSchedule returns r in the schedule that its bucket has now, if the time of the change is known.
func (s *Store) inOwnSchedule(r *Record, _ int64) *Record {
	spec, since, _ := s.view().Schedule(r.Key)
	if !r.Policy || !limit.Reschedules(r.Spec, spec) || since <= limit.WindowStart(r.Spec, r.Bucket) {
		return r
	}
	moved := *r
	moved.Bucket = limit.Rescheduled(r.Spec, spec, r.Bucket, since)
	moved.Spec.Window, moved.Spec.Calendar = spec.Window, spec.Calendar
	return &moved
}

// Merge adds what a slot with gaps lacks of r, a bucket of a copy with the given slot version. Copies may
// come in any order and any number of times: no unit is added twice. The only error is ErrNoRoom.
func (s *Store) Merge(slot uint16, version uint64, r *Record, now int64) error {
	if closed := r.closed(now); closed != nil && !r.isKept() {
		if err := s.mergeClosed(slot, version, closed, now); err != nil {
			return err
		}
	}
	switch {
	case r.Gone || !r.merges() || r.isKept() && bytes.HasPrefix(r.Key, []byte(keptClosed)):
		return nil
	case r.isClosed():
		return s.mergeClosed(slot, version, r, now)
	case r.isMark():
		return s.mergeMark(&s.slots[slot%Slots], r, now)
	}
	keyed := *r
	for _, keyed.Key = range s.mergeKeys(&s.slots[slot%Slots], r, now) {
		if err := s.mergeBucket(slot, version, &keyed, now); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) mergeBucket(slot uint16, version uint64, r *Record, now int64) error {
	return s.update(slot, r, now, func(at *address, own *Record) bool {
		switch g := at.slot.gaps; {
		case g.latest() == 0:
			return false
		case r.isPenalty():
			return s.resetSince(at) <= version && own.mergePenalty(r, now)
		default:
			return own.merge(r, g.versions, version, s.resetSince(at), now)
		}
	})
}

// mergeClosed is mergeBucket for a closed window. Of two different windows, the later one stays.
func (s *Store) mergeClosed(slot uint16, version uint64, r *Record, now int64) error {
	bucket := s.locatePolicy(slot, withoutClosed(r.Key))
	return s.update(slot, r, now, func(at *address, own *Record) bool {
		s.followUndo(&bucket, now)
		previous := s.previous(&bucket, s.scheduleOf(bucket.key), now)
		switch end := previous.window().End; {
		case at.slot.gaps.latest() == 0 || end > r.window().End:
			return false
		case end == r.window().End:
			*own = *previous
		default:
			*own = Record{Key: r.Key, Policy: true, Spec: r.Spec}
		}
		return own.merge(r, at.slot.gaps.versions, version, s.resetSince(at), now)
	})
}

// merges reports whether a copy can add to the bucket. A strict one was emptied at the takeover, which
// covers all that it had used. For a concurrency limit, see limit.Add.
func (r *Record) merges() bool { return !r.Strict && r.Spec.Algorithm != limit.Concurrency }

// merge gives r, for each period between two gaps, the higher of its own units and those of other. It skips
// the periods that began after other's slot version, and those that ended by the slot version reset.
func (r *Record) merge(other *Record, versions []uint64, version, reset uint64, now int64) (changed bool) {
	own, theirs := r.stages(versions), other.stages(versions)
	wasUnused := r.unused(now)
	bases := 0 // later stages are the bucket itself, and need not be stored
	for i, end := range versions {
		if r.baseAt(end) >= 0 {
			bases = i + 1
		}
		lacking := theirs.gained(i, now) - own.gained(i, now)
		if lacking <= 0 || end <= reset || i > 0 && versions[i-1] > version {
			continue
		}
		for k := i; k < len(own); k++ {
			stage := &own[k]
			stage.Bucket = withOwnLog(stage.Spec, stage.Bucket, now)
			limit.Add(stage.Spec, &stage.Bucket, theirs[i].Spec, &theirs[i].Bucket, now, lacking)
		}
		bases, changed = max(bases, i), true
	}
	r.Bases, r.Bucket = frozen(own[:bases], now), own[len(versions)].Bucket
	if wasUnused && reset == 0 { // all units are other's, so its requests can still be settled
		r.Bucket.Reservations = other.withOwnIDs(now).Bucket.Reservations
	}
	return changed
}

// mergePenalty replaces the penalty r if other runs for longer.
func (r *Record) mergePenalty(other *Record, now int64) bool {
	left := func(p *Record) int64 { return penaltyLeft(p.Spec, &p.Bucket, limit.MaxWindow, now) }
	if left(other) <= left(r) {
		return false
	}
	r.Spec, r.Bucket = other.Spec, other.Bucket
	return true
}

// update calls change, while the slot is locked, with a copy of the bucket that has r's key. It stores the
// copy if change returns true. A bucket that is missing or unused gets r's spec.
func (s *Store) update(slot uint16, r *Record, now int64, change func(at *address, own *Record) bool) error {
	at := s.locateRecord(slot, r)
	protected, reserved := requester{slot: at.slot, hash: at.hash}, int64(0)
	defer func() { s.memory.adjust(-reserved) }()
	for {
		at.slot.lockFor(nil)
		s.followUndo(&at, now)
		own := s.recordAt(&at, r, now)
		if !change(&at, &own) {
			at.slot.mu.Unlock()
			return nil
		}
		s.keepPrevious(&at, now)
		need := own.mostBytes()
		if need <= reserved || s.memory.reserve(need-reserved) {
			reserved = max(reserved-need, 0)
			_, ok := s.installLocked(at, &own, now, s.collect)
			at.slot.mu.Unlock()
			if !ok {
				return ErrNoRoom
			}
			return nil
		}
		at.slot.mu.Unlock()
		// Eviction runs without the slot's lock, so the next iteration reads the bucket again.
		if need > s.memory.ceiling.Load() || !s.reserveOrEvict(need-reserved, now, protected) {
			return ErrNoRoom
		}
		reserved = need
	}
}

func (s *Store) recordAt(at *address, like *Record, now int64) Record {
	r := Record{Key: like.Key, Policy: like.Policy, Strict: like.Strict, Spec: like.Spec}
	e := at.slot.find(at)
	if e == nil || s.isRedundant(at.slot, e, now) {
		q := decideArgs{address: *at, spec: r.Spec, strict: r.Strict}
		r.Bucket = q.initialBucket()
		return r
	}
	r.Strict, r.Spec = e.strict(), *s.specs.at(e.bits)
	r.Bucket, r.Bases = withOwnLog(r.Spec, at.slot.bucket(e), now), s.basesOf(at.slot, e)
	return r.withOwnIDs(now)
}

func withOwnLog(spec limit.Spec, b limit.Bucket, now int64) limit.Bucket {
	if b.Log != nil {
		b.Log = b.Log.After(now - spec.Window)
	}
	return b
}
