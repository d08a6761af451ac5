package raftfsm

import (
	"iter"
	"reflect"
)

// ChangedSlots yields, in ascending order, the slots whose Slot, Gaps or owner's epoch differ between
// the two views. It may yield others too. If before is nil, it yields all slots.
func (v *View) ChangedSlots(before *View) iter.Seq[uint16] {
	changed := func(uint16) bool { return true }
	if before != nil {
		changed = v.changedSince(before)
	}
	return func(yield func(uint16) bool) {
		for slot := range uint16(Slots) {
			if changed(slot) && !yield(slot) {
				return
			}
		}
	}
}

func (v *View) changedSince(before *View) func(slot uint16) bool {
	newEpoch := make([]bool, len(v.slots.nodes)+1) // by node number
	for i, id := range v.slots.nodes {
		newEpoch[i+1] = v.members[id].Epoch != before.members[id].Epoch
	}
	sharedGaps := reflect.ValueOf(v.gaps.bySlot).UnsafePointer() == reflect.ValueOf(before.gaps.bySlot).UnsafePointer()
	return func(slot uint16) bool {
		if newEpoch[v.slots.owners[slot]] || v.Slot(slot) != before.Slot(slot) {
			return true
		}
		return !sharedGaps && !v.Gaps(slot).sameList(before.Gaps(slot))
	}
}

// sameList reports whether both values have the same list in memory. They are equal then, because Gaps is immutable.
func (g Gaps) sameList(other Gaps) bool {
	return len(g.list) == len(other.list) && (len(g.list) == 0 || &g.list[0] == &other.list[0])
}
