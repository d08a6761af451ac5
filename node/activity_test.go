package node

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/policy/envoyconfig"
	"github.com/rlserver/rlserver/report/activity"
)

func TestActivityOfAStandaloneNode(t *testing.T) {
	n := startNode(t, Options{}, "--node-name", "n1", "--addr", "127.0.0.1:0")
	expectReply(t, n, "RL.POLICY.SET p LIMIT 1 WINDOW 1h", ":")
	for range 3 {
		expectReply(t, n, "RL.CHECK mallory", "*")
		expectReply(t, n, "RL.ALLOW key 2 1h", "*")
	}
	r := n.activity.Gather(t.Context())
	if len(r.Policies) != 1 || r.Policies[0].Denied <= 0 || r.Policies[0].Asked <= r.Policies[0].Denied || r.Denied <= 0 || r.Allowed != r.Denied {
		t.Errorf("wrong rates: %+v", r)
	}
	if len(r.Health) != 1 || r.Health[0].Recent != (activity.Counters{Allowed: 3, Denied: 3}) || r.Health[0].NoLease {
		t.Errorf("wrong health: %+v", r.Health)
	}
	r.Health = nil
	r.Allowed, r.Denied, r.Policies = 0, 0, nil
	want := activity.Report{
		Nodes:      []string{"n1"},
		MostDenied: []activity.Top{{Policy: "p", Bucket: "mallory", Client: "mallory", Count: 2}},
		MostAsked:  []activity.Top{{Policy: "p", Bucket: "mallory", Client: "mallory", Count: 3}},
		DeniedKeys: []activity.Top{{Bucket: "key", Count: 1}},
		AskedKeys:  []activity.Top{{Bucket: "key", Count: 3}},
	}
	if diff := cmp.Diff(want, r); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestRuleTotals(t *testing.T) {
	var counts []envoyconfig.AnswerCount
	for i, answer := range []string{"allowed", "denied", "shadow_allowed", "shadow_denied", "replaced", "unmatched"} {
		counts = append(counts, envoyconfig.AnswerCount{Domain: "d", Rule: "r", Answer: answer, N: 1 << i})
	}
	want := []activity.RuleRate{{Domain: "d", Rule: "r", Asked: 12, Denied: 8, Shadow: true}, {Domain: "d", Rule: "r", Asked: 3, Denied: 2}}
	if diff := cmp.Diff(want, ruleTotals(counts)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
