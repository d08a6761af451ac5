package cluster_test

import (
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestClusterPolicyEverywhere checks that a policy is readable at once on the node that acknowledged
// it, and soon afterwards on the other nodes.
func TestClusterPolicyEverywhere(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := harness.ThreeNodes(t)
		for i, n := range nodes {
			n.SetPolicy(t, "a", i+1)
			if !n.HasPolicy("a", i+1) {
				t.Errorf("%s acknowledged a policy that it does not know", n.Name)
			}
			for _, other := range nodes {
				servertest.Within(t, time.Second, "the policy on "+other.Name, func() bool { return other.HasPolicy("a", i+1) })
			}
		}
	})
}

// TestClusterLeaderKilled kills the Raft leader while policies are set through a follower. Every
// acknowledged write must reach all nodes, including the killed one after its restart. A failed
// write must get a documented error within 3 seconds (harness.WriteBound).
func TestClusterLeaderKilled(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := harness.ThreeNodes(t)
		leader, others := harness.WaitLeader(t, nodes...)
		w := harness.StartWriter(t, others[0])
		servertest.Within(t, servertest.Timeout, "a policy before the leader is killed", func() bool { return leader.Status(t)["policies"] != "0" })
		leader.Kill(t)
		harness.WaitLeader(t, others...)
		leader.Start(t).ExpectReady(t)
		w.Stop(t)
		for _, n := range nodes {
			n.ExpectPolicies(t, w.Committed)
		}
	})
}

// TestClusterAllKilled kills all three nodes and restarts them on new addresses. They are given only
// the first node's address. Once two run, they have the policies and accept writes. Then the third
// node rejoins.
func TestClusterAllKilled(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		nodes := harness.ThreeNodes(t)
		for round, first := range nodes {
			made := map[string]int{}
			for i, n := range nodes {
				made[n.Name] = 10*round + i + 1
				n.SetPolicy(t, n.Name, made[n.Name])
			}
			for _, n := range nodes {
				n.Kill(t)
			}
			first.Start(t).ExpectUnready(t)
			second, third := nodes[(round+1)%3], nodes[(round+2)%3]
			second.Start(t, "--join", first.BusAddr)
			took := servertest.Within(t, harness.RecoveryBound, "a write on two of three", func() bool {
				reply, err := first.Try("RL.POLICY.SET again LIMIT 1 WINDOW 1s")
				return err == nil && strings.HasPrefix(reply, ":")
			})
			t.Logf("two of three took %s", took)
			third.Start(t, "--join", first.BusAddr)
			for _, n := range nodes {
				n.ExpectReady(t)
				n.ExpectPolicies(t, made)
			}
			servertest.Eventually(t, "three that live", func() bool { return third.Status(t)["members_alive"] == "3" })
		}
	})
}

// TestClusterMajorityDown kills two of three nodes. On the survivor, changes of policies and members
// must fail within 3 seconds (harness.WriteBound), but it stays ready and answers rate limit
// requests. Changes must work again when one killed node returns.
func TestClusterMajorityDown(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := harness.ThreeNodes(t)
		nodes[0].Do(t, "RL.POLICY.SET login LIMIT 6 WINDOW 1h")
		nodes[0].Do(t, "RL.POLICY.SET vault LIMIT 6 WINDOW 1h CLIENT vault ONERROR closed")
		last := nodes[2]
		servertest.Eventually(t, "the policies", func() bool { return last.HasPolicy("login", 6) && last.HasPolicy("vault", 6) })
		nodes[0].Kill(t)
		nodes[1].Kill(t)
		for _, command := range []string{"RL.POLICY.SET a LIMIT 5 WINDOW 1s", "RL.POLICY.DEL login", "RL.NODE.REMOVE n1"} {
			begun := time.Now()
			reply, err := last.Try(command)
			if took := time.Since(begun); err != nil || !harness.IsDocumentedWriteError(reply) || took > harness.WriteBound {
				t.Errorf("%s: after %s: %s %v", command, took, reply, err)
			}
		}
		if reply := last.Do(t, "RL.ALLOW key 1 1h"); !strings.HasPrefix(reply, "[:1 ") {
			t.Errorf("RL.ALLOW: %s", reply)
		}
		// Without a majority, the surviving node loses its lease, the right to serve its slots. It then
		// allows only its share of a limit (2 of 6), and nothing for a policy with ONERROR closed.
		servertest.Eventually(t, "the end of the lease", func() bool { return strings.HasPrefix(last.Status(t)["lease"], "none") })
		for _, want := range []string{"[:1 ", "[:1 ", "[:0 "} {
			if reply := last.Do(t, "RL.CHECK bob"); !strings.HasPrefix(reply, want) {
				t.Errorf("RL.CHECK: %s, want %s", reply, want)
			}
			if reply := last.Do(t, "RL.CHECK vault"); !strings.HasPrefix(reply, "[:0 ") {
				t.Errorf("RL.CHECK of a strict policy: %s", reply)
			}
		}
		if status, body := servertest.HTTPGet(t, "http://"+last.AdminAddr+"/readyz", "", ""); status != http.StatusOK {
			t.Errorf("/readyz: %d %s", status, body)
		}
		nodes[0].Start(t)
		took := servertest.Within(t, harness.RecoveryBound, "a write", func() bool {
			reply, err := last.Try("RL.POLICY.SET a LIMIT 5 WINDOW 1s")
			return err == nil && strings.HasPrefix(reply, ":")
		})
		t.Logf("a write was made %s after the second node was started", took)
		nodes[0].ExpectReady(t)
		nodes[0].ExpectPolicies(t, map[string]int{"a": 5, "login": 6, "vault": 6})
	})
}

// TestClusterLeaderHangs pauses the Raft leader with SIGSTOP while policies are written. The pause
// of 6 seconds exceeds the timeout for a hung disk. The other nodes must elect a new leader, and the
// old leader must resume as a follower with all policies.
func TestClusterLeaderHangs(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	nodes := harness.ThreeNodes(t)
	hung, others := harness.WaitLeader(t, nodes...)
	w := harness.StartWriter(t, others[0])
	direct := harness.StartWriter(t, hung)
	servertest.Eventually(t, "some policies", func() bool { return len(others[0].Status(t)["policies"]) > 1 })
	hung.Signal(t, syscall.SIGSTOP)
	servertest.Always(t, 6*time.Second, "the others live", func() bool { return others[0].Status(t) != nil })
	leader, _ := harness.WaitLeader(t, others...)
	hung.Signal(t, syscall.SIGCONT)
	servertest.Eventually(t, "the old leader follows", func() bool { return hung.Status(t)["leader"] == leader.Name })
	servertest.Always(t, 2*time.Second, "it leads no more", func() bool {
		for _, n := range nodes {
			if n.Status(t)["leader"] != leader.Name {
				return false
			}
		}
		return true
	})
	w.Stop(t)
	close(direct.Quit)
	<-direct.Done
	if direct.Wrong != "" {
		t.Errorf("through the one that hung: %s", direct.Wrong)
	}
	for _, n := range nodes {
		n.ExpectPolicies(t, w.Committed)
		for name, limit := range direct.Committed {
			if w.Committed[name] != limit && !n.HasPolicy(name, limit) {
				t.Errorf("%s lacks %s", n.Name, name)
			}
		}
	}
}
