package cluster_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

// The bucket is full again after 100 ms, so only the penalty denies a request for long.
const penaltyPolicy = "RL.POLICY.SET p LIMIT 1 WINDOW 100ms TIER free PENALTY 1h"

func startPenalty(t *testing.T, n *harness.Node, client string) {
	t.Helper()
	servertest.Eventually(t, "the limit is exceeded", func() bool {
		return strings.HasPrefix(n.Do(t, "RL.CHECK "+client+" TIER free"), "[:0 :1 :0 :3600000 ")
	})
}

// expectPenalty waits for the owner's decision of a cost of 0, which only a penalty denies.
func expectPenalty(t *testing.T, n *harness.Node, client string, want bool) {
	t.Helper()
	var reply string
	servertest.Eventually(t, "the owner answers through "+n.Name, func() bool {
		reply = n.Do(t, "RL.CHECK "+client+" TIER free COST 0 PEEK")
		return strings.HasSuffix(reply, " :0]")
	})
	if strings.HasPrefix(reply, "[:0 ") != want {
		t.Errorf("through %s: %s, want a penalty: %v", n.Name, reply, want)
	}
}

func TestPenaltySurvivesRestart(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := harness.NewNode(t, "n1")
		n.SecretFile = ""
		n.Start(t).ExpectReady(t)
		n.Do(t, penaltyPolicy)
		startPenalty(t, n, "mallory")
		startPenalty(t, n, "released")
		n.Do(t, "RL.RESET released POLICY *")
		n.Stop(t)
		n.Start(t).ExpectReady(t)
		expectPenalty(t, n, "mallory", true)
		expectPenalty(t, n, "released", false)
	})
}

// A penalty that started through a gateway survives a handover, and then the death of its owner.
func TestPenaltyChangesOwner(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := harness.BalancedNodes(t, withGateways(t)...)
		leader, followers := harness.WaitLeader(t, all...)
		survivor, victim := followers[0], followers[1]
		leader.Do(t, penaltyPolicy)
		gateway := startGateway(t, "g1", leader)
		client := (&harness.Cluster{Nodes: all}).ClientOf(t, survivor)
		startPenalty(t, gateway, client)

		leader.Do(t, fmt.Sprintf("RL.SLOT.MOVE %d %[1]d %s", state.Slot([]byte(client)), victim.Name))
		if reply := leader.Do(t, "RL.INSPECT "+client+" POLICY p"); inspectedOwner(reply) != victim.Name || !strings.Contains(reply, "penalty_ms") {
			t.Fatalf("after the handover to %s: %s", victim.Name, reply)
		}
		harness.WaitReplicated(t, servertest.Timeout, all...)
		victim.Kill(t)
		for _, n := range []*harness.Node{leader, survivor, gateway} {
			expectPenalty(t, n, client, true)
		}

		// One of the two nodes forwards its reset.
		for _, n := range []*harness.Node{leader, survivor} {
			if reply := n.Do(t, "RL.RESET "+client+" POLICY *"); reply != ":1" {
				t.Errorf("the reset through %s: %s", n.Name, reply)
			}
			expectPenalty(t, gateway, client, false)
			startPenalty(t, gateway, client)
		}
	})
}
