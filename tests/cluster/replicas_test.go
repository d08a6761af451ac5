package cluster_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// unitsLeft returns the remaining units of a key with a limit of 1,000 a year.
func unitsLeft(t *testing.T, n *harness.Node, key string) int {
	t.Helper()
	reply := n.Do(t, "RL.ALLOW "+key+" 1000 366d COST 0")
	left, err := strconv.Atoi(strings.TrimPrefix(strings.Fields(reply)[2], ":"))
	if err != nil {
		t.Fatal(reply)
	}
	return left
}

// TestTakeoverKeepsBuckets kills and restarts two nodes, one after the other. Each time, the other
// nodes take over the dead node's slots from their replicas, and no bucket may regain used units.
func TestTakeoverKeepsBuckets(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := harness.BalancedNodes(t)
		harness.WaitReplicated(t, 10*time.Second, all...)
		for i := range 300 {
			all[0].Do(t, fmt.Sprintf("RL.ALLOW key%d 1000 366d COST 100", i))
		}
		harness.WaitReplicated(t, 10*time.Second, all...)
		for round, dead := range []*harness.Node{all[1], all[2]} {
			dead.Kill(t)
			survivor := all[0]
			servertest.Eventually(t, "an owner of each slot", func() bool {
				reply, err := survivor.Try("RL.SLOT.LIST")
				return err == nil && !strings.Contains(reply, " "+dead.Name+" ")
			})
			for i := range 300 {
				if left := unitsLeft(t, survivor, fmt.Sprintf("key%d", i)); left > 900 {
					t.Fatalf("after %d deaths %d units of key%d remain, want 900", round+1, left, i)
				}
			}
			t.Logf("each slot has a replica again after %s", harness.WaitReplicated(t, 10*time.Second, all[0], all[2-round]))
			dead.Start(t, "--join", survivor.BusAddr, "--on-error", "closed").ExpectReady(t)
			harness.WaitReplicated(t, 10*time.Second, all...)
		}
	})
}
