package cluster_test

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestClusterMetrics checks that a standalone node reports itself as the leader of one
// node, and counts its policies.
func TestClusterMetrics(t *testing.T) {
	s := harness.StartServer(t)
	c := harness.Dial(t, s.Addr, nil)
	c.Expect(t, "RL.POLICY.SET logins LIMIT 1 WINDOW 1m", ":")
	c.Expect(t, "RL.CHECK acme", "[")
	c.Expect(t, "RL.CHECK acme", "[")
	_, metrics := servertest.HTTPGet(t, "http://"+s.AdminAddr+"/metrics", "", "")
	for _, want := range []string{
		"rlserver_cluster_members 1", "rlserver_cluster_members_alive 1",
		"rlserver_cluster_voters 1", "rlserver_cluster_voters_alive 1",
		"rlserver_cluster_has_leader 1", "rlserver_cluster_is_leader 1",
		"rlserver_raft_applied_index ", "rlserver_policies 1",
		`rlserver_policy_decisions_total{outcome="allowed"} 1`,
		`rlserver_policy_decisions_total{outcome="denied"} 1`,
		`rlserver_policy_answers_total{answer="allowed",policy="logins"} 1`,
	} {
		if !strings.Contains(metrics, "\n"+want) {
			t.Errorf("the metrics have no line %s", want)
		}
	}
	if strings.Contains(metrics, "\nrlserver_raft_applied_index 0\n") {
		t.Error("no applied entry is reported")
	}
}
