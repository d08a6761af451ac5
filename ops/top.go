package ops

import (
	"cmp"
	"slices"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
)

// TopQuery selects the buckets with the most denials or requests.
type TopQuery struct {
	Policy string // a policy or envoy:DOMAIN; empty for all
	Asked  bool   // rank by requests
	Keys   bool   // without Policy, also list the keys of RL.ALLOW
}

// Ranking is the outcome of Top.
type Ranking struct {
	Rows           []activity.Top // the highest count first
	Nodes, Missing []string       // the nodes that have answered, and the others
}

// Top ranks the buckets of all nodes. An unknown policy is NotFound.
func (c *Core) Top(caller Caller, q TopQuery, done func(Ranking, error)) {
	known := func(view *policy.View) bool {
		return q.Policy == "" || view.Get(q.Policy) != nil || c.domain(view, q.Policy) != nil
	}
	rank := func(r activity.Report) { done(Ranking{q.Rank(caller, &r), r.Nodes, r.Missing}, nil) }
	switch err := caller.Check("rl.top"); {
	case err != nil:
		done(Ranking{}, err)
	case known(c.View()): // so it also works without a leader
		c.Activity(rank)
	default:
		c.CatchUp(func(view *policy.View, _ error) {
			if known(view) {
				c.Activity(rank)
			} else {
				done(Ranking{}, noPolicyOrDomain(q.Policy))
			}
		})
	}
}

// Rank returns the rows of a report that q selects and the caller sees.
func (q TopQuery) Rank(caller Caller, report *activity.Report) []activity.Top {
	tops := slices.Concat(report.MostDenied, report.DeniedKeys)
	if q.Asked {
		tops = slices.Concat(report.MostAsked, report.AskedKeys)
	}
	tops = slices.DeleteFunc(tops, func(top activity.Top) bool {
		switch {
		case q.Policy != "" && top.Policy != q.Policy:
			return true
		case top.Policy == "":
			return !q.Keys || !caller.Sees(top.Bucket)
		}
		return !caller.Sees(top.Client)
	})
	slices.SortStableFunc(tops, func(a, b activity.Top) int { return cmp.Compare(b.Count, a.Count) })
	return tops
}
