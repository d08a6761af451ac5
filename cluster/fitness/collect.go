package fitness

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/report/activity"
)

// Collect returns the verdicts of all nodes, with each ailment once. Where nodes see a late member differently, the
// verdict that explains most wins, and names all that wait for the member.
func Collect(all []activity.Health) (verdicts []activity.Verdict) {
	for i := range all {
		for _, v := range all[i].Verdicts {
			at := slices.IndexFunc(verdicts, func(known activity.Verdict) bool { return sameAilment(&known, &v) })
			if at < 0 {
				verdicts = append(verdicts, v)
				continue
			}
			known := &verdicts[at]
			waiting := slices.Concat(known.Waiting, v.Waiting)
			if lateRank(v.Cause) > lateRank(known.Cause) {
				*known = v
			}
			if len(known.Waiting) > 0 {
				slices.Sort(waiting)
				known.Waiting = slices.Compact(waiting)
			}
		}
	}
	slices.SortStableFunc(verdicts, func(a, b activity.Verdict) int {
		return cmp.Compare(min(lateRank(a.Cause), 1), min(lateRank(b.Cause), 1)) // lateness may follow from the rest
	})
	return verdicts
}

// WhyUnfit returns why the members cannot count on the one with this name while another one restarts, or "". The text
// continues a sentence that begins with the name. A member with a slow disk or a slightly wrong clock still does its part.
func WhyUnfit(all []activity.Health, name string) (why string) {
	for i := range all {
		h := &all[i]
		for _, v := range h.Verdicts {
			onlyClock := v.Cause == activity.DateDiffers && v.Do == 0
			harmless := onlyClock || v.Cause == activity.SlowDisk || v.Cause == activity.LateRequests
			if v.Node == name && !harmless && !h.Gateway {
				return v.Describe() + ". " + strings.TrimSuffix(v.Advice, ".")
			}
		}
		if h.Node == name && h.NotReady != "" && !h.Gateway {
			why = "is not ready: " + h.NotReady
		}
	}
	return why
}

// lateRank orders the causes for which a member answers late by how much they explain. It is 0 for other causes.
func lateRank(cause activity.Cause) int {
	order := []activity.Cause{activity.LateRequests, activity.BadLink, activity.SlowNode, activity.Drained, activity.ClosedPort}
	return slices.Index(order, cause) + 1
}

func sameAilment(a, b *activity.Verdict) bool {
	if a.Cause == activity.DisputedState { // all members report the same dispute
		return b.Cause == a.Cause
	}
	bothLate := lateRank(a.Cause) > 0 && lateRank(b.Cause) > 0
	sameKind := a.Cause == b.Cause || bothLate
	return a.Node == b.Node && sameKind
}
