package faults_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const (
	waitsForOwners = "waiting for the owners of units that the fallback has allowed"
	losesUnits     = "stopping without charging units that the fallback has allowed"
)

// fallbackUnits returns the outcomes of rlserver_fallback_units_total, once they add up to the allowed units.
func fallbackUnits(t *testing.T, n *harness.Node, allowed int64) map[string]int64 {
	t.Helper()
	outcomes := map[string]int64{}
	servertest.Eventually(t, fmt.Sprintf("%s has an outcome for %d units", n.Name, allowed), func() bool {
		sum := int64(0)
		for line := range strings.Lines(adminGet(t, n, "/metrics")) {
			if rest, ok := strings.CutPrefix(line, `rlserver_fallback_units_total{outcome="`); ok {
				outcome, _, _ := strings.Cut(rest, `"`)
				outcomes[outcome] = harness.NumberAfter(rest, "} ")
				sum += outcomes[outcome]
			}
		}
		return sum == allowed
	})
	return outcomes
}

// passAll sends a request n times, and expects that each is allowed.
func passAll(t *testing.T, node *harness.Node, n int, command string) {
	t.Helper()
	c := harness.Dial(t, node.Addr, nil)
	for range n {
		c.Expect(t, command, "[:1 ")
	}
}

// Whatever open has allowed, a bucket is full again after the time that its own units need.
func TestOutageLeavesNoDebt(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil, "--on-error", "open")
		survivor := s.Nodes[0]
		fullIn := map[string]time.Duration{}
		for _, algorithm := range []string{"token-bucket", "leaky-bucket", "sliding-log", "sliding-window", "fixed-window"} {
			survivor.Do(t, fmt.Sprintf("RL.POLICY.SET %s TIER %[1]s LIMIT 5 WINDOW 15m ALGO %[1]s", algorithm))
			for _, command := range []string{"RL.CHECK alice TIER " + algorithm, "RL.ALLOW " + algorithm + " 5 15m ALGO " + algorithm} {
				if fullIn[command] = 15 * time.Minute; algorithm == "sliding-window" {
					fullIn[command] *= 2
				}
				passAll(t, survivor, 2, command)
			}
		}
		s.loseMajority(t)
		for command := range fullIn {
			passAll(t, survivor, 40, command)
		}
		startTogether(t, s.Nodes[1:]...)
		s.expectHealed(t)
		if got := fallbackUnits(t, survivor, 400); got["charged"] != 8*5+2*40 {
			t.Errorf("the outcomes are %v", got)
		}
		for _, algorithm := range []string{"sliding-log", "sliding-window"} { // their debt does not show in the time
			if reply := survivor.Do(t, "RL.USAGE alice TIER "+algorithm); harness.NumberAfter(reply, " used :") != 5 {
				t.Errorf("RL.USAGE: %s", reply)
			}
		}
		for command, most := range fullIn {
			var allowed, capacity, remaining, waitMS, resetMS int64
			reply := survivor.Do(t, command+" PEEK")
			_, err := fmt.Sscanf(reply, "[:%d :%d :%d :%d :%d", &allowed, &capacity, &remaining, &waitMS, &resetMS)
			if err != nil || remaining != 0 || resetMS > most.Milliseconds()+1000 { // a transfer delays a window
				t.Errorf("%s: %s, %v", command, reply, err)
			}
		}
	})
}

// Each of the three windows ends during the outage. One client goes on in the next window, and one does not.
func TestFallbackIsChargedToEndedWindow(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		midnight := time.Date(2000, 2, 1, 0, 0, 0, 0, time.UTC)
		<-time.After(time.Until(midnight) - 20*time.Second)
		s, gateway := newClusterWithGateway(t, 3)
		survivor := s.Nodes[0]
		windows := map[string]string{"day": "1d ONERROR open", "zoned": "1d ZONE Europe/London ONERROR local", "month": "1mo ONERROR open"}
		for tier, window := range windows {
			survivor.Do(t, fmt.Sprintf("RL.POLICY.SET %s TIER %[1]s LIMIT 9000 ALGO fixed-window WINDOW %s", tier, window))
			harness.WaitPolicy(t, append(s.Others(nil), gateway), tier)
		}
		use := func(cost int, clients ...string) {
			for tier := range windows {
				for _, client := range clients {
					passAll(t, survivor, 1, fmt.Sprintf("RL.CHECK %s TIER %s COST %d", client, tier, cost))
					passAll(t, gateway, 1, fmt.Sprintf("RL.CHECK %s TIER %s COST %d", client, tier, cost))
				}
			}
		}
		use(10, "stays", "leaves")
		s.loseMajority(t)
		use(250, "stays", "leaves")
		if time.Until(midnight) < 0 {
			t.Fatal("the outage began after the windows had ended")
		}
		<-time.After(time.Until(midnight) + time.Second)
		use(3, "stays")
		startTogether(t, s.Nodes[1:]...)
		s.expectHealed(t)
		expectCharged(t, survivor, 3*503)
		expectCharged(t, gateway, 3*503)
		for tier := range windows {
			for client, used := range map[string]int64{"stays": 6, "leaves": 0} {
				reply := survivor.Do(t, fmt.Sprintf("RL.USAGE %s TIER %s PREVIOUS", client, tier))
				current, previous, _ := strings.Cut(reply, " previous ")
				if harness.NumberAfter(current, " used :") != used || harness.NumberAfter(previous, " used :") != 520 {
					t.Errorf("%s has %s", client, reply)
				}
			}
		}
	})
}

// timeStop stops n, and returns how long that took.
func timeStop(t *testing.T, n *harness.Node) time.Duration {
	t.Helper()
	begun := time.Now()
	n.Stop(t)
	return time.Since(begun)
}

func TestStoppingGatewayWaitsForTakeover(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s, gateway := newClusterWithGateway(t, 3)
		q := s.newQuotas(t, 100, "ONERROR open")
		harness.WaitPolicy(t, []*harness.Node{gateway}, "quota")
		gateway.Do(t, "CONFIG SET drain-timeout 20s")
		settle(t, s.Nodes...)
		s.Nodes[2].Kill(t)
		synctest.Wait() // the connections end, so that no outcome is unknown
		q.useAll(gateway, 9)
		if took := timeStop(t, gateway); took > 10*time.Second || strings.Contains(gateway.Log.String(), losesUnits) {
			t.Errorf("the stop took %v", took)
		}
		expectAllServed(t, s.Nodes[:2]...)
		q.expectExact(s.Nodes[0])
	})
}

// Without a majority, the gateway gives up after its --drain-timeout. The node sees the majority return before that.
func TestStopWithoutMajority(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s, gateway := newClusterWithGateway(t, 3)
		survivor := s.Nodes[0]
		q := s.newQuotas(t, 100, "ONERROR open")
		harness.WaitPolicy(t, []*harness.Node{gateway}, "quota")
		survivor.Do(t, "CONFIG SET drain-timeout 20s")
		gateway.Do(t, "CONFIG SET drain-timeout 2s")
		s.loseMajority(t)
		q.send(gateway, "RL.CHECK %s COST 4")
		q.useAll(survivor, 9)

		if took := timeStop(t, gateway); took.Round(time.Second) != 2*time.Second {
			t.Errorf("the gateway's stop took %v", took)
		}
		line := gateway.ExpectLog(t, losesUnits)
		if line["units"] != 400.0 || line["buckets"] != 100.0 {
			t.Errorf("the gateway logged %v", line)
		}

		survivor.Signal(t, syscall.SIGTERM)
		survivor.ExpectLog(t, waitsForOwners)
		startTogether(t, s.Nodes[1:]...)
		if err := survivor.Wait(t); err != nil {
			t.Fatal(err)
		}
		startTogether(t, survivor)
		s.expectHealed(t)
		q.expectExact(survivor)
	})
}

// The last node of a cluster that is shut down has nobody to wait for.
func TestLastNodeDoesNotWaitForOwners(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil)
		last := s.Nodes[0]
		q := s.newQuotas(t, 10, "ONERROR open")
		s.Nodes[1].Stop(t)
		s.Nodes[2].Stop(t)
		servertest.Eventually(t, "the end of the lease", func() bool { return strings.HasPrefix(last.Status(t)["lease"], "none") })
		q.useAll(last, 9)
		if took := timeStop(t, last); took > 3*time.Second {
			t.Errorf("the stop took %v", took)
		}
		if line := last.ExpectLog(t, losesUnits); line["units"] != 90.0 {
			t.Errorf("the node logged %v", line)
		}
	})
}
