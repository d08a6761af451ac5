package faults_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

// resetTest is a cluster whose nodes have saved some used quotas, and save nothing more by themselves.
type resetTest struct {
	*testCluster
	*quotas

	asked, replica, owner, gateway *harness.Node
}

func simulateResets(t *testing.T, test func(*testing.T, *resetTest)) {
	t.Helper()
	servertest.Simulate(t, func(t *testing.T) {
		s, gateway := newClusterWithGateway(t, 3, "--sync", "1m")
		r := &resetTest{s, s.newQuotas(t, 40, loosely), s.Nodes[0], s.Nodes[1], s.Nodes[2], gateway}
		r.useAll(r.asked, 7)
		settle(t, s.Nodes...)
		test(t, r)
	})
}

func (r *resetTest) resetAll() {
	r.t.Helper()
	for i, reply := range r.send(r.asked, "RL.RESET %s POLICY quota") {
		if reply != ":1" {
			r.t.Fatalf("the reset of client %d: %s", i, reply)
		}
	}
	clear(r.used)
}

// expectResetsStay checks the counts while the owner, which must be down, is away, and after its return.
func (r *resetTest) expectResetsStay() {
	r.t.Helper()
	expectAllServed(r.t, r.asked, r.replica)
	r.expectExact(r.asked)
	startTogether(r.t, r.owner)
	servertest.Within(r.t, servedWithin, "the return of the counts", func() bool {
		return r.asked.Status(r.t)["slots_awaiting_counts"] == "0"
	})
	r.expectExact(r.asked)
}

// The owner fails before its next round of replication.
func TestResetOutlastsItsOwner(t *testing.T) {
	simulateResets(t, func(t *testing.T, r *resetTest) {
		client := clientIn(r.SlotsOf(t, r.owner))
		r.asked.Do(t, "RL.CHECK "+client)
		r.asked.Do(t, "RL.ALLOW "+client+" 1 30d")
		settle(t, r.Nodes...)
		replies, err := exchange(t, r.owner, "MULTI", "RL.RESET "+client+" POLICY quota", "DEL "+client, "EXEC")
		if err != nil || replies[3] != "[:1 :1]" {
			t.Fatal(replies, err)
		}
		r.owner.Kill(t)
		r.expectResetsStay()
		if usage := r.asked.Do(t, "RL.USAGE "+client); !strings.Contains(usage, " used :0 ") || r.asked.Do(t, "EXISTS "+client) != ":0" {
			t.Errorf("the key or the quota is used again: %s", usage)
		}
	})
}

func TestResetOutlastsACrashOfTheReplica(t *testing.T) {
	servertest.Long(t)
	simulateResets(t, func(t *testing.T, r *resetTest) {
		for i := range r.used {
			resetByEntrance(t, r.asked, i)
		}
		clear(r.used)
		harness.WaitReplicated(t, servedWithin, r.Nodes...)
		killAll(t, r.replica, r.owner)
		startTogether(t, r.replica)
		r.expectResetsStay()
	})
}

// The owner and its replica fail before their next round of replication, and their next write.
func TestRefundOutlastsACrashOfBothCopies(t *testing.T) {
	simulateResets(t, func(t *testing.T, r *resetTest) {
		harness.WaitPolicy(t, []*harness.Node{r.gateway}, "quota")
		r.send(r.asked, "RL.ALLOW %s 100 30d COST 7")
		settle(t, r.Nodes...)
		for _, n := range []*harness.Node{r.asked, r.gateway} {
			for i, reply := range slices.Concat(r.send(n, "RL.REFUND %s 2 POLICY quota"), r.send(n, "RL.REFUND %s 3")) {
				if !strings.HasPrefix(reply, fmt.Sprintf("[:%d ", 2+i/len(r.used))) {
					t.Fatalf("refund %d through %s: %s", i, n.Name, reply)
				}
			}
		}
		for i := range r.used {
			r.used[i] -= 4
		}
		killAll(t, r.replica, r.owner)
		startTogether(t, r.replica)
		r.expectResetsStay()
		for i, reply := range r.send(r.asked, "RL.ALLOW %s 100 30d COST 0") {
			if !strings.HasPrefix(reply, "[:1 :100 :99 ") {
				t.Errorf("key %d: %s", i, reply)
			}
		}
	})
}

// The replica could take over with a copy from before the reset.
func TestResetWithoutItsReplicaIsNotAcknowledged(t *testing.T) {
	simulateResets(t, func(t *testing.T, r *resetTest) {
		r.asked.Do(t, "RL.POLICY.SET login TIER login LIMIT 5 WINDOW 1h")
		harness.WaitPolicy(t, r.Nodes, "login")
		client := clientIn(r.SlotsWhere(t, r.owner, func(name string) bool { return name == r.replica.Name }))
		r.owner.Do(t, "RL.CHECK "+client)
		r.owner.Do(t, "RL.CHECK "+client+" TIER login")
		replicaLeads, epoch := r.leader(t) == r.replica, r.owner.Status(t)["epoch"]
		r.owner.Isolate(t, r.replica)
		r.owner.Do(t, "RL.REFUND "+client+" 1 POLICY login") // a short window does not wait
		r.owner.Do(t, "RL.RESET "+client+" POLICY login")
		refund := "RL.REFUND " + client + " 1 POLICY quota"
		if reply, _ := r.owner.Try(refund); !strings.HasPrefix(reply, "-ERR outcome unknown: the refund was made, but") {
			t.Errorf("the refund of a quota: %s", reply)
		}
		command := "RL.RESET " + client + " POLICY quota"
		if reply, _ := r.owner.Try(command); !strings.HasPrefix(reply, "-ERR outcome unknown: the reset was made, but") {
			t.Errorf("the reset of a quota: %s", reply)
		}
		if result := harness.Run(t, "reset", client, "--policy", "quota", "--url", "http://"+r.owner.AdminAddr); result.Exit != 2 {
			t.Errorf("the subcommand: %+v", result)
		}
		r.heal(t)
		if replicaLeads {
			// The leader has fenced the owner, which learns that only now. It registers again, and has
			// no lease until a voter answers.
			servertest.Eventually(t, "the owner's new lease", func() bool {
				status := r.owner.Status(t)
				return status["epoch"] != epoch && strings.HasPrefix(status["lease"], "held")
			})
		}
		r.expectHealed(t)
		r.owner.Do(t, command)
	})
}

// A node with an old copy on its disk becomes the replica again, and crashes together with the owner.
func TestResetOutlastsAnOldCopy(t *testing.T) {
	servertest.Long(t)
	simulateResets(t, func(t *testing.T, r *resetTest) {
		r.replica.Kill(t)
		expectAllServed(t, r.asked, r.owner)
		r.asked.Do(t, "RL.SLOT.REBALANCE off") // a handover would make the node save
		r.resetAll()
		startTogether(t, r.replica)
		servertest.Within(t, servedWithin, "the new replica", func() bool {
			return len(r.SlotsWhere(t, r.owner, func(name string) bool { return name == r.replica.Name })) > 0
		})
		harness.WaitReplicated(t, servedWithin, r.asked, r.owner)
		killAll(t, r.replica, r.owner)
		startTogether(t, r.replica)
		r.expectResetsStay()
	})
}

// A reset may have to wait for a replica that is being replaced, or for a slot that is moving.
func TestResetsSucceedWhileANodeIsDrained(t *testing.T) {
	servertest.Long(t)
	simulateResets(t, func(t *testing.T, r *resetTest) {
		r.asked.Do(t, "RL.NODE.DRAIN "+r.owner.Name)
		r.resetAll()
	})
}

func clientIn(slots []uint16) string {
	for i := 0; ; i++ {
		if name := fmt.Sprint("client-", i); slices.Contains(slots, state.Slot([]byte(name))) {
			return name
		}
	}
}

func TestGatewayRefundsOnTheOnlyMember(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		_, gateway := newClusterWithGateway(t, 1)
		c := harness.Dial(t, gateway.Addr, nil)
		c.Expect(t, "RL.ALLOW k 100 30d COST 7", "[:1 ")
		c.Expect(t, "RL.REFUND k 3", "[:3 :96]")
	})
}
