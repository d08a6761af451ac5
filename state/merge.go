package state

import (
	"bytes"

	"github.com/rlserver/rlserver/state/account"
)

// This file passes units that were counted elsewhere to their accounts.

// Add charges the unpaid units of r to the bucket with r's key; see account.Account.Pay.
// After ErrNoRoom, nothing is charged.
func (s *Store) Add(slot uint16, r *Record, now int64) error {
	r = s.asStored(slot, r, now)
	return s.update(slot, r, now, true, func(a *loaded) {
		for _, request := range a.Pay(r.count()) {
			s.keepReceipt(new(s.locateRecord(slot, r)), request.ID, request.Value.Units)
		}
	})
}

// Merge adds what a slot with gaps lacks of r, a bucket of a copy with the given slot version. Copies may
// come in any order and any number of times: no unit is added twice. The only error is ErrNoRoom.
func (s *Store) Merge(slot uint16, version uint64, r *Record, now int64) error {
	return s.update(slot, r, now, false, func(a *loaded) {
		if a.Gaps.Latest() == 0 {
			return
		}
		switch c := r.count(); r.kind() {
		case penaltyKind:
			a.MergePenalty(c, version)
		case keptKind, keptClosedKind:
			a.MergeKept(a.KeptAt(parseKept(r.Key)), c, version)
		case keptResetKind:
			a.MergeKeptReset(a.KeptAt(parseKept(r.Key)), c, version)
		case bucketMarkKind:
			a.MergeMark(c)
		case keyMarkKind:
			if a.MergeMark(c) {
				s.repeatReset(new(s.locate(a.Own().Key)), c, now)
			}
		case flushMarkKind:
			if a.MergeFlush(c) {
				s.repeatFlush(&s.slots[slot%Slots], c, now)
			}
		default:
			a.Merge(s.withoutReceipts(slot, r, version, now), version)
		}
	})
}

// repeatReset removes the units from before a mark from the further buckets of a key, whose slot must be locked.
func (s *Store) repeatReset(key *address, mark *account.Count, now int64) {
	for _, k := range keyKinds[1:] {
		s.edit(new(key.sibling(k)), now, func(a *loaded) { a.RepeatReset(mark) })
	}
}

// repeatFlush removes the units from before a mark from all RL.ALLOW keys of a slot, which must be locked.
func (s *Store) repeatFlush(sl *slot, mark *account.Count, now int64) {
	var all []address
	for it := range sl.tree.Scan {
		if e := sl.at(it.number()); e.kind().ofKey() {
			at := s.locateEntry(sl, e)
			at.key = bytes.Clone(at.key)
			all = append(all, at)
		}
	}
	for i := range all {
		s.edit(&all[i], now, func(a *loaded) { a.RepeatReset(mark) })
	}
}

// update locks the slot, and edits the account of r. It then evicts as much as that has added beyond the memory limit.
// With inherits, a key's new bucket begins as in a decision. A returning copy has inherited its units already.
func (s *Store) update(slot uint16, r *Record, now int64, inherits bool, modify func(*loaded)) error {
	if r.mostBytes() > s.memory.ceiling.Load() {
		return ErrNoRoom
	}
	r = s.asStored(slot, r, now)
	at := s.locateRecord(slot, r)
	defer s.evictExcess(now, s.requesterOf(&at, &r.Spec))
	at.slot.lockFor(nil)
	defer at.slot.mu.Unlock()
	s.followUndo(&at, r.Spec.Limit, now)
	if inherits && at.kind.ofKey() {
		s.choose(&change{address: at, spec: r.Spec, now: now}, at.siblings(nil), true)
	}
	if !r.Gone { // it has no spec
		s.edit(new(s.locateLimit(&at, &r.Spec, now)), now, modify)
	}
	return nil
}
