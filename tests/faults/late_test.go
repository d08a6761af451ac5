package faults_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const lateQuota = 1_000_000

// lateCustomer counts the allowed requests of one bucket.
type lateCustomer struct {
	request, peek string // a # in request stands for a new number
	allowed       atomic.Int64
}

// lateCustomers returns customers for each kind of request, with all combinations of owners.
func lateCustomers(t *testing.T, s *testCluster, withIDs bool) (all []*lateCustomer) {
	t.Helper()
	add := func(request, more string) {
		all = append(all, &lateCustomer{request: request + more, peek: request + " COST 0"})
	}
	for _, owner := range s.Nodes {
		tag := "{" + s.ClientOf(t, owner) + "}"
		add("RL.CHECK alone"+tag, "")
		add(fmt.Sprintf("RL.ALLOW key%s %d 1d ALGO fixed-window", tag, lateQuota), "")
		if withIDs {
			add("RL.CHECK reserves"+tag, " ID #")
		}
		for i, other := range s.Nodes {
			add(fmt.Sprintf("RL.CHECK wide%d%s", i, tag), fmt.Sprintf(" ATTR wide {%s}#", s.ClientOf(t, other)))
			add(fmt.Sprintf("RL.CHECK narrow%d%s", i, tag), fmt.Sprintf(" ATTR narrow {%s}%s", s.ClientOf(t, other), owner.Name))
		}
	}
	return all
}

// askUntil sends the customer's requests to n.
func (c *lateCustomer) askUntil(t *testing.T, n *harness.Node, end time.Time) {
	t.Helper()
	conn := harness.Dial(t, n.Addr, nil)
	for i := 0; time.Now().Before(end); i++ {
		reply, err := conn.Try(strings.ReplaceAll(c.request, "#", fmt.Sprint(n.Name, "-", i)))
		if err != nil {
			t.Errorf("%s through %s: %v", c.request, n.Name, err)
			return
		}
		if strings.HasPrefix(reply, "[:1 ") {
			c.allowed.Add(1)
		}
		<-time.After(time.Duration(20+(i*7+len(c.request))%60) * time.Millisecond)
	}
}

// beLate disturbs the links between slow and the others for one second.
func beLate(t *testing.T, fault string, slow *harness.Node, others []*harness.Node) {
	t.Helper()
	network := servertest.Network(t)
	for _, other := range others {
		switch fault {
		case "stalls":
			slow.Isolate(t, other)
		case "hears late":
			network.Delay(other.IP, slow.IP, 150*time.Millisecond)
		case "is heard late":
			network.Delay(slow.IP, other.IP, 150*time.Millisecond)
		}
	}
	if <-time.After(300 * time.Millisecond); fault == "stalls" {
		network.Heal()
	}
	<-time.After(700 * time.Millisecond)
}

// Each node and a gateway ask for buckets of all owners, so the slow node is late as an owner and as a sender.
func TestLateOwnerBillsWhatWasAllowed(t *testing.T) {
	for _, row := range []struct {
		fault, mode string
		drains      bool
	}{
		{"stalls", "closed", false},
		{"stalls", "closed", true},
		{"stalls", "local", true},
		{"hears late", "closed", true},
		{"hears late", "open", true},
		{"is heard late", "error", false},
		{"is heard late", "local", true},
	} {
		t.Run(fmt.Sprint(row), func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) { billDespite(t, row.fault, row.mode, row.drains) })
		})
	}
}

func billDespite(t *testing.T, fault, mode string, drains bool) {
	t.Helper()
	const seconds = 6
	s, gateway := newClusterWithGateway(t, 3)
	all, leader := append(s.Others(nil), gateway), s.leader(t)
	slow := s.Others(leader)[0]
	owned := slow.SlotsOwned(t)
	leader.Do(t, fmt.Sprintf("RL.POLICY.SET quota LIMIT %d WINDOW 1mo ALGO fixed-window ONERROR %s", lateQuota, mode))
	leader.Do(t, "RL.POLICY.SET wide SCOPE wide PER wide LIMIT 1000 WINDOW 1h ONERROR "+mode)
	leader.Do(t, "RL.POLICY.SET narrow SCOPE narrow PER narrow LIMIT 20 WINDOW 1s ONERROR "+mode)
	harness.WaitPolicy(t, all, "narrow")

	customers := lateCustomers(t, s, !drains) // a new owner cannot cancel an ID
	var traffic sync.WaitGroup
	end := time.Now().Add(seconds * time.Second)
	for _, c := range customers {
		for _, n := range all {
			traffic.Go(func() { c.askUntil(t, n, end) })
		}
	}
	<-time.After(time.Second)
	if drains {
		traffic.Go(func() {
			<-time.After(900 * time.Millisecond)
			leader.Do(t, "RL.NODE.DRAIN "+slow.Name)
		})
	}
	for range seconds {
		beLate(t, fault, slow, append(s.Others(slow), gateway))
	}
	if drains && slow.SlotsOwned(t) >= owned {
		t.Error("no slot has moved during the fault")
	}
	servertest.Network(t).Heal()
	traffic.Wait()
	<-time.After(reconnectsWithin) // for the unpaid units

	var excess, lost int64
	for _, c := range customers {
		billed := lateQuota - harness.NumberAfter(leader.Do(t, c.peek), fmt.Sprintf(":%d :", lateQuota))
		excess += billed - c.allowed.Load()
		mayStayCharged := drains || strings.HasPrefix(c.request, "RL.ALLOW") // the owner does not know the charge
		if billed < c.allowed.Load() || billed > c.allowed.Load() && !mayStayCharged {
			t.Errorf("%s with %s slow: %d allowed, %d billed", c.request, slow.Name, c.allowed.Load(), billed)
		}
	}
	for _, n := range all {
		lost += harness.NumberAfter(adminGet(t, n, "/metrics"), `rlserver_give_back_units_total{outcome="lost"} `)
	}
	if excess > lost {
		t.Errorf("%d denied units are billed, but only %d are reported as lost", excess, lost)
	}
	if harness.NumberAfter(adminGet(t, gateway, "/metrics"), `rlserver_give_back_units_total{outcome="returned"} `) == 0 {
		t.Error("the gateway has counted no returned units")
	}
}
