package admin

import (
	"cmp"
	"iter"
	"net/http"
	"slices"

	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// The values of the parameter by of /v1/top.
const (
	byDenied = "denied"
	byAsked  = "asked"
)

const maxTopRows = 1000

func (s *Server) getTop(w http.ResponseWriter, r *http.Request) error {
	count, err := countParameter(r, topShown, maxTopRows)
	if err != nil {
		return err
	}
	by := cmp.Or(r.URL.Query().Get("by"), byDenied)
	if by != byDenied && by != byAsked {
		return problemf(http.StatusBadRequest, "by must be denied or asked, got %q", by)
	}
	q := ops.TopQuery{Policy: r.URL.Query().Get("policy"), Asked: by == byAsked, Keys: true}
	ranked, err := ops.Wait(r.Context(), func(done func(ops.Ranking, error)) { s.ops.Top(s.caller(r), q, done) })
	if ops.KindOf(err) == ops.NotFound {
		return problemf(http.StatusNotFound, "there is no policy or domain %q; name a policy, or envoy:DOMAIN", q.Policy)
	}
	rows := describeTops(ranked.Rows[:min(len(ranked.Rows), int(count))], s.ops.View())
	top := adminapi.Top{Rows: notNull(slices.Collect(rows)), Missing: []string{}}
	for _, node := range ranked.Missing {
		top.Missing = append(top.Missing, display.Readable(node))
	}
	return respond(w, top, err)
}

// topRows iterates over the buckets and keys that the caller sees, the highest count first.
func topRows(report *activity.Report, by string, policies *policy.View, caller ops.Caller) iter.Seq[adminapi.TopRow] {
	return describeTops(ops.TopQuery{Asked: by == byAsked, Keys: true}.Rank(caller, report), policies)
}

func describeTops(tops []activity.Top, policies *policy.View) iter.Seq[adminapi.TopRow] {
	return func(yield func(adminapi.TopRow) bool) {
		for _, top := range tops {
			rule := policies.Get(top.Policy)
			if !yield(adminapi.TopRow{
				Name: display.Readable(top.Bucket), Policy: display.Readable(top.Policy), Count: top.Count,
				Shadow: top.Shadow || rule != nil && rule.Mode == policy.Shadow,
				Query:  topSubject(top).Query().Encode(),
			}) {
				return
			}
		}
	}
}
