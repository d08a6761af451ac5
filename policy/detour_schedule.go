package policy

import (
	"slices"

	"github.com/rlserver/rlserver/limit"
)

// ScheduleSince is like Schedule, but since also knows the changes of policies that the bucket's detours have, and
// ignores the edits that were undone. It is 0 if the time is not known.
func (v *View) ScheduleSince(bucket []byte, now int64) (spec limit.Spec, since int64) {
	spec, since, _ = v.Schedule(bucket)
	detours := v.Detours(bucket, 0, now)
	for _, d := range detours {
		isUndo := slices.ContainsFunc(detours, func(undone Detour) bool { return undone.UndoneBy == d.Edit })
		switch same := d.Spec.Calendar == spec.Calendar; {
		case d.Moves():
		case d.UndoneBy != 0 && same:
			since = d.Since
		case d.UndoneBy == 0 && !same && !isUndo:
			return spec, max(since, d.At)
		}
	}
	return spec, since
}

// Undid reports whether a copy of a bucket has windows that an edit had given it, and that edit was undone after
// the time copied. follows reports whether the copy has the windows of a spec, and isQuota whether those are a quota's.
func (v *View) Undid(bucket []byte, isQuota bool, follows func(limit.Spec) bool, copied, now int64) bool {
	detours := v.Detours(bucket, 0, now)
	if current, _, _ := v.Schedule(bucket); follows(current) {
		return false
	}
	return slices.ContainsFunc(detours, func(d Detour) bool {
		// An undo has a detour of its own only if it has left the windows of a quota.
		leftByUndo := func(undo Detour) bool {
			return undo.Edit == d.UndoneBy && !undo.Moves() && undo.At > copied && follows(undo.Spec)
		}
		return d.UndoneBy != 0 && !d.Moves() && (!isQuota || slices.ContainsFunc(detours, leftByUndo))
	})
}
