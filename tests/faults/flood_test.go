package faults_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// newCustomers returns quotas whose clients have records, on nodes with the smallest memory.
func newCustomers(t *testing.T, nodes, clients int) (*testCluster, *quotas) {
	t.Helper()
	s := newTestClusterOf(t, nodes, nil, "--max-memory", "1mb")
	s.Nodes[0].Do(t, "RL.POLICY.SET visitors TIER visitor LIMIT 5 WINDOW 1y ALGO fixed-window")
	q := s.newQuotas(t, clients, loosely)
	q.send(s.Nodes[0], "RL.CLIENT.SET %s TIER paying")
	s.Nodes[0].Do(t, "RL.POLICY.SET last TIER last LIMIT 1 WINDOW 1s")
	harness.WaitPolicy(t, s.Nodes, "last")
	return s, q
}

// sendLongNames sends a command for each of many clients, whose long names fill the memory sooner.
func sendLongNames(t *testing.T, n *harness.Node, clients int, format string) {
	t.Helper()
	var commands []string
	for i := range clients {
		commands = append(commands, fmt.Sprintf(format, fmt.Sprint(i, strings.Repeat("x", 400))))
	}
	for part := range slices.Chunk(commands, 100) {
		if _, err := exchange(t, n, part...); err != nil {
			t.Fatal(err)
		}
	}
}

// floodWithVisitors uses up the quotas of more visitors than three nodes can hold.
func floodWithVisitors(t *testing.T, n *harness.Node) {
	t.Helper()
	sendLongNames(t, n, 8000, "RL.CHECK %s TIER visitor COST 5")
	if metrics := adminGet(t, n, "/metrics"); strings.Contains(metrics, "rlserver_evictions_total{kind=\"used\"} 0\n") {
		t.Fatal("the flood has evicted nothing")
	}
	harness.ExpectMetrics(t, adminGet(t, n, "/metrics"), "rlserver_customer_evictions_total 0")
}

func TestCustomersOutlastAFloodAndACleanStop(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s, q := newCustomers(t, 3, 300)
		q.useAll(s.Nodes[0], 1)
		floodWithVisitors(t, s.Nodes[0])
		q.expectExact(s.Nodes[0])
		q.useAll(s.Nodes[0], 1)
		s.Nodes[2].Stop(t)
		if status := s.Nodes[0].Status(t); status["slots_awaiting_counts"] != "0" {
			t.Errorf("the stop has ended in a takeover: %v", status)
		}
		expectAllServed(t, s.Nodes[:2]...)
		q.expectExact(s.Nodes[0])
	})
}

func TestResetsAndReplicasOutlastAFlood(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s, q := newCustomers(t, 3, 300)
		q.useAll(s.Nodes[0], 90)
		floodWithVisitors(t, s.Nodes[0])
		settle(t, s.Nodes...)
		s.Nodes[2].Kill(t)
		expectAllServed(t, s.Nodes[:2]...)
		q.expectExact(s.Nodes[0])
		refused := refusedClients(q.send(s.Nodes[0], "RL.RESET %s POLICY quota")) // the flood has left some replicas incomplete
		for i := range q.used {
			if !slices.Contains(refused, i) {
				q.used[i] = 0
			}
		}
		floodWithVisitors(t, s.Nodes[0])
		startTogether(t, s.Nodes[2])
		servertest.Within(t, servedWithin, "the return", func() bool { return s.Nodes[0].Status(t)["slots_awaiting_counts"] == "0" })
		q.expectExact(s.Nodes[0])
	})
}

// The clients have no records. Their counts must also last on the replicas, and through a start with full memory.
func TestPlansOutlastAFloodOfAddresses(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestClusterOf(t, 3, nil, "--max-memory", "1mb")
		long := strings.Repeat("v", 100) // it fills the memory sooner
		s.Nodes[0].Do(t, "RL.POLICY.SET "+long+" TIER visitor LIMIT 5 WINDOW 1y ALGO fixed-window")
		q := s.newQuotas(t, 100, "TIER pro "+loosely)
		flood := func(network int) {
			for i := range 100 {
				var visits []string
				for host := range 150 {
					visits = append(visits, fmt.Sprintf("RL.CHECK 10.%d.%d.%d TIER visitor COST 5", network, i, host))
				}
				if _, err := exchange(t, s.Nodes[0], visits...); err != nil {
					t.Fatal(err)
				}
			}
		}
		expectBills := func(when string) {
			for i, reply := range q.send(s.Nodes[0], "RL.USAGE %s TIER pro") {
				if usedIn(t, s.Nodes[0], quotaClient(i)+" TIER pro", reply) != 7 {
					t.Fatalf("client %d %s: %s", i, when, reply)
				}
			}
		}
		q.useAll(s.Nodes[0], 7, "TIER pro")
		flood(0)
		flood(1)
		if strings.Contains(adminGet(t, s.Nodes[0], "/metrics"), "rlserver_evictions_total{kind=\"used\"} 0\n") {
			t.Fatal("the flood has evicted nothing")
		}
		expectBills("after the flood")
		s.Nodes[2].Kill(t)
		expectAllServed(t, s.Nodes[:2]...)
		expectBills("on its replica")
		killAll(t, s.Nodes[:2]...)
		startTogether(t, s.Nodes[:2]...)
		flood(2)
		expectBills("after a restart")
	})
}

func TestEvictedCustomersAreReported(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s, _ := newCustomers(t, 1, 0)
		n := s.Nodes[0]
		sendLongNames(t, n, 2500, "RL.CLIENT.SET %s TIER paying")
		sendLongNames(t, n, 2500, "RL.CHECK %s")
		expectFinding(t, n, "n1 evicted the counts of clients with a record")
		if strings.Contains(adminGet(t, n, "/metrics"), "rlserver_customer_evictions_total 0\n") {
			t.Error("the metric has no eviction")
		}
	})
}

func TestCountsReturnAfterANewBillingDate(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestClusterOf(t, 5, nil)
		q := s.newQuotas(t, 100, loosely)
		q.useAll(s.Nodes[0], 90)
		alive, dead := s.loseTwo(t)
		date := time.Now().UTC().Add(15 * time.Second).Truncate(time.Second)
		q.send(alive[0], "RL.CLIENT.SET %s ANCHOR "+date.Format("2006-01-02T15:04:05"))
		if time.Until(date) < time.Second {
			t.Fatal("the billing date has come before all clients had it")
		}
		<-time.After(time.Until(date))
		clear(q.used)
		q.useAll(alive[0], 3)
		startTogether(t, dead...)
		s.expectHealed(t)
		q.expectExact(alive[0])
		for _, reply := range q.send(alive[0], "RL.USAGE %s PREVIOUS") {
			if !strings.Contains(reply, "used :90") {
				t.Fatalf("the previous window lacks 90 units: %s", reply)
			}
		}
	})
}
