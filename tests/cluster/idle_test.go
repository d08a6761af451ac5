package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestIdleClusterRests checks that the leader of an idle cluster sends little more than heartbeats and lease
// messages, and that neither a policy nor a charge travels more slowly after the rest.
func TestIdleClusterRests(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := harness.BalancedNodes(t)
		harness.WaitReplicated(t, 10*time.Second, all...)
		leader, others := harness.WaitLeader(t, all...)
		<-time.After(5 * time.Second)

		const seconds, maxBytesPerSecond = 10, 6000
		before := servertest.Network(t).Sent(leader.IP, others[0].IP)
		<-time.After(seconds * time.Second)
		perSecond := (servertest.Network(t).Sent(leader.IP, others[0].IP) - before) / seconds
		if perSecond > maxBytesPerSecond {
			t.Errorf("the leader sends a follower %d bytes a second, want at most %d", perSecond, maxBytesPerSecond)
		}

		leader.SetPolicy(t, "new", 5)
		<-time.After(21 * time.Millisecond)
		for _, n := range others {
			if !n.HasPolicy("new", 5) {
				t.Errorf("%s lacks the policy after 21 ms", n.Name)
			}
		}

		<-time.After(5 * time.Second)
		const keys = 30
		for i := range keys {
			leader.Do(t, fmt.Sprintf("RL.ALLOW key%d 1000 366d COST 100", i))
		}
		<-time.After(51 * time.Millisecond)
		others[0].Kill(t)
		harness.WaitReplicated(t, 10*time.Second, leader, others[1])
		for i := range keys {
			if left := unitsLeft(t, leader, fmt.Sprint("key", i)); left != 900 {
				t.Errorf("%d units of key%d remain, want 900", left, i)
			}
		}
	})
}
