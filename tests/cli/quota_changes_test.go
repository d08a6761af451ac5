package cli_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const (
	monthly  = " LIMIT 5000 WINDOW 1mo ALGO fixed-window ANCHOR " + midMonth
	proCheck = "RL.CHECK acme TIER pro"
)

// planFile returns the command that applies a file with monthly quotas. Each is given by its other fields.
func planFile(t *testing.T, plans ...string) string {
	t.Helper()
	var list []string
	for _, plan := range plans {
		list = append(list, "{limit: 5000, window: 1mo, algo: fixed-window, anchor: "+midMonth+", "+plan+"}")
	}
	return "policies apply " + servertest.WriteFile(t, "plans.yaml", "policies: ["+strings.Join(list, ", ")+"]")
}

func expectError(t *testing.T, n *harness.Node, command string, parts ...string) {
	t.Helper()
	got, _ := n.Try(command)
	for _, part := range parts {
		if !strings.HasPrefix(got, "-") || !strings.Contains(got, part) {
			t.Fatalf("%s: got %s, want an error with %s", command, got, part)
		}
	}
}

func TestOnePlanCannotLeaveAUsedBucket(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3)
		expectRun(t, nodes[0], planFile(t, "name: free, tier: free", "name: pro, tier: pro"), 0)
		bill := quotas{proCheck: 1200}
		bill.charge(t, nodes[0])
		for i, option := range []string{" PENALTY 1m", " COST price", " ZONE Asia/Tokyo"} {
			expectError(t, nodes[i], "RL.POLICY.SET pro TIER pro"+monthly+option, "-ERR"+option[:5], "BUCKET free-2", "begins at zero")
		}
		expectError(t, nodes[0], "RL.POLICY.SET own CLIENT acme PENALTY 1m"+monthly, "-ERR PENALTY")
		expectRun(t, nodes[0], planFile(t, "name: free, tier: free", "name: pro, tier: pro, penalty: 1m")+" --yes", 1, "bucket: free-2")
		expectRun(t, nodes[0], planFile(t, "name: free, tier: free, penalty: 1m", "name: pro, tier: pro, penalty: 1m"), 0, "2 changed")
		bill.check(t, nodes[0])
	})
}

func TestDeletedQuotasContinueTheirCounts(t *testing.T) {
	for name, fields := range map[string]string{"plain": "", "secret": ", attr: {token: abc}"} {
		t.Run(name, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				n, bill := standalone(t), quotas{proCheck + " ATTR token abc": 1200}
				expectRun(t, n, planFile(t, "name: free, tier: free"+fields, "name: pro, tier: pro"+fields), 0)
				bill.charge(t, n)
				for _, plan := range []string{"name: pro, tier: pro" + fields, "name: renamed, tier: pro" + fields} {
					expectRun(t, n, planFile(t, plan), 0)
					bill.check(t, n)
					expectRun(t, n, planFile(t)+" --yes", 0, "1 deleted")
					expectError(t, n, "RL.POLICY.SET other LIMIT 5 WINDOW 1s BUCKET free", "-ERR WINDOW")
					expectReply(t, n, "RL.POLICY.SET free LIMIT 5 WINDOW 1s", ":")
					expectReply(t, n, proCheck, "[:1 :5 ")
					expectRun(t, n, planFile(t, plan), 0)
					bill.check(t, n)
				}
			})
		})
	}
}

func TestAPreviousWindowIsACount(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := standalone(t)
		end := time.Now().UTC().Add(2 * time.Minute)
		set := "RL.POLICY.SET day LIMIT 5 ALGO fixed-window ANCHOR " + end.Format("2006-01-02T15:04") + " WINDOW "
		expectReply(t, n, set+"2d", ":")
		expectReply(t, n, set+"1d", ":")
		expectReply(t, n, proCheck, "[:1 :5 :4 ")
		<-time.After(time.Until(end)) // simulated
		expectReply(t, n, proCheck+" COST 0", "[:1 :5 :5 ")
		expectError(t, n, set+"2d", "-ERR WINDOW")
	})
}

func TestWindowsStayWhileCountsAreMissing(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 5, "--voters", "5")
		servertest.Eventually(t, "five voters", func() bool { return nodes[0].Status(t)["voters_alive"] == "5" })
		expectReply(t, nodes[0], "RL.POLICY.SET q"+monthly, ":")
		nodes[3].Kill(t)
		nodes[4].Kill(t)
		servertest.Eventually(t, "a leader", func() bool {
			reply, _ := nodes[0].Try("RL.POLICY.SET q TIER a" + monthly)
			return strings.HasPrefix(reply, ":")
		})
		expectError(t, nodes[0], "RL.POLICY.SET q LIMIT 5 WINDOW 1d", "-TRYAGAIN", "BUCKET q-2")
		expectReply(t, nodes[0], "RL.POLICY.SET q LIMIT 5 WINDOW 1d BUCKET q-2", ":")
	})
}
