package state

import (
	"bytes"
	"cmp"

	"github.com/rlserver/rlserver/limit"
)

// RestoreOptions says how Restore treats a bucket of a backup.
type RestoreOptions struct {
	Force  bool // the backup's copy also replaces a bucket that has less left
	DryRun bool // only report the outcome
}

// RestoreOutcome is what Restore did with a bucket.
type RestoreOutcome uint8

// The outcomes of Restore.
const (
	RestoreAdded    RestoreOutcome = iota // the store had no used bucket with the key
	RestoreReplaced                       // the backup's copy replaced the stored one
	RestoreSame                           // both copies have the same left
	RestoreKept                           // the stored copy has less left, and stays
	RestoreRefilled                       // the backup's copy is full by now, and is ignored
)

// Restore merges a bucket of a backup into a slot that is in use: of two copies, the one with less left
// stays. A strict bucket is emptied first, because it may have been charged since the backup. Restore
// deletes and evicts nothing, and returns ErrNoRoom instead. It takes ownership of r's log.
//
// The bucket's kept counts are restored in the same way, so an undo keeps the restore.
func (s *Store) Restore(slot uint16, r Record, now int64, o RestoreOptions) (outcome RestoreOutcome, err error) {
	at := s.locateRecord(slot, &r)
	if kinds[at.kind].backup == ignored {
		return RestoreRefilled, nil
	}
	if r.Strict && r.closed(now) == nil {
		r = *r.clone(now)
		limit.Exhaust(r.Spec, &r.Bucket, now)
	}
	at.slot.lockFor(nil)
	defer at.slot.mu.Unlock()
	detours := s.followUndo(&at, 0, now)
	count := s.countOf(&at)
	if s.isMistaken(&r, now) && !o.Force && at.slot.find(count) != nil {
		return RestoreKept, nil
	}
	if o.DryRun || at.kind == penaltyKind {
		detours = nil
	}
	restore := func(count *address, r *Record) (outcome RestoreOutcome) {
		outcome = RestoreRefilled
		s.combine(count, r, now, func(own, other *Record) bool {
			outcome = other.restoreOver(own, o.Force, now)
			if o.DryRun || outcome > RestoreReplaced {
				return false
			}
			if s.memory.excess()+other.mostBytes() > 0 && !count.kind.isKept() {
				err = ErrNoRoom
				return false
			}
			s.addBases(at.slot.gaps, own, now)
			own.restoreFrom(other, now)
			return true
		})
		return outcome
	}
	for _, d := range detours {
		if d.Moves() && !bytes.Equal(d.From, count.key) {
			break // the quota has come back to this bucket since the earlier detours
		}
		s.followReset(at.slot, &d, now) // or else the undo would erase what is restored now
	}
	s.countInKept(at.slot, detours, 0, now)
	outcome = restore(count, &r)
	for _, d := range detours {
		before := s.asBefore(&r, &d, now)
		// Later windows may have units from before a boundary of the kept count, so they only follow their bucket.
		if before == nil && at.kind == bucketKind && outcome <= RestoreReplaced {
			before = r.withUnits(d.Spec, limit.Used(r.Spec, &r.Bucket, now), now)
		}
		if kept := s.keptCount(at.slot, &d, now); kept != nil && before != nil && !d.Moves() && err == nil {
			restore(kept, before)
		}
	}
	return outcome, err
}

// restoreOver returns what a restore of r does with own, the store's copy.
func (r *Record) restoreOver(own *Record, force bool, now int64) RestoreOutcome {
	if r.isIdle(now) {
		return RestoreRefilled
	}
	if own.isIdle(now) {
		return RestoreAdded
	}
	switch order := r.compareLeft(own, now); {
	case order == 0:
		return RestoreSame
	case order > 0 && !force:
		return RestoreKept
	}
	return RestoreReplaced
}

// restoreFrom gives r the bucket of a backup. What that has beyond all stages of r counts as from before every gap,
// so a returning copy does not add it again. Bases in other windows say nothing about its units.
func (r *Record) restoreFrom(backup *Record, now int64) {
	bases, sameWindows := frozen(r.Bases, now), r.follows(backup.Spec)
	restored, had := limit.Used(backup.Spec, &backup.Bucket, now), limit.Used(r.Spec, &r.Bucket, now)
	if had > restored { // the restore is forced, so only the bases count
		had = 0
	}
	for i := range bases {
		had = max(had, stages(bases).used(i, now))
	}
	for i := range bases {
		limit.Count(bases[i].Spec, &bases[i].Bucket, now, max(restored-had, 0))
	}
	if *r = *backup.clone(now); sameWindows {
		r.Bases = bases
	}
}

// compareLeft returns a negative number if r has less left than own, and a positive one if it has more. With
// as many whole units, the bucket that takes longer to fill has less left.
func (r *Record) compareLeft(own *Record, now int64) int {
	if r.kind().isClosed() {
		return own.window().compare(r.window())
	}
	if kinds[r.kind()].backup == longerPenalty {
		return cmp.Compare(penaltyLeft(own.Spec, &own.Bucket, limit.MaxWindow, now), penaltyLeft(r.Spec, &r.Bucket, limit.MaxWindow, now))
	}
	// The limit may have changed since the backup, so r is read as the next request would read it.
	backup, _ := limit.DecideSince(r.Spec, own.Spec, &r.Bucket, now, now, limit.Request{})
	stored, _ := limit.Decide(own.Spec, own.Spec, &own.Bucket, now, limit.Request{})
	order := cmp.Compare(backup.Remaining, stored.Remaining)
	if order == 0 && stored.Remaining == 0 { // Remaining hides a debt, and the units of a grant
		order = cmp.Compare(limit.Used(own.Spec, &own.Bucket, now), limit.Used(r.Spec, &r.Bucket, now))
	}
	return cmp.Or(order, cmp.Compare(stored.ResetMS, backup.ResetMS))
}
