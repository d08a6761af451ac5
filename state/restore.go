package state

import (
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
func (s *Store) Restore(slot uint16, r Record, now int64, o RestoreOptions) (RestoreOutcome, error) {
	if closed := r.closed(now); closed != nil {
		r = *closed
	}
	if r.unused(now) || r.isKept() {
		return RestoreRefilled, nil
	}
	r = r.withOwnIDs(now)
	if r.Strict {
		limit.Exhaust(r.Spec, &r.Bucket, now)
	}
	at := s.locateRecord(slot, &r)
	at.slot.lockFor(nil)
	defer at.slot.mu.Unlock()
	bucket := at
	if r.isClosed() {
		bucket.key = withoutClosed(r.Key)
	}
	s.followUndo(&bucket, now)
	outcome := RestoreAdded
	if order, found := s.compareStored(&r, &bucket, now); found {
		switch {
		case order == 0:
			return RestoreSame, nil
		case order > 0 && !o.Force:
			return RestoreKept, nil
		}
		outcome = RestoreReplaced
	}
	if o.DryRun {
		return outcome, nil
	}
	if !s.memory.reserve(r.mostBytes()) {
		return outcome, ErrNoRoom
	}
	s.retire(&bucket, now)
	if _, ok := s.installLocked(at, &r, now, s.collect); !ok {
		return outcome, ErrNoRoom
	}
	return outcome, nil
}

// compareStored is compareLeft for what the store has in r's place. Of two previous windows, the later or else
// the higher counts as having less left.
func (s *Store) compareStored(r *Record, bucket *address, now int64) (order int, found bool) {
	if r.isClosed() {
		stored := s.previous(bucket, s.scheduleOf(bucket.key), now)
		return stored.window().compare(r.window()), stored != nil
	}
	sl := bucket.slot
	e := sl.find(bucket)
	if e == nil || s.fullIn(sl, e, now) == 0 && !s.hasIDs(sl, e, now) {
		return 0, false
	}
	return r.compareLeft(*s.specs.at(e.bits), new(sl.bucket(e)), now), true
}

// compareLeft returns a negative number if r has less left than the bucket b of spec, and a positive one
// if it has more. With as many whole units, the bucket that takes longer to fill has less left.
func (r *Record) compareLeft(spec limit.Spec, b *limit.Bucket, now int64) int {
	// The limit may have changed since the backup, so r is read as the next request would read it. The spec
	// of a penalty only encodes its length.
	common := spec
	penalty := r.isPenalty()
	if penalty {
		common = r.Spec
	}
	backup, _ := limit.DecideSince(r.Spec, common, &r.Bucket, now, now, limit.Request{})
	stored, _ := limit.Decide(spec, spec, b, now, limit.Request{})
	order := cmp.Compare(backup.Remaining, stored.Remaining)
	if order == 0 && stored.Remaining == 0 && !penalty { // Remaining hides a debt, and the units of a grant
		order = cmp.Compare(limit.Used(spec, b, now), limit.Used(r.Spec, &r.Bucket, now))
	}
	return cmp.Or(order, cmp.Compare(stored.ResetMS, backup.ResetMS))
}
