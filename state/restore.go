package state

import (
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state/account"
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
	r = *s.asStored(slot, &r, now)
	defer s.labels.unchecked.add(slot) // its client may be the API key of a record
	at := s.locateRecord(slot, &r)
	if !kinds[at.kind].backup {
		return RestoreRefilled, nil
	}
	at.slot.lockFor(nil)
	defer at.slot.mu.Unlock()
	s.followUndo(&at, 0, now)
	at = s.locateLimit(&at, &r.Spec, now)
	if s.isPlainAndNew(&at, &r, now) && !o.DryRun && s.memory.excess()+r.mostBytes() <= 0 {
		s.write(&at, &account.Count{Spec: r.Spec, Bucket: r.Bucket, Written: now, Arrived: true})
		return RestoreAdded, nil
	}
	return s.restoreAccount(&at, &r, now, o)
}

// isPlainAndNew reports whether r is a used token bucket of which the store knows nothing. Its account would only
// store it, at twice the cost.
func (s *Store) isPlainAndNew(at *address, r *Record, now int64) bool {
	isPlain := r.Spec.Algorithm == limit.TokenBucket && !r.Strict && r.Bases == nil && !needsRare(&r.Bucket)
	if !isPlain || at.slot.gaps != nil || limit.FullIn(r.Spec, &r.Bucket, now) == 0 || at.slot.find(at) != nil {
		return false
	}
	if at.kind.ofKey() {
		return true
	}
	return at.kind == bucketKind && s.view().Detours(at.key, 0, now) == nil
}

func (s *Store) restoreAccount(at *address, r *Record, now int64, o RestoreOptions) (_ RestoreOutcome, err error) {
	a := s.load(at, now)
	result := a.Restore(r.count(), o.Force)
	switch {
	case o.DryRun:
	case result.Taken() && s.memory.excess()+r.mostBytes() > 0:
		err = ErrNoRoom
	default:
		s.save(a)
	}
	return RestoreOutcome(result), err
}
