package state

import (
	"cmp"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// This file combines a bucket with units that were counted elsewhere. Unexported methods of Store need the slot locked.

// Add charges the units that r uses to the bucket with r's key. Only a fixed window is charged beyond its limit.
// The units of a quota's ended window go to its previous window. After ErrNoRoom, nothing is charged.
func (s *Store) Add(slot uint16, r *Record, now int64) error {
	return s.update(slot, r, now, func(at *address, detours []policy.Detour) {
		units := limit.Used(r.Spec, &r.Bucket, now)
		if r.Spec.Algorithm == limit.FixedWindow {
			units = r.Bucket.B // a mistake may have ended their window
		}
		for _, d := range detours {
			if kept := s.keptCount(at.slot, &d, now); kept != nil {
				s.add(kept, cmp.Or(s.asBefore(r, &d, now), r.withUnits(d.Spec, units, now)), true, now)
			}
		}
		if s.isMistaken(r, now) {
			r = r.withUnits(*s.scheduleOf(r.Key, now), units, now)
		}
		s.add(at, r, true, now)
	})
}

// add charges the count at an address, or its previous window, with the units of r. Unless they are from after
// the slot's last gap, a returning copy may have them too, so they stay a part of what it is compared with.
func (s *Store) add(at *address, r *Record, afterGap bool, now int64) {
	s.combine(at, r, now, func(own, other *Record) bool {
		if afterGap {
			s.addBases(at.slot.gaps, own, now)
		}
		own.add(other, limit.MaxUnits, now)
		return !other.isIdle(now)
	})
}

// Merge adds what a slot with gaps lacks of r, a bucket of a copy with the given slot version. Copies may
// come in any order and any number of times: no unit is added twice. The only error is ErrNoRoom.
func (s *Store) Merge(slot uint16, version uint64, r *Record, now int64) error {
	return s.update(slot, r, now, func(at *address, detours []policy.Detour) {
		if r.Gone || at.slot.gaps.latest() == 0 {
			return
		}
		switch kinds[at.kind].merge {
		case repeatReset:
			s.mergeMark(at, r, now)
		case earlierReset:
			s.mergeKeptReset(at, version, r, detours, now)
		case longerPenalty:
			if s.resetSince(at, r) <= version {
				s.combine(at, r, now, func(own, other *Record) bool {
					longer := other.compareLeft(own, now) < 0
					own.Spec, own.Bucket = other.Spec, other.Bucket
					return longer
				})
			}
		default:
			s.eachCount(at, r, detours, now, func(count *address, r *Record) {
				s.combine(count, r, now, func(own, other *Record) bool {
					return other.merges() && own.merge(other, at.slot.gaps.versions, version, s.resetSince(at, other), now)
				})
			})
		}
	})
}

// mergeKeptReset stores r unless the slot has an earlier one, or an undo or a restore has followed it since the copy.
func (s *Store) mergeKeptReset(at *address, version uint64, r *Record, detours []policy.Detour, now int64) {
	for _, d := range detours {
		followed := d.UndoneBy != 0 || s.resetSince(new(s.locatePolicy(at.slot.number, d.From)), r) > version
		if e := at.slot.find(at); !followed && s.isKeptOf(at, &d) && (e == nil || r.Bucket.A < e.a) {
			s.put(at, r, now)
		}
	}
}

// update locks the slot, and calls do with the address of r and the detours of its bucket. It then evicts as much
// as do has added beyond the memory limit.
func (s *Store) update(slot uint16, r *Record, now int64, do func(at *address, detours []policy.Detour)) error {
	if r.mostBytes() > s.memory.ceiling.Load() {
		return ErrNoRoom
	}
	at := s.locateRecord(slot, r)
	defer s.evictExcess(now, s.requesterOf(&at, &r.Spec))
	at.slot.lockFor(nil)
	defer at.slot.mu.Unlock()
	do(&at, s.followUndo(&at, r.Spec.Limit, now))
	return nil
}

// combine calls modify with a copy of the count at an address and with r, and stores the copy if modify returns true.
// If r is or holds an ended window, it does the same with the count's previous window, unless that is a later one.
func (s *Store) combine(at *address, r *Record, now int64, modify func(own, other *Record) bool) {
	closed := r
	if !r.kind().isClosed() {
		own, other := s.current(at, r, now)
		if modify(own, other) {
			s.put(at, own, now)
		}
		closed = other.closed(now)
	}
	if closed == nil || closed.Bucket.B == 0 { // only its bases have kept an empty one stored
		return
	}
	to, own := s.locateClosed(at), s.previous(at, s.scheduleOf(at.key, now), now)
	if own == nil || own.window().End < closed.window().End {
		own = &Record{Key: to.key, Policy: true, Spec: closed.Spec}
	} else if own.window().End > closed.window().End {
		return
	}
	if modify(own, closed) {
		s.retire(at, now)
		s.put(to, own, now)
	}
}

// eachCount visits the counts to which r, the copy of the entry at an address, belongs. A copy from before a user's change
// also belongs in the kept count, and a kept count from before an undo belongs only in its bucket.
func (s *Store) eachCount(at *address, r *Record, detours []policy.Detour, now int64, visit func(count *address, r *Record)) {
	count, isBucket, undo := s.countOf(at), !at.kind.isKept(), uint64(0)
	for _, d := range detours {
		if d.UndoneBy != 0 && s.isKeptOf(at, &d) {
			if d.Moves() {
				return // nothing tells which of its units have moved back
			}
			count, isBucket, undo = new(s.locatePolicy(at.slot.number, d.From)), true, d.UndoneBy
		}
	}
	mistaken := s.isMistaken(r, now) // then the copy also has a kept count
	for _, d := range detours {
		kept, before := s.keptCount(at.slot, &d, now), s.asBefore(r, &d, now)
		if isBucket && d.Edit > undo && !d.Moves() && kept != nil && before != nil && (!mistaken || r.follows(d.Spec)) {
			visit(kept, before)
		}
	}
	if mistaken {
		r = s.ifIdle(r, now)
	}
	if r != nil {
		visit(count, r)
	}
}

// add is limit.Add, as far as r has room.
func (r *Record) add(other *Record, units, now int64) {
	units = min(units, limit.Room(r.Spec, &r.Bucket, now))
	limit.Add(r.Spec, &r.Bucket, other.Spec, &other.Bucket, now, units)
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
			stage := (&Record{Spec: own[k].Spec, Bucket: own[k].Bucket}).clone(now)
			stage.add(&Record{Spec: theirs[i].Spec, Bucket: theirs[i].Bucket}, lacking, now)
			own[k].Bucket = stage.Bucket
		}
		bases, changed = max(bases, i), true
	}
	ids := r.Bucket.Reservations
	r.Bases, r.Bucket = frozen(own[:bases], now), own[len(versions)].Bucket
	if r.Bucket.Reservations = ids; wasUnused && reset == 0 { // all units are other's, so its requests can still be settled
		r.Bucket.Reservations = other.clone(now).Bucket.Reservations
	}
	return changed
}

// recordOf returns e as a record, which shares its key, log and request IDs.
func (s *Store) recordOf(sl *slot, e *entry) (r Record) {
	s.loadRecord(sl, e, &r)
	return r
}

// loadRecord is recordOf in place, which saves the journal two copies of each record. r must be zero.
func (s *Store) loadRecord(sl *slot, e *entry, r *Record) {
	r.Key = e.key()
	r.Policy = e.policy()
	r.Strict = e.strict()
	r.Spec = *s.specs.at(e.bits)
	r.Bases = s.basesOf(sl, e)
	sl.load(e, &r.Bucket)
}

// recordAt returns a copy of the bucket at an address. One that is missing or unused gets the spec of like.
func (s *Store) recordAt(at *address, like *Record, now int64) Record {
	e := at.slot.find(at)
	if e == nil || s.isRedundant(at.slot, e, now) {
		missing := change{address: *at, spec: like.Spec, strict: like.Strict}
		return Record{Key: at.key, Policy: at.kind != keyKind, Strict: like.Strict, Spec: like.Spec, Bucket: missing.initialBucket()}
	}
	r := s.recordOf(at.slot, e)
	r.Key = at.key
	return *r.clone(now)
}
