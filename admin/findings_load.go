package admin

import (
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

const (
	// busyRate is the allowed requests per second from which one bucket is worth a note.
	busyRate = 500
	// topSeconds is the longest time that a count of activity.Top covers.
	topSeconds = 120
)

// judgeLoad suggests PREFETCH for each policy with a bucket that alone gets more than an owner's even part of all
// requests. Denied requests do not count, because PREFETCH does nothing for them.
func (f *findings) judgeLoad(status *adminapi.Status, report *activity.Report, view *policy.View) {
	owners := 0
	for _, n := range status.Nodes {
		if n.Slots > 0 {
			owners++
		}
	}
	if owners < 2 {
		return
	}
	for _, p := range report.Policies {
		rule := view.Get(p.Name)
		if rule == nil || rule.Prefetch {
			continue
		}
		rate := busiestBucket(rule, p, report)
		if rate < busyRate || rate <= report.Allowed/float64(owners) || !acceptsPrefetch(view, rule) {
			continue
		}
		problem := fmt.Sprintf("The load is uneven: one bucket of policy %s sends %s requests per second to one node",
			display.Readable(p.Name), display.Count(int64(rate)))
		f.note(adminapi.TopicServer, "", problem, "Add PREFETCH to the policy, if a burst may exceed its limit a little.")
	}
}

// busiestBucket returns at least how many requests per second the policy's busiest bucket allows.
func busiestBucket(rule *policy.Rule, p activity.PolicyRate, report *activity.Report) float64 {
	if rule.Per != nil && len(rule.Per) == 0 {
		return p.Asked - p.Denied
	}
	i := slices.IndexFunc(report.MostAsked, func(t activity.Top) bool { return t.Policy == p.Name })
	if i < 0 {
		return 0
	}
	return min(float64(report.MostAsked[i].Count)/topSeconds, p.Asked) - p.Denied
}

func acceptsPrefetch(view *policy.View, rule *policy.Rule) bool {
	changed := rule.Policy
	changed.Prefetch = true
	compiled, err := policy.Recompile(changed, limit.DefaultBounds())
	return err == nil && view.Check(compiled) == nil
}
