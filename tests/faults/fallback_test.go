package faults_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

// newClusterWithGateway starts the nodes, and then a gateway, which is not among s.Nodes.
func newClusterWithGateway(t *testing.T, size int, flags ...string) (s *testCluster, gateway *harness.Node) {
	t.Helper()
	secret := []string{"--gateway-secret-file", servertest.WriteFile(t, "secret", strings.Repeat("g", 32))}
	s = newTestClusterOf(t, size, nil, append(flags, secret...)...)
	var buses []string
	for _, n := range s.Nodes {
		buses = append(buses, n.BusAddr)
	}
	gateway = &harness.Node{Name: "gateway", Dir: t.TempDir(), Host: s.Nodes[0].Host + "00", Flags: secret}
	gateway.Start(t, "--role", "gateway", "--join", strings.Join(buses, ",")).ExpectReady(t)
	return s, gateway
}

// loseMajority kills all nodes but the first, and waits until that has no lease.
func (s *testCluster) loseMajority(t *testing.T) {
	t.Helper()
	settle(t, s.Nodes...)
	killAll(t, s.Nodes[1:]...)
	servertest.Eventually(t, "the end of the lease", func() bool { return strings.HasPrefix(s.Nodes[0].Status(t)["lease"], "none") })
}

// copiesOn returns the slots of which n is the owner or the replica.
func (s *testCluster) copiesOn(t *testing.T, n *harness.Node) (has [state.Slots]bool) {
	t.Helper()
	settle(t, s.Nodes...)
	for _, owner := range s.Nodes {
		for _, slot := range s.SlotsWhere(t, owner, func(replica string) bool { return owner == n || replica == n.Name }) {
			has[slot] = true
		}
	}
	return has
}

func expectCharged(t *testing.T, n *harness.Node, units int) {
	t.Helper()
	line := fmt.Sprintf("\nrlserver_fallback_units_total{outcome=\"charged\"} %d\n", units)
	servertest.Eventually(t, n.Name+" has"+line, func() bool { return strings.Contains(adminGet(t, n, "/metrics"), line) })
}

// The node knows used-up quotas from its copies, and the gateway from denials. What passes is charged.
func TestOutageIsNotFree(t *testing.T) {
	simulatedAndReal(t, func(t *testing.T, clients int) {
		s, gateway := newClusterWithGateway(t, 3)
		survivor := s.Nodes[0]
		q := s.newQuotas(t, clients, "ONERROR local")
		harness.WaitPolicy(t, []*harness.Node{gateway}, "quota")
		q.useAll(survivor, quotaLimit)
		q.use(gateway, 1)
		known := s.copiesOn(t, survivor)
		s.loseMajority(t)
		servertest.Eventually(t, "the end of the cached denials", func() bool {
			return strings.HasSuffix(gateway.Do(t, "RL.CHECK "+quotaClient(clients-1)), " :2]")
		})
		if passed := q.use(gateway, 2); len(passed) > 0 {
			t.Errorf("the gateway let %d denied clients pass", len(passed))
		}
		passed := q.use(survivor, 2)
		for _, i := range passed {
			if known[state.Slot([]byte(quotaClient(i)))] {
				t.Fatalf("%s passed, although the node has its bucket", quotaClient(i))
			}
		}
		if len(passed) == 0 {
			t.Fatal("no unknown client passed")
		}
		startTogether(t, s.Nodes[1:]...)
		s.expectHealed(t)
		expectCharged(t, survivor, 2*len(passed))
		q.expectExact(survivor)
	})
}

func TestFallbackIsChargedAfterTakeover(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s, gateway := newClusterWithGateway(t, 3)
		s.Nodes[0].Do(t, "RL.POLICY.SET small SCOPE other TIER small PER tier LIMIT 1 WINDOW 1s")
		s.Nodes[0].Do(t, "RL.POLICY.SET wide SCOPE other TIER wide PER tier LIMIT 9999 WINDOW 1s ONERROR open")
		q := s.newQuotas(t, 300, "ONERROR open")
		harness.WaitPolicy(t, []*harness.Node{gateway}, "quota")
		q.useAll(gateway, 7)
		settle(t, s.Nodes...)
		s.Nodes[2].Kill(t)
		synctest.Wait() // the connections end, so that no outcome is unknown
		for _, n := range []*harness.Node{gateway, s.Nodes[0]} {
			q.send(n, "RL.CHECK %s PEEK")
			q.send(n, "RL.CHECK %s TIER small COST 2") // the other scope denies
			q.useAll(n, 5, "TIER wide")
			q.send(n, "RL.CHECK %s COST 1 ID "+n.Name) // END lowers it to 0
			q.use(n, quotaLimit)                       // only the fallback allows this
		}
		expectAllServed(t, s.Nodes[:2]...)
		startTogether(t, s.Nodes[2])
		s.expectHealed(t)
		q.send(gateway, "RL.CHECK %s COST 0 END ID gateway")
		q.send(gateway, "RL.CHECK %s COST 0 END ID n1")
		if slices.Max(q.used) != 17+2*quotaLimit {
			t.Errorf("at most %d units were allowed", slices.Max(q.used))
		}
		q.expectExact(gateway)
	})
}

// The owner charges the requests, but its replies do not even come late.
func TestUnknownOutcomeIsNotChargedAgain(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s, gateway := newClusterWithGateway(t, 3)
		q := s.newQuotas(t, 1, "ONERROR open")
		harness.WaitPolicy(t, []*harness.Node{gateway}, "quota")
		q.useAll(gateway, 7)
		for _, n := range s.Nodes {
			servertest.Network(t).Cut(n.IP, gateway.IP)
		}
		q.useAll(gateway, 5)
		<-time.After(6 * time.Second)
		s.heal(t)
		harness.ExpectMetrics(t, adminGet(t, gateway, "/metrics"), `rlserver_fallback_units_total{outcome="unknown"} 5`)
		gateway.Stop(t) // it sends what it has
		q.expectExact(s.Nodes[0])
	})
}

func TestFallbackSharesWhatRemains(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil, "--on-error", "local")
		survivor := s.Nodes[0]
		survivor.Do(t, "RL.POLICY.SET login TIER login PRIORITY 1 LIMIT 1 WINDOW 10ms PENALTY 1h")
		s.newQuotas(t, 0, "")
		own := s.ClientOf(t, survivor)
		c := harness.Dial(t, survivor.Addr, nil)
		c.Expect(t, "RL.CHECK "+own+" COST 73", "[:1 ")
		c.Expect(t, "RL.CHECK "+own+" TIER login", "[:1 ")
		c.Expect(t, "RL.CHECK "+own+" TIER login", "[:0 ")
		charged := 0
		for _, share := range []int{27 / 3, 18 / 3} {
			s.loseMajority(t)
			c.Expect(t, "RL.CHECK "+own+" TIER login", "[:0 ")
			for range share {
				c.Expect(t, "RL.CHECK "+own, "[:1 ")
			}
			c.Expect(t, "RL.CHECK "+own, "[:0 ")
			startTogether(t, s.Nodes[1:]...)
			s.expectHealed(t)
			survivor.Do(t, fmt.Sprintf("RL.SLOT.MOVE %d %[1]d n1", state.Slot([]byte(own))))
			charged += share
			expectCharged(t, survivor, charged)
		}
	})
}

// A caller is sent away for longer than a second only if the node knows that the whole limit is used up.
func TestFallbackReportsOnlyCertainWaits(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil, "--on-error", "local", "--http-addr", "127.0.0.1:0")
		survivor := s.Nodes[0]
		survivor.Do(t, "RL.POLICY.SET p LIMIT 2 WINDOW 1h")
		own := s.ClientOf(t, survivor)
		c := harness.Dial(t, survivor.Addr, nil)
		c.Expect(t, "RL.CHECK "+own, "[:1 ")
		s.loseMajority(t)

		c.Expect(t, "RL.ALLOW k 2 1h", "[:1 :1 :0 :0 :1000]")
		c.Expect(t, "RL.ALLOW k 2 1h", "[:0 :1 :0 :1000 :1000]")
		c.Expect(t, "RL.CHECK "+own, "[:1 ")
		c.Expect(t, "RL.CHECK "+own, "[:0 :1 :0 :179") // nearly 30 minutes
		for _, want := range []string{"", "1"} {
			if got := retryAfter(t, survivor); got != want {
				t.Errorf("forward-auth has Retry-After %q, want %q", got, want)
			}
		}
	})
}

// retryAfter returns that header of forward-auth's reply for one visitor.
func retryAfter(t *testing.T, n *harness.Node) string {
	t.Helper()
	url := "http://" + n.HTTPAddr + "/v1/forward-auth?client=address"
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header = http.Header{"X-Forwarded-For": {"192.0.2.7"}, "X-Forwarded-Method": {"GET"}, "X-Forwarded-Uri": {"/"}}
	reply, err := servertest.HTTPClient(t).Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Body.Close()
	return reply.Header.Get("Retry-After")
}

func TestFallbackForgetsOutdatedDenials(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s, gateway := newClusterWithGateway(t, 3)
		member := s.Nodes[0]
		member.Do(t, "RL.POLICY.SET other CLIENT changed LIMIT 100 WINDOW 30d")
		s.newQuotas(t, 0, "")
		harness.WaitPolicy(t, []*harness.Node{gateway}, "quota")
		c := harness.Dial(t, gateway.Addr, nil)
		outdated := []string{"refunded", "settled", "granted", "changed", "allowed"}
		for _, client := range append(outdated, "denied") {
			c.Expect(t, "RL.CHECK "+client+" COST 100 ID a", "[:1 ")
			c.Expect(t, "RL.CHECK "+client, "[:0 ")
		}
		c.Expect(t, "RL.REFUND refunded 5 POLICY quota", "[:5 ")
		c.Expect(t, "RL.CHECK settled COST 5 ID a END", "[:1 ")
		member.Do(t, "RL.GRANT granted 5 POLICY quota")
		member.Do(t, "RL.POLICY.SET other CLIENT changed LIMIT 200 WINDOW 30d")
		member.Do(t, "RL.RESET allowed POLICY quota")
		servertest.Eventually(t, "the reset", func() bool { return strings.HasPrefix(c.Do(t, "RL.CHECK allowed"), "[:1 ") })
		c.Expect(t, "RL.ALLOW tokens 100 200s COST 100", "[:1 ")
		c.Expect(t, "RL.ALLOW tokens 100 200s", "[:0 ")
		s.loseMajority(t)
		for _, client := range outdated {
			c.Expect(t, "RL.CHECK "+client, "[:1 ")
		}
		c.Expect(t, "RL.CHECK denied ID b", "[:0 :100 :0 ")
		c.Expect(t, "RL.CHECK denied COST 3", "[:0 :100 :0 ")
		servertest.Eventually(t, "a new token", func() bool { return strings.HasPrefix(c.Do(t, "RL.ALLOW tokens 100 200s"), "[:1 ") })
		c.Expect(t, "RL.ALLOW tokens 100 200s", "[:0 ")
	})
}
