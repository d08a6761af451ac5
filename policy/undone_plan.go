package policy

// A limit that was raised by mistake must not forgive a window's overage. So a view remembers its recent undos.

// UndoCorrectsFor is how long after a change its undo also corrects the bill: 24 hours, in nanoseconds.
const UndoCorrectsFor int64 = 24 * 3600 * 1_000_000_000

// undosKeptFor is the nanoseconds after which the owners of buckets have long followed an undo.
const undosKeptFor = 600 * 1_000_000_000

// Edit describes a change of policies or records. Its times are Unix nanoseconds.
type Edit struct {
	At       int64
	UndoesAt int64 // the time of the change that it reverses, or 0

	Policies, Clients []string // the names of the policies and the records that an undo sets or deletes
}

// undoList has recent undos, newest first, with sorted names. It is immutable, and is not saved.
type undoList struct {
	Edit
	earlier *undoList
}

// Edited returns v, which e has made of before, with what ChangedPlansBefore and UndonePlan need to know of e.
func (v *View) Edited(before *View, e Edit) *View {
	undos := v.undos
	if undos != nil && e.At-undos.At > undosKeptFor {
		undos = nil
	}
	if e.UndoesAt != 0 && e.At-e.UndoesAt <= UndoCorrectsFor {
		e.Policies, e.Clients = sorted(e.Policies), sorted(e.Clients)
		undos = &undoList{Edit: e, earlier: undos}
	}
	if undos == v.undos && v.billed == before.billed {
		return v
	}
	next := v.copy()
	next.undos, next.billed.editedAt = undos, e.At
	return next
}

// LastUndo returns the time of the last undo that v remembers, or 0.
func (v *View) LastUndo() int64 {
	if v.undos == nil {
		return 0
	}
	return v.undos.At
}

// UndonePlan reports whether an undo since the view before has taken the plan last from a bucket, in favor of next.
// The undone change must be from before the time end.
func (v *View) UndonePlan(before *View, bucket []byte, last, next Plan, end int64) bool {
	for u := v.undos; u != nil && u != before.undos; u = u.earlier {
		if u.UndoesAt >= end {
			continue
		}
		// If both policies exist before and after the undo, the client has changed its plan by other means.
		changed := inSorted(u.Policies, last.Name) && (last.Name == next.Name || v.Get(last.Name) == nil)
		returned := inSorted(u.Policies, next.Name) && before.Get(next.Name) == nil
		if changed || returned || inSorted(u.Clients, string(v.records.clientOf(bucket))) {
			return true
		}
	}
	return false
}
