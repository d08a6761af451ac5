package admin

import (
	"cmp"
	"encoding/json"
	"iter"
	"net/http"
	"slices"

	"github.com/rlserver/rlserver/internal/activity"
	"github.com/rlserver/rlserver/internal/adminapi"
	"github.com/rlserver/rlserver/internal/display"
	"github.com/rlserver/rlserver/policy"
)

// The values of the parameter by of /v1/top.
const (
	byDenied = "denied"
	byAsked  = "asked"
)

const maxTopRows = 1000

func (s *Server) getTop(w http.ResponseWriter, r *http.Request) error {
	query, policies := r.URL.Query(), s.policyView()
	by, name := cmp.Or(query.Get("by"), byDenied), query.Get("policy")
	names := inquiry{server: s, view: policies}
	count, err := countParameter(r, topShown, maxTopRows)
	switch {
	case err != nil:
		return err
	case by != byDenied && by != byAsked:
		return problemf(http.StatusBadRequest, "by must be denied or asked, got %q", by)
	case name != "" && policies.Get(name) == nil && names.domain(name) == nil:
		return problemf(http.StatusNotFound, "there is no policy or domain %q; name a policy, or envoy:DOMAIN", name)
	}
	report := s.cfg.Activity.Gather(r.Context(), name)
	if name != "" {
		report.DeniedKeys, report.AskedKeys = nil, nil
	}
	top := adminapi.Top{Rows: []adminapi.TopRow{}, Missing: []string{}}
	for _, node := range report.Missing {
		top.Missing = append(top.Missing, display.Readable(node))
	}
	for row := range topRows(&report, by, policies, visitorOf(r)) {
		if top.Rows = append(top.Rows, row); int64(len(top.Rows)) == count {
			break
		}
	}
	text, _ := json.Marshal(top) // strings and integers cannot fail
	writeJSON(w, http.StatusOK, text)
	return nil
}

// policyView returns the policies, of which there are none without Config.Policies.
func (s *Server) policyView() *policy.View {
	if s.cfg.Policies == nil {
		return &policy.View{}
	}
	return s.cfg.Policies.View()
}

// topRows iterates over the buckets and keys that the visitor may see, the highest count first. A bucket
// without a client is visible only to users whose key patterns match every key.
func topRows(report *activity.Report, by string, policies *policy.View, visitor Visitor) iter.Seq[adminapi.TopRow] {
	tops := slices.Concat(report.MostDenied, report.DeniedKeys)
	if by == byAsked {
		tops = slices.Concat(report.MostAsked, report.AskedKeys)
	}
	slices.SortStableFunc(tops, func(a, b activity.Top) int { return cmp.Compare(b.Count, a.Count) })
	return func(yield func(adminapi.TopRow) bool) {
		for _, top := range tops {
			key, rule := top.Client, policies.Get(top.Policy)
			if top.Policy == "" {
				key = top.Bucket
			}
			if !visitor.sees(key) {
				continue
			}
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
