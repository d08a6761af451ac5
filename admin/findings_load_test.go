package admin

import (
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
)

func TestUnevenLoadSuggestsPrefetch(t *testing.T) {
	type scene struct {
		policy.Policy

		report activity.Report
		status adminapi.Status
		sharer bool
	}
	perTenant := func(requests int64) func(*scene) {
		return func(s *scene) {
			s.Per = []string{"tenant"}
			s.report.MostAsked = []activity.Top{{Policy: "other", Count: 1e9}, {Policy: "all", Count: requests}}
		}
	}
	const uneven = "server: The load is uneven: one bucket of policy all sends "
	for name, test := range map[string]struct {
		change func(*scene)
		want   []string
	}{
		"one bucket for all":    {func(*scene) {}, []string{uneven + "3,000 requests"}},
		"one large tenant":      {perTenant(240_000), []string{uneven + "2,000 requests"}},
		"many small tenants":    {perTenant(6000), nil},
		"it has the word":       {func(s *scene) { s.Prefetch = true }, nil},
		"a long window":         {func(s *scene) { s.Window = 3600e9 }, nil},
		"another algorithm":     {func(s *scene) { s.Algorithm = limit.FixedWindow }, nil},
		"a shared bucket":       {func(s *scene) { s.sharer = true }, nil},
		"a deleted policy":      {func(s *scene) { s.Name = "renamed" }, nil},
		"a small part of all":   {func(s *scene) { s.report.Allowed = 10_000 }, nil},
		"most requests denied":  {func(s *scene) { s.report.Allowed, s.report.Policies[0].Denied = 100, 2900 }, nil},
		"only one node has any": {func(s *scene) { s.status.Nodes = []adminapi.Node{{Slots: 16384}, {}} }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := scene{
				Policy: policy.Policy{Name: "all", Limit: 5000, Window: 1e9, Per: []string{}},
				report: activity.Report{Allowed: 3000, Policies: []activity.PolicyRate{{Name: "all", Asked: 3000}}},
				status: adminapi.Status{Nodes: []adminapi.Node{{Slots: 8192}, {Slots: 4096}, {Slots: 4096}}},
			}
			test.change(&s)
			all, view := []policy.Policy{s.Policy}, &policy.View{}
			if s.sharer {
				all = append(all, policy.Policy{Name: "gold", Tier: "gold", Bucket: "all", Limit: 9000, Window: 1e9, Per: []string{}})
			}
			for _, p := range all {
				rule, err := policy.Compile(p, limit.DefaultBounds())
				if err != nil {
					t.Fatal(err)
				}
				view = view.Set(rule)
			}
			var f findings
			f.judgeLoad(&s.status, &s.report, view)
			expectFindings(t, adminapi.Status{Findings: f}, false, test.want...)
		})
	}
}
