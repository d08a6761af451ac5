package cluster_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestClusterManyPolicies applies 10,000 policies at once, and then one policy with fields of the
// maximum length. All must reach every node without causing a Raft leader election. A field that is
// too long must get a short error.
func TestClusterManyPolicies(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		const many = 10_000
		nodes := harness.ThreeNodes(t)
		leader, others := harness.WaitLeader(t, nodes...)
		var set strings.Builder
		set.WriteString("policies:\n")
		for i := range many {
			fmt.Fprintf(&set, "  - {name: p%05d, limit: %d, window: 1m, client: c%05d}\n", i, i+1, i)
		}
		through := others[0]
		got := harness.Run(t, "policies", "apply", "--url", "http://"+through.AdminAddr, servertest.WriteFile(t, "limits.yaml", set.String()))
		if got.Exit != 0 || !strings.HasSuffix(got.Stdout, fmt.Sprintf("\n%d added, 0 changed, 0 deleted\n", many)) {
			t.Fatalf("exit %d: %s", got.Exit, got.Stderr)
		}
		for _, n := range nodes {
			servertest.Eventually(t, "all policies on "+n.Name, func() bool { return n.Status(t)["policies"] == fmt.Sprint(many) })
			if !n.HasPolicy("p09999", many) {
				t.Errorf("%s lacks the last", n.Name)
			}
		}

		long := strings.Repeat("x", 512)
		var attrs strings.Builder
		for i := range 16 {
			fmt.Fprintf(&attrs, " ATTR %s%02d %s", long[:62], i, long)
		}
		longest := fmt.Sprintf("RL.POLICY.SET %s LIMIT 1 WINDOW 1s CLIENT %s TIER %s ENDPOINT /%s SCOPE %s%s", long[:128], long, long, long[1:], long[:64], &attrs)
		through.Do(t, longest)
		for _, n := range nodes {
			servertest.Eventually(t, "the longest policy on "+n.Name, func() bool {
				reply, err := n.Try("RL.POLICY.GET " + long[:128])
				return err == nil && strings.Contains(reply, "client "+long)
			})
		}
		for _, size := range []int{513, 60_000, 1 << 20} {
			reply, err := through.Try("RL.POLICY.SET huge LIMIT 1 WINDOW 1s ENDPOINT /" + strings.Repeat("x", size))
			if err != nil || !strings.HasPrefix(reply, "-ERR ") || len(reply) > 500 {
				t.Errorf("an endpoint of %d bytes: %.200s %v", size, reply, err)
			}
		}
		if after, _ := harness.WaitLeader(t, nodes...); after != leader {
			t.Errorf("%s led, now %s does", leader.Name, after.Name)
		}
		for _, n := range nodes {
			if strings.Contains(n.Log.String(), "starting election") {
				t.Errorf("%s began an election", n.Name)
			}
		}
	})
}

// TestSingleNodeRestarts checks that a standalone node keeps its policies across kills and
// clean stops.
func TestSingleNodeRestarts(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := harness.NewNode(t, "n1")
		n.SecretFile = ""
		n.Start(t).ExpectReady(t)
		limits := map[string]int{}
		var sum, slowest time.Duration
		const rounds = 20
		for round := range rounds {
			name := fmt.Sprintf("p%d", round)
			limits[name] = round + 1
			n.SetPolicy(t, name, round+1)
			if round%2 == 0 {
				n.Kill(t)
			} else {
				n.Signal(t, syscall.SIGTERM)
				if err := n.Wait(t); err != nil {
					t.Error(err)
				}
			}
			begun := time.Now()
			n.Start(t).ExpectReady(t)
			took := time.Since(begun)
			if sum, slowest = sum+took, max(slowest, took); took > 10*time.Second {
				t.Errorf("it took %s to be ready", took)
			}
			n.ExpectPolicies(t, limits)
		}
		t.Logf("ready after %s in the mean, %s at most", sum/rounds, slowest)
	})
}
