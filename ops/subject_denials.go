package ops

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy/envoyconfig"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/denylog"
	"github.com/rlserver/rlserver/report/display"
)

// findDenials fills q.denials, after find. It does not wait again for the nodes that report lacks.
func (q *inquiry) findDenials(report *activity.Report) {
	ids := q.deniedAs()
	if len(ids) == 0 {
		return
	}
	runs, missing := q.core.Denials(ids, report.Missing)
	for _, r := range denylog.Merge(runs) {
		ofDomain := strings.HasPrefix(r.Policy, envoyconfig.NamePrefix)
		if ofDomain && !q.caller.Sees("") || q.kind == kindKey && r.Policy != "" {
			continue
		}
		q.denials = append(q.denials, adminapi.Denials{
			Policy: display.Readable(cmp.Or(r.Policy, keyPolicy)), Fallback: r.Fallback,
			FirstMS: r.First / 1e6, LastMS: r.Last / 1e6, Count: r.Count,
		})
	}
	if missing = append(missing, report.Missing...); len(missing) > 0 {
		slices.Sort(missing)
		q.notes = append(q.notes, "Recent denials are missing from "+display.Readable(display.List(missing, topShown))+
			": no answer.")
	}
	q.noteLatestStart(report.Health)
}

// noteLatestStart says since when the denials are complete. A gateway has passed its own on to a member.
func (q *inquiry) noteLatestStart(nodes []activity.Health) {
	since, node := q.now-denylog.KeptFor, ""
	for i := range nodes {
		if h := &nodes[i]; !h.Gateway && h.StartedAt > since {
			since, node = h.StartedAt, h.Node
		}
	}
	if node != "" {
		q.notes = append(q.notes, "Denials before "+display.Time(since)+" may be missing, because "+
			display.Readable(node)+" started then.")
	}
}

// deniedAs returns the IDs of the names under which the subject's denials may be logged, if the caller sees them.
func (q *inquiry) deniedAs() (ids []denylog.ID) {
	if q.kind != kindClient && q.kind != kindAddress && q.kind != kindKey {
		return nil
	}
	for _, name := range append([]string{q.name, q.client(), shownSecret(q.name)}, q.aliases...) {
		if name != "" && q.caller.Sees(name) {
			ids = append(ids, denylog.IDOf([]byte(name)))
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
