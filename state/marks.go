package state

import (
	"bytes"
	"math"
	"slices"

	"github.com/rlserver/rlserver/limit"
)

// A mark records a reset or a flush in a slot with gaps, so that a returning copy does not undo it. Its count is
// the slot version of the last gap before the reset, and its window begins at the first reset since that gap. The
// functions in this file need the slot locked.

// locateMark returns the address of the mark for the bucket to which an entry belongs.
func (s *Store) locateMark(at *address) *address {
	if at.kind == keyKind {
		return s.related(at, keyMarkKind)
	}
	return s.related(&address{slot: at.slot, kind: bucketKind, key: at.kind.bucketKey(at.key)}, bucketMarkKind)
}

func (s *Store) locateFlushMark(sl *slot) *address {
	return s.related(&address{slot: sl}, flushMarkKind)
}

// mark stores a mark if the slot has gaps.
func (s *Store) mark(at *address, now int64) {
	spec := limit.Spec{Algorithm: limit.FixedWindow, Limit: limit.MaxUnits, Burst: limit.MaxUnits, Window: limit.MaxWindow}
	if version := at.slot.gaps.latest(); version != 0 && marked(at, math.MaxInt64) != version {
		s.put(at, &Record{Spec: spec, Bucket: limit.Bucket{A: now, B: int64(version)}}, now)
	}
}

// marked returns the slot version in the mark at an address, or 0 unless it has a reset from before the time end.
func marked(at *address, end int64) uint64 {
	if e := at.slot.find(at); e != nil && e.a < end {
		return uint64(at.slot.bucket(e).B)
	}
	return 0
}

// resetSince returns the last gap after which a reset or a flush has erased the units of r, a copy of the entry at
// an address, or 0. A previous window is not changed by later resets.
func (s *Store) resetSince(at *address, r *Record) uint64 {
	end := int64(math.MaxInt64)
	if r.kind().isClosed() {
		end = r.window().End
	}
	if at.kind == keyKind {
		return max(marked(s.locateMark(at), end), marked(s.locateFlushMark(at.slot), end))
	}
	return marked(s.locateMark(at), end)
}

// mergeMark repeats a reset that only a returning copy knows of, on the units that came back before it.
func (s *Store) mergeMark(at *address, mark *Record, now int64) {
	version := uint64(mark.Bucket.B)
	if marked(at, math.MaxInt64) >= version {
		return
	}
	for _, count := range s.markedCounts(at, now) {
		previous := s.previous(count, s.scheduleOf(count.key, now), now)
		if previous.window().End > mark.Bucket.A && previous.forget(at.slot.gaps.versions, version, now) {
			s.retire(count, now)
			s.put(s.locateClosed(count), previous, now)
		}
		e := at.slot.find(count)
		if e == nil {
			continue
		}
		own, _ := s.current(count, &Record{Spec: *s.specs.at(e.bits)}, now)
		if own.forget(at.slot.gaps.versions, version, now) {
			s.put(count, own, now)
			if count.kind == bucketKind {
				s.take(s.related(count, penaltyKind))
			}
		}
	}
	s.put(at, mark, now)
}

// markedCounts returns the buckets and kept counts to which a mark applies.
func (s *Store) markedCounts(mark *address, now int64) (all []*address) {
	switch mark.kind {
	case keyMarkKind:
		return []*address{new(s.locate(mark.kind.rekey(mark.key, keyKind)))}
	case bucketMarkKind:
		all = []*address{s.related(mark, bucketKind)}
		for _, d := range s.detoursOf(mark, 0, now) {
			all = append(all, s.locateKept(mark.slot, keptKind, &d))
		}
	default:
		for it := range mark.slot.tree.Scan {
			if e := mark.slot.at(it.number()); !e.policy() {
				all = append(all, new(s.locate(bytes.Clone(e.key()))))
			}
		}
	}
	return all
}

// forget removes the units that were charged before the slot version reset, and reports whether there were any.
func (r *Record) forget(versions []uint64, reset uint64, now int64) bool {
	all := r.stages(versions)
	before, _ := slices.BinarySearch(versions, reset+1)
	units := all.used(before-1, now)
	if units == 0 || !r.merges() {
		return false
	}
	for i, old := range all {
		keep := all.used(i, now) - units
		all[i].Bucket = limit.Bucket{}
		limit.Add(old.Spec, &all[i].Bucket, old.Spec, &old.Bucket, now, keep)
	}
	r.Bases, r.Bucket = frozen(all[:len(versions)], now), all[len(versions)].Bucket
	return true
}
