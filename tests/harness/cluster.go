package harness

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// ThreeNodes starts a cluster of three voters. The first node bootstraps it.
func ThreeNodes(t *testing.T, flags ...string) []*Node {
	t.Helper()
	all := []*Node{NewNode(t, "n1"), NewNode(t, "n2"), NewNode(t, "n3")}
	for _, n := range all {
		n.Flags = flags
	}
	return Bootstrap(t, all...)
}

// Bootstrap creates a cluster on the first of three nodes, and adds the others.
func Bootstrap(t *testing.T, all ...*Node) []*Node {
	t.Helper()
	first := all[0]
	first.Start(t, "--bootstrap-expect", "1").ExpectReady(t)
	for _, n := range all[1:] {
		n.Start(t, "--join", first.BusAddr)
	}
	for _, n := range all[1:] {
		n.ExpectReady(t)
	}
	servertest.Eventually(t, "three voters that live", func() bool { return first.Status(t)["voters_alive"] == "3" })
	return all
}

// WaitLeader waits until the nodes agree that one of them is the leader.
func WaitLeader(t *testing.T, nodes ...*Node) (leader *Node, others []*Node) {
	t.Helper()
	servertest.Eventually(t, "a leader known to all nodes", func() bool {
		leader, others = nil, nil
		name := nodes[0].Status(t)["leader"]
		for _, n := range nodes {
			if n.Status(t)["leader"] != name {
				return false
			}
			if n.Name == name {
				leader = n
			} else {
				others = append(others, n)
			}
		}
		return leader != nil
	})
	return leader, others
}

// WaitReplicated waits until the replicas have every change that the nodes made before
// the call. It returns how long that took.
func WaitReplicated(t *testing.T, bound time.Duration, nodes ...*Node) time.Duration {
	t.Helper()
	begun := time.Now()
	return servertest.Within(t, bound, "complete replicas", func() bool {
		for _, n := range nodes {
			asked := time.Since(begun)
			status := n.Status(t)
			lags := strings.Fields(status["replica_lag_ms"])
			if status["slots_without_replica"] != "0" || len(lags) == 0 {
				return false
			}
			for _, lag := range lags {
				_, ms, _ := strings.Cut(lag, "=")
				if behind, err := strconv.Atoi(ms); err != nil || int64(behind) >= asked.Milliseconds() {
					return false
				}
			}
		}
		return true
	})
}

// BalancedNodes starts three nodes with equal shares of the slots. They deny a request if the key's
// owner does not answer, so that a timeout on a busy machine allows no extra request.
func BalancedNodes(t *testing.T, flags ...string) []*Node {
	t.Helper()
	served := ServedFolder(t)
	node := func(name string) *Node {
		n := NewNode(t, name).RecordServed(served)
		n.Flags = append([]string{"--on-error", "closed"}, flags...)
		return n
	}
	first := node("n1").Start(t, "--bootstrap-expect", "1")
	first.ExpectReady(t)
	all := []*Node{first}
	for _, name := range []string{"n2", "n3"} {
		all = append(all, node(name).Start(t, "--join", first.BusAddr))
	}
	for _, n := range all[1:] {
		n.ExpectReady(t)
	}
	WaitBalanced(t, all)
	return all
}

// WaitBalanced waits until the nodes own equal shares of the slots.
func WaitBalanced(t *testing.T, all []*Node) {
	t.Helper()
	// Wait four times as long as usual, because moving slots between nodes is slow on a busy
	// machine.
	servertest.Within(t, 4*servertest.Timeout, "as many slots each", func() bool {
		for _, n := range all {
			var owned int
			if _, err := fmt.Sscan(n.Status(t)["slots_owned"], &owned); err != nil || owned < 16384/len(all) || owned > 16384/len(all)+1 {
				return false
			}
		}
		return true
	})
}

// WaitPolicy waits until all nodes have the policy with the given name.
func WaitPolicy(t *testing.T, all []*Node, name string) {
	t.Helper()
	servertest.Eventually(t, "the policy everywhere", func() bool {
		for _, n := range all {
			if reply, err := n.Try("RL.POLICY.GET " + name); err != nil || strings.HasPrefix(reply, "nil") {
				return false
			}
		}
		return true
	})
}
