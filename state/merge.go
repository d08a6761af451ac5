package state

import (
	"bytes"

	"github.com/rlserver/rlserver/internal/account"
)

// This file passes units that were counted elsewhere to their accounts.

// Add charges the units that r uses to the bucket with r's key. Only a fixed window is charged beyond its limit.
// The units of a quota's ended window go to its previous window. After ErrNoRoom, nothing is charged.
func (s *Store) Add(slot uint16, r *Record, now int64) error {
	return s.update(slot, r, now, func(a *loaded) { a.Add(r.count()) })
}

// Merge adds what a slot with gaps lacks of r, a bucket of a copy with the given slot version. Copies may
// come in any order and any number of times: no unit is added twice. The only error is ErrNoRoom.
func (s *Store) Merge(slot uint16, version uint64, r *Record, now int64) error {
	return s.update(slot, r, now, func(a *loaded) {
		if r.Gone || a.Gaps.Latest() == 0 {
			return
		}
		switch c := r.count(); r.kind() {
		case penaltyKind:
			a.MergePenalty(c, version)
		case keptKind, keptClosedKind:
			a.MergeKept(a.KeptAt(parseKept(r.Key)), c, version)
		case keptResetKind:
			a.MergeKeptReset(a.KeptAt(parseKept(r.Key)), c, version)
		case bucketMarkKind, keyMarkKind:
			a.MergeMark(c)
		case flushMarkKind:
			if a.MergeFlush(c) {
				s.repeatFlush(&s.slots[slot%Slots], c, now)
			}
		default:
			a.Merge(c, version)
		}
	})
}

// repeatFlush removes the units from before a mark from all RL.ALLOW keys of a slot, which must be locked.
func (s *Store) repeatFlush(sl *slot, mark *account.Count, now int64) {
	var all []address
	for it := range sl.tree.Scan {
		if e := sl.at(it.number()); !e.policy() {
			all = append(all, s.locate(bytes.Clone(e.key())))
		}
	}
	for i := range all {
		s.edit(&all[i], now, func(a *loaded) { a.RepeatReset(mark) })
	}
}

// update locks the slot, and edits the account of r. It then evicts as much as that has added beyond the memory limit.
func (s *Store) update(slot uint16, r *Record, now int64, change func(*loaded)) error {
	if r.mostBytes() > s.memory.ceiling.Load() {
		return ErrNoRoom
	}
	at := s.locateRecord(slot, r)
	defer s.evictExcess(now, s.requesterOf(&at, &r.Spec))
	at.slot.lockFor(nil)
	defer at.slot.mu.Unlock()
	s.followUndo(&at, r.Spec.Limit, now)
	s.edit(&at, now, change)
	return nil
}
