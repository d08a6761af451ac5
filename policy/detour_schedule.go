package policy

import (
	"slices"

	"github.com/rlserver/rlserver/limit"
)

// ScheduleSince is like Schedule, but since also knows the changes of policies that the bucket's detours have, and
// ignores the changes that were undone. It is 0 if the time is not known. A bucket that no policy charges any more goes on
// in the windows that it had before, as long as that change can be undone.
func (v *View) ScheduleSince(bucket []byte, now int64) (spec limit.Spec, since int64) {
	spec, since, charged := v.Schedule(bucket)
	detours := v.Detours(bucket, 0, now)
	if i := slices.IndexFunc(detours, func(d Detour) bool { return !d.Moves() && d.UndoneBy == 0 }); !charged && i >= 0 {
		return detours[i].Spec, v.SinceBefore(&detours[i], now)
	}
	return spec, sinceBy(detours, spec, since)
}

// SinceBefore is the time that ScheduleSince would have returned for d.From just before the change of d.
func (v *View) SinceBefore(d *Detour, now int64) int64 {
	earlier := slices.DeleteFunc(v.Detours(d.From, 0, now), func(other Detour) bool { return other.Edit >= d.Edit })
	return sinceBy(earlier, d.Spec, d.Since)
}

// sinceBy corrects since, the time of the anchor in spec, by the detours that came before spec.
func sinceBy(detours []Detour, spec limit.Spec, since int64) int64 {
	for _, d := range detours {
		isUndo := slices.ContainsFunc(detours, func(undone Detour) bool { return undone.UndoneBy == d.Edit })
		switch same := d.Spec.Calendar == spec.Calendar; {
		case d.Moves():
		case d.UndoneBy != 0 && same:
			since = d.Since
		case d.UndoneBy == 0 && !same && !isUndo:
			return max(since, d.At)
		}
	}
	return since
}

// Undid reports whether a copy of a bucket has windows that the bucket has last left by an undo. follows reports
// whether the copy has the windows of a spec, and isQuota whether those are a quota's.
func (v *View) Undid(bucket []byte, isQuota bool, follows func(limit.Spec) bool, now int64) bool {
	if current, _, _ := v.Schedule(bucket); follows(current) {
		return false
	}
	detours := slices.DeleteFunc(v.Detours(bucket, 0, now), func(d Detour) bool { return d.Moves() })
	// An undo has a detour of its own only if it has left the windows of a quota.
	left := slices.IndexFunc(detours, func(d Detour) bool { return follows(d.Spec) })
	return slices.ContainsFunc(detours, func(d Detour) bool {
		return d.UndoneBy != 0 && (!isQuota || left >= 0 && detours[left].Edit == d.UndoneBy)
	})
}
