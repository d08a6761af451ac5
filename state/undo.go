package state

import (
	"slices"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state/account"
)

// After an undo, a kept count returns to its bucket before the bucket's next use, or when TidyKept finds it.

// tidyInterval is the nanoseconds between two searches for kept counts whose detours have ended. A kept count
// also stays that long after its arrival, because a replica may get it before it knows the detour.
const tidyInterval = 600 * 1_000_000_000

// TidyKept brings back the counts after a user's undo, and deletes the kept counts that no undo can reach. It
// does nothing unless there was an undo or ten minutes have passed. serves reports whether the node decides for
// a slot, which is then complete. Calls must not run concurrently.
func (s *Store) TidyKept(now int64, serves func(slot uint16) bool) {
	lastUndo := s.view().LastUndo()
	if lastUndo == s.tidiedUndo && now-s.tidiedAt < tidyInterval {
		return
	}
	s.tidiedAt, s.tidiedUndo = now, lastUndo
	var slice yield.Slice
	for slot := range uint16(Slots) {
		if s.hasKept(slot) {
			s.tidySlot(&s.slots[slot], now, serves(slot), &slice)
		}
	}
}

// listedSlot returns a slot that the node serves, for a listing from position pos. Before the first step, it brings
// back what has been undone. The slot must not be locked.
func (s *Store) listedSlot(slot uint16, pos uint64, now int64) *slot {
	sl := &s.slots[slot%Slots]
	if pos == 0 && s.hasKept(sl.number) && s.view().LastUndo() != 0 {
		s.tidySlot(sl, now, true, nil)
	}
	return sl
}

func (s *Store) tidySlot(sl *slot, now int64, served bool, slice *yield.Slice) {
	var undone []address
	sl.walkAll(slice.Check, func(h uint64, e *entry) {
		if !e.kind().isKept() {
			return
		}
		id := parseKept(e.key())
		detours := s.view().Detours(id.To, 0, now)
		switch i := slices.IndexFunc(detours, func(d policy.Detour) bool { return d.Edit == id.Edit }); {
		case i < 0 && e.idle(now) > tidyInterval:
			s.deleteAndRecord(sl, h, e, s.collect, mayOmit)
		case i >= 0 && detours[i].UndoneBy != 0 && served:
			undone = append(undone, s.locatePolicy(sl.number, detours[i].To))
		}
	})
	for i := range undone {
		sl.mu.Lock()
		s.followUndo(&undone[i], 0, now)
		sl.mu.Unlock()
		slice.Check()
	}
}

// followUndo must precede any use of an entry other than a decision. Its slot must be locked.
func (s *Store) followUndo(at *address, chargedLimit, now int64) {
	s.bringBack(at, s.detoursOf(at, chargedLimit, now), now)
}

// bringBack calls Account.Undo if an undone one among the detours of an entry may have left anything. The slot must be locked.
func (s *Store) bringBack(at *address, detours []policy.Detour, now int64) {
	awaitsUndo := func(d policy.Detour) bool {
		isStored := func(k kind) bool { return at.slot.find(new(s.locateKept(at.slot, k, account.KeptIDOf(&d)))) != nil }
		return d.UndoneBy != 0 && (d.Moves() || isStored(keptKind) || isStored(keptClosedKind))
	}
	if s.hasKept(at.slot.number) && slices.ContainsFunc(detours, awaitsUndo) {
		s.edit(at, now, func(a *loaded) { a.Undo(detours) })
	}
}
