package faults_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// refusedClients returns the indexes of the replies that refuse a command because of failed nodes.
func refusedClients(replies []string) (refused []int) {
	for i, reply := range replies {
		if strings.HasPrefix(reply, "-TRYAGAIN slot ") && strings.Contains(reply, "when the failed nodes are back") {
			refused = append(refused, i)
		}
	}
	return refused
}

func TestQuotaIsNotResetWhileItsSlotHasNoCopy(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestClusterOf(t, 5, nil)
		s.Nodes[0].Do(t, "RL.POLICY.SET login TIER login PRIORITY 1 LIMIT 1 WINDOW 1h")
		q := s.newQuotas(t, 150, loosely)
		q.useAll(s.Nodes[0], 7)
		q.send(s.Nodes[0], "RL.ALLOW %s 1 30d")
		q.send(s.Nodes[0], "RL.CHECK %s TIER login")
		alive, dead := s.loseTwo(t)
		lacking := refusedClients(q.send(alive[0], "RL.REFUND %s 1 POLICY login"))
		if len(lacking) == 0 {
			t.Fatal("no slot had both copies on the dead nodes")
		}
		q.send(alive[0], "RL.ALLOW {%s}rate 1 1h")
		for _, command := range []string{"RL.RESET %s POLICY login", "RL.RESET %s POLICY *", "RL.RESET {%s}rate"} {
			if refused := refusedClients(q.send(alive[0], command)); refused != nil {
				t.Errorf("%s was refused for %v", command, refused)
			}
		}
		for _, command := range []string{"RL.RESET %s POLICY quota", "RL.RESET %s", "DEL %s"} {
			if refused := refusedClients(q.send(alive[0], command)); !slices.Equal(refused, lacking) {
				t.Errorf("%s was refused for %v, want %v", command, refused, lacking)
			}
		}
		client := quotaClient(lacking[0])
		for _, command := range []string{"reset " + client + " --policy quota", "reset --policy quota --bucket " + client} {
			expectCommand(t, alive[0], command, 1, "has no copy of its earlier counts; nothing was changed")
		}
		for i := range q.used {
			if !slices.Contains(lacking, i) {
				q.used[i] = 0
			}
		}
		startTogether(t, dead...)
		s.expectHealed(t)
		q.expectExact(alive[0])
		for i, reply := range q.send(alive[0], "RL.CHECK %s TIER login") {
			if !strings.HasPrefix(reply, "[:1 ") {
				t.Errorf("the reset of the rate of client %d was undone: %s", i, reply)
			}
		}
	})
}

// Both takeovers have a copy.
func TestQuotaIsNotResetAfterTwoTakeovers(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestClusterOf(t, 5, nil)
		q := s.newQuotas(t, 300, loosely)
		alive, dying := split(t, s.Nodes)
		for i, wantRefusals := range []bool{false, true} {
			settle(t, slices.Concat(alive, dying[i:])...)
			dying[i].Kill(t)
			expectAllServed(t, slices.Concat(alive, dying[i+1:])...)
			refused := len(refusedClients(q.send(alive[0], "RL.RESET %s POLICY quota")))
			if (refused > 0) != wantRefusals {
				t.Errorf("after takeover %d, %d resets were refused", i+1, refused)
			}
		}
	})
}

func TestUsageIsRefusedWhileItsSlotHasNoCopy(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s, gateway := newClusterWithGateway(t, 5)
		q := s.newQuotas(t, 150, loosely)
		q.useAll(s.Nodes[0], 70)
		alive, dead := s.loseTwo(t)
		q.useAll(alive[0], 1)
		var refused []int
		for _, n := range append(slices.Clone(alive), gateway) {
			for _, command := range []string{"RL.USAGE %s", "RL.USAGE %s ALL PREVIOUS"} {
				replies := q.send(n, command)
				refused = refusedClients(replies)
				for i, reply := range replies {
					if !slices.Contains(refused, i) && harness.NumberAfter(reply, " used :") != 71 {
						t.Fatalf("%s through %s: %s", command, n.Name, reply)
					}
				}
			}
		}
		if len(refused) == 0 {
			t.Fatal("no slot had both copies on the dead nodes")
		}
		client := quotaClient(refused[0])
		alive[0].Do(t, "RL.CLIENT.SET "+client+" TIER pro")
		if page := adminGet(t, alive[0], "/clients"); !strings.Contains(page, "unknown: ") {
			t.Errorf("the page shows a count: %s", page)
		}
		startTogether(t, dead...)
		s.expectHealed(t)
		q.expectExact(gateway)
	})
}
