package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
)

func TestPolicyThatBecomesHidden(t *testing.T) {
	set, _, err := policy.CheckSet(strings.NewReader(`policies:
- {name: per-ip, per: address, limit: 1000, window: 1m, priority: 1}
- {name: per-user, limit: 100, window: 1m}`), limit.DefaultBounds())
	if err != nil {
		t.Fatal(err)
	}
	const nodeAhead = int64(time.Hour)
	for ago, want := range map[time.Duration]string{30 * time.Second: "30s ago", 2 * time.Minute: "2m 0s ago per-ip"} {
		now := start + nodeAhead
		report := activity.Report{Nodes: []string{"a"}, Health: []activity.Health{{
			Node: "a", Now: now, AllPolicies: true,
			Policies: []activity.PolicyUse{{Name: "per-ip", Decided: 1, LastAt: now}, {Name: "per-user", Decided: 1, LastAt: now - int64(ago)}},
		}}}
		row := newPolicyList(&report, visibleLimits{policies: new(policy.View).Set(set...)}, listQuery{now: start, count: 10}).Rows[1]
		if got := strings.TrimSpace(row.Last + " " + row.HiddenBy); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
