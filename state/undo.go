package state

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/rlserver/rlserver/internal/yield"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// After an undo, a kept count returns to its bucket before the bucket's next use, or when TidyKept finds it.

// tidyInterval is the nanoseconds between two searches for kept counts whose detours have ended. A kept count
// also stays that long after its arrival, because a replica may get it before it knows the detour.
const tidyInterval = 600 * 1_000_000_000

// tidying describes the last search of TidyKept.
type tidying struct {
	at       int64
	lastUndo uint64
}

// TidyKept brings back the counts of undone edits, and deletes the kept counts that no undo can reach. It
// does nothing unless there was an undo or ten minutes have passed. serves reports whether the node decides for
// a slot, which is then complete. Calls must not run concurrently.
func (s *Store) TidyKept(now int64, serves func(slot uint16) bool) {
	lastUndo := s.view().LastUndo()
	if lastUndo == s.tidied.lastUndo && now-s.tidied.at < tidyInterval {
		return
	}
	s.tidied = tidying{now, lastUndo}
	var slice yield.Slice
	for slot := range uint16(Slots) {
		for pos, more := uint64(0), s.hasKept(slot); more; slice.Check() {
			pos, more = s.tidyBatch(&s.slots[slot], pos, now, serves(slot))
		}
	}
}

// bringBackSlot must precede a listing of a slot that the node serves. sl must not be locked.
func (s *Store) bringBackSlot(sl *slot, now int64) {
	for pos, more := uint64(0), s.hasKept(sl.number) && s.view().LastUndo() != 0; more; {
		pos, more = s.tidyBatch(sl, pos, now, true)
	}
}

func (s *Store) tidyBatch(sl *slot, pos uint64, now int64, served bool) (next uint64, more bool) {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	var undone [][]policy.Detour
	next, more = sl.walk(pos, walkBatch, func(h uint64, e *entry) {
		if !e.isKept() {
			return
		}
		edit, bucket := parseKept(e.key())
		detours := s.view().Detours(bucket, 0, now)
		switch i := slices.IndexFunc(detours, func(d policy.Detour) bool { return d.Edit == edit }); {
		case i < 0 && e.idle(now) > tidyInterval:
			s.deleteAndRecord(sl, h, e, s.collect, mayOmit)
		case i >= 0 && detours[i].UndoneBy != 0 && served && !sl.replica:
			undone = append(undone, detours)
		}
	})
	for _, detours := range undone {
		s.bringBack(sl, detours, now)
	}
	return next, more
}

// followUndo must precede any use of a bucket other than a decision. Its slot must be locked.
func (s *Store) followUndo(at *address, now int64) {
	s.bringBack(at.slot, s.detoursOf(at, 0, now), now)
}

// bringBack ends the undone ones among a bucket's detours, in the order of their undos. sl must be locked.
func (s *Store) bringBack(sl *slot, detours []policy.Detour, now int64) {
	if !s.hasKept(sl.number) || sl.replica {
		return
	}
	var undone []*policy.Detour
	for i := range detours {
		if detours[i].UndoneBy != 0 {
			undone = append(undone, &detours[i])
		}
	}
	slices.SortFunc(undone, func(a, b *policy.Detour) int { return cmp.Compare(a.UndoneBy, b.UndoneBy) })
	for _, d := range undone {
		if d.Moves() {
			s.moveBack(sl, d, now)
		} else {
			s.convertBack(sl, d, detours, now)
		}
	}
}

// convertBack replaces a bucket with the kept count of d, which is one of its detours.
func (s *Store) convertBack(sl *slot, d *policy.Detour, detours []policy.Detour, now int64) {
	at := s.locatePolicy(sl.number, d.From)
	closed := s.takeClosed(sl, d, now)
	kept, found := s.takeKept(s.locateKept(sl, keptUnits, d))
	if !found {
		if closed != nil { // it outlasts a reset
			s.replaceClosed(closed, &at, d, now)
		}
		return
	}
	for _, other := range detours {
		switch {
		case other.Moves() || other.Edit <= d.Edit:
		case other.Edit == d.UndoneBy: // the undo can be undone too
			s.keepUnits(sl, []policy.Detour{other}, 0, now)
		case other.Edit < d.UndoneBy: // its count began with what the mistake had left
			same := kept
			same.Bucket = withOwnLog(kept.Spec, kept.Bucket, now)
			s.put(s.locateKept(sl, keptUnits, &other), &same, now)
			s.replaceClosed(closed, s.locateKept(sl, keptUnits, &other), d, now)
		}
	}
	s.replaceClosed(closed, &at, d, now)
	if e := sl.find(&at); e != nil && s.specs.at(e.bits).Algorithm != limit.Concurrency {
		kept.Bucket.Reservations = sl.extra(e).reservations() // so that requests in flight can be settled
	}
	s.put(&at, &kept, now)
}

// moveBack takes the units that were charged during d from the bucket d.To, and adds them to d.From.
func (s *Store) moveBack(sl *slot, d *policy.Detour, now int64) {
	from, to := s.locatePolicy(sl.number, d.From), s.locatePolicy(sl.number, d.To)
	s.keepPrevious(&from, now)
	s.moveClosedBack(&from, &to, d, now)
	kept, found := s.takeKept(s.locateKept(sl, keptUnits, d))
	if _, reset := s.takeKept(s.locateKept(sl, keptReset, d)); reset {
		s.keepReset(&from, now)
		s.put(&from, &Record{Spec: d.Spec, Strict: s.view().Strict(d.From)}, now)
	}
	if !found {
		return
	}
	units := limit.Used(kept.Spec, &kept.Bucket, now)
	s.keepRefund(&to, units, now)
	if e := sl.find(&to); e != nil {
		s.count(sl, e, -units, now)
	}
	s.keepUnits(sl, s.detoursOf(&from, kept.Spec.Limit, now), units, now)
	kept.Strict = s.view().Strict(d.From)
	own := s.recordAt(&from, &kept, now)
	s.addBases(sl.gaps, &own, now)
	limit.Add(own.Spec, &own.Bucket, kept.Spec, &kept.Bucket, now, units)
	s.put(&from, &own, now)
}

// mergeKeys returns the keys under which Merge adds r. A copy from before an edit also belongs in the kept count,
// and a kept count from before an undo belongs only in its bucket. sl must not be locked.
func (s *Store) mergeKeys(sl *slot, r *Record, now int64) [][]byte {
	keys := [][]byte{r.Key}
	edit, bucket := uint64(0), r.Key
	if r.isKept() {
		edit, bucket = parseKept(r.Key)
	}
	if !r.Policy || !s.view().MayDetour(bucket, now) {
		return keys
	}
	sl.lockFor(nil)
	defer sl.mu.Unlock()
	detours := s.view().Detours(bucket, 0, now)
	s.bringBack(sl, detours, now)
	s.keepUnits(sl, detours, 0, now)
	for _, d := range detours {
		key := s.locateKept(sl, keptUnits, &d).key
		switch undone := d.UndoneBy != 0; {
		case undone && bytes.Equal(key, r.Key) && d.Moves():
			return nil // nothing tells which of its units have moved back
		case undone && bytes.Equal(key, r.Key):
			return [][]byte{bucket}
		case !undone && edit == 0 && !d.Moves() && limit.SameWindows(d.Spec, r.Spec):
			keys = append(keys, key)
		}
	}
	return keys
}
