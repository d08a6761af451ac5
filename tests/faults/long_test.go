package faults_test

import (
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// The environment variables of the longest tests.
const (
	allFaults = "RLSERVER_TEST_FAULTS" // set by make test-faults
	soakFor   = "RLSERVER_TEST_SOAK"   // duration of TestFaultSoak
	soakSeed  = "RLSERVER_TEST_SEED"
)

func needsMinutes(t *testing.T) {
	t.Helper()
	if os.Getenv(allFaults) == "" {
		t.Skip("it takes minutes: make test-faults runs it")
	}
}

// partitionableCluster starts three nodes on a network that can be cut.
func partitionableCluster(t *testing.T) *testCluster {
	t.Helper()
	w := newNetwork(t)
	s := newTestCluster(t, func(i int, n *harness.Node) { w.attach(t, i, n) })
	s.policy(t, strictly)
	return s
}

// TestFaultRolesIsolated isolates the leader, and then a follower. Neither takes the
// leadership when it returns, and both receive the writes that they missed.
func TestFaultRolesIsolated(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil)
		s.policy(t, strictly)
		limits := map[string]int{"each": testLimit}
		for round := range 4 {
			leader := s.leader(t)
			victim := leader
			if round%2 == 1 {
				victim = s.Others(leader)[0]
			}
			s.isolate(t, victim)
			now, _ := harness.WaitLeader(t, s.Others(victim)...)
			name := fmt.Sprintf("p%d", round)
			limits[name] = round + 1
			now.SetPolicy(t, name, round+1)
			s.heal(t)
			servertest.Eventually(t, "all know the leader again", func() bool { return victim.Status(t)["leader"] == now.Name })
			servertest.Always(t, 2*time.Second, "it still leads", func() bool { return victim.Status(t)["leader"] == now.Name })
			for _, n := range s.Nodes {
				n.ExpectPolicies(t, limits)
			}
			harness.WaitBalanced(t, s.Nodes)
		}
	})
}

// TestFaultOneWay drops the packets from one node to another, but not those in the opposite
// direction, for each of the six directions in turn. The rate limit must hold throughout.
func TestFaultOneWay(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil)
		s.policy(t, strictly)
		for _, to := range s.Nodes {
			for _, from := range s.Others(to) {
				load := call(t, s.Nodes, 12, "RL.CHECK "+s.ClientOf(t, to))
				cut(t, to, from)
				<-time.After(4 * time.Second)
				s.heal(t)
				harness.WaitBalanced(t, s.Nodes)
				t.Logf("nothing came from %s to %s", from.Name, to.Name)
				load.stopAndCheck(t, true)
			}
		}
	})
}

// TestFaultBadNetwork drops 30% of all packets, and then limits each link to 1 Mbit/s, while slots
// are handed over between the nodes. The rate limit must hold throughout.
func TestFaultBadNetwork(t *testing.T) {
	needsMinutes(t)
	s := partitionableCluster(t)
	load := call(t, s.Nodes, 12, "RL.CHECK anybody")
	for _, n := range s.Nodes {
		filter(t, n, `iifname "eth0" numgen random mod 100 < 30 drop`)
	}
	s.moveAll(t, 15*time.Second)
	s.heal(t)
	s.rebalance(t)
	for _, n := range s.Nodes {
		n.Namespace.Run(t, "", "tc", "qdisc", "add", "dev", "eth0", "root", "tbf", "rate", "1mbit", "burst", "16kb", "latency", "200ms")
	}
	s.moveAll(t, 15*time.Second)
	for _, n := range s.Nodes {
		n.Namespace.Run(t, "", "tc", "qdisc", "del", "dev", "eth0", "root")
	}
	s.rebalance(t)
	load.stopAndCheck(t, true)
}

// moveAll keeps trying to hand ranges of 1,000 slots over to each node in turn, for the given
// duration.
func (s *testCluster) moveAll(t *testing.T, long time.Duration) {
	t.Helper()
	tries, moved := 0, 0
	for over := time.Now().Add(long); time.Now().Before(over); tries++ {
		from, to := s.Nodes[tries%3], s.Nodes[(tries+1)%3]
		if reply, err := from.Try(fmt.Sprintf("RL.SLOT.MOVE %d %d %s", 1000*(tries%16), 1000*(tries%16)+999, to.Name)); err == nil && !strings.HasPrefix(reply, "-") {
			moved++
		}
	}
	t.Logf("%d of %d moves of 1,000 slots were made", moved, tries)
}

// rebalance turns rebalancing on, and waits until the nodes have equal shares again. It first waits for
// moves that outlast their client's timeout, because after a takeover they suspend rebalancing again.
func (s *testCluster) rebalance(t *testing.T) {
	t.Helper()
	for _, n := range s.Nodes {
		servertest.Eventually(t, "the end of all moves", func() bool { return n.Status(t)["slots_to_move"] == "0" })
	}
	servertest.Eventually(t, "the balance is on", func() bool {
		reply, err := s.Nodes[0].Try("RL.SLOT.REBALANCE on")
		return err == nil && !strings.HasPrefix(reply, "-")
	})
	harness.WaitBalanced(t, s.Nodes)
}

// TestFaultDelay adds 200 ± 150 ms to each round trip between nodes. At most three elections may
// happen, and the rate limit must hold. Requests forwarded to the key's owner time out, so the
// forwarding node denies them itself.
func TestFaultDelay(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil)
		s.policy(t, strictly)
		before := s.term(t)
		load := call(t, s.Nodes, 12, "RL.CHECK anybody")
		for range 400 {
			s.delayAll(t, func() time.Duration { return 25*time.Millisecond + rand.N(150*time.Millisecond) })
			<-time.After(50 * time.Millisecond)
		}
		load.stopAndCheck(t, true)
		fell, asked := load.fallbackCounts()
		elections := s.term(t) - before
		t.Logf("%d of %d requests were answered without their owner, there were %d elections", fell, asked, elections)
		if elections > 3 {
			t.Error("the leader changed too often")
		}
		harness.WaitBalanced(t, s.Nodes)
	})
}

// TestFaultSlowWays sets 20,000 policies at once over connections of 1 Mbit/s. Their
// Raft entry of about 1 MB takes 8 s, four times Raft's timeout for a message. It
// must reach all nodes, and later writes must succeed.
func TestFaultSlowWays(t *testing.T) {
	needsMinutes(t)
	s := newTestCluster(t, func(_ int, n *harness.Node) { relayFor(t, n, &relay{perByte: 8 * time.Microsecond}) })
	var document strings.Builder
	document.WriteString("policies:\n")
	// Each policy has its own client. Indexing policies with identical conditions takes
	// quadratic time, which would make this a test of the CPU.
	for i := range 20_000 {
		fmt.Fprintf(&document, "  - {name: many-%d, client: c%[1]d, limit: 1000, window: 1s}\n", i)
	}
	apply := harness.ServerCommand(t, "policies", "apply", "--keep", "-", "--url", "http://"+s.leader(t).AdminAddr)
	apply.Stdin = strings.NewReader(document.String())
	// Accept exit code 2 (outcome unknown) too: the policies may still have been applied.
	if got := servertest.Run(t, apply); got.Exit != 0 && got.Exit != 2 {
		t.Errorf("%+v", got)
	}
	for _, n := range s.Nodes {
		servertest.Eventually(t, "the last of many policies", func() bool { return n.HasPolicy("many-19999", 1000) })
	}
	s.Nodes[0].SetPolicy(t, "one", 1)
}

// term returns the Raft term, which rises with each election.
func (s *testCluster) term(t *testing.T) (term int) {
	t.Helper()
	if _, err := fmt.Sscan(s.leader(t).Status(t)["term"], &term); err != nil {
		t.Fatal(err)
	}
	return term
}

// TestFaultRollingRestart restarts each node as soon as the previous one is ready.
// Clients see no interruption.
func TestFaultRollingRestart(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil)
		s.policy(t, strictly)
		load := call(t, s.Nodes, 12, "RL.CHECK anybody")
		for _, n := range s.Nodes {
			n.Signal(t, syscall.SIGTERM)
			if err := n.Wait(t); err != nil {
				t.Errorf("%s: %v", n.Name, err)
			}
			n.Start(t).ExpectReady(t)
		}
		harness.WaitBalanced(t, s.Nodes)
		if fell, asked := load.fallbackCounts(); fell > 0 {
			t.Errorf("%d of %d requests were answered without their owner", fell, asked)
		}
		load.stopAndCheck(t, true)
	})
}

// TestFaultHalfOpen opens many bus connections that send nothing or garbage. When they
// close, the node releases their resources.
func TestFaultHalfOpen(t *testing.T) {
	needsMinutes(t)
	s := newTestCluster(t, nil)
	victim := s.Nodes[0]
	held := func() (descriptors, goroutines int) {
		files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", victim.Cmd.Process.Pid))
		if err != nil {
			t.Fatal(err)
		}
		_, metrics, _ := strings.Cut("\n"+httpBody(t, "http://"+victim.AdminAddr+"/metrics"), "\ngo_goroutines ")
		number, _, _ := strings.Cut(metrics, "\n")
		goroutines, err = strconv.Atoi(number)
		if err != nil {
			t.Fatal(err)
		}
		return len(files), goroutines
	}
	files, goroutines := held()
	for cycle := range 100 {
		var all []net.Conn
		for i := range 50 {
			c, err := net.Dial("tcp", victim.BusAddr)
			if err != nil {
				t.Fatal(err)
			}
			if i%2 == 0 {
				_, _ = io.WriteString(c, "GET / HTTP/1.1\r\n\r\n") // the node may have closed the connection already
			}
			all = append(all, c)
		}
		for _, c := range all {
			c.Close()
		}
		if cycle == 50 {
			victim.Do(t, "RL.ALLOW key 10 1s")
		}
	}
	servertest.Eventually(t, "as many descriptors and goroutines as before, or nearly", func() bool {
		f, g := held()
		return f <= files+10 && g <= goroutines+20
	})
}

func httpBody(t *testing.T, url string) string {
	t.Helper()
	_, body := servertest.HTTPGet(t, url, "", "")
	return body
}

// TestFaultTwentyKills measures the time from killing a node until another node serves its keys. It
// also measures the latency of the fallbacks (decisions made without the key's owner) during that
// time, with PING as the baseline.
func TestFaultTwentyKills(t *testing.T) {
	needsMinutes(t)
	s := newTestCluster(t, nil)
	s.policy(t, strictly)
	// gaps holds the times from killing a node until another node serves its keys: gaps[0] for
	// killed Raft followers, and gaps[1] for killed leaders.
	var gaps [2][]time.Duration
	var fallbacks, pings []time.Duration
	for kill := range 20 {
		victim := s.leader(t)
		if kill%2 == 0 {
			victim = s.Others(victim)[kill/2%2]
		}
		command := "RL.CHECK " + s.ClientOf(t, victim) + " COST 0"
		near, err := s.Others(victim)[0].Connect()
		if err != nil {
			t.Fatal(err)
		}
		begun := time.Now()
		victim.Kill(t)
		tick := time.NewTicker(2 * time.Millisecond)
		for {
			sent := time.Now()
			reply := near.Do(t, command)
			if strings.HasSuffix(reply, " :0]") && sent.After(begun) {
				break
			}
			// Measure latency only from 50 ms after the kill, when the surviving node no longer waits
			// for the key's dead owner.
			if sent.Sub(begun) > 50*time.Millisecond {
				fallbacks = append(fallbacks, time.Since(sent))
				<-tick.C // pause as before each RL.CHECK; an immediate PING would be unfairly fast
				sent = time.Now()
				near.Do(t, "PING")
				pings = append(pings, time.Since(sent))
			}
			<-tick.C
		}
		tick.Stop()
		near.Close()
		gaps[kill%2] = append(gaps[kill%2], time.Since(begun))
		victim.Start(t).ExpectReady(t)
		for _, n := range s.Nodes {
			// Wait for the node that ClientOf asks too, because it can learn of the handover later.
			servertest.Eventually(t, n.Name+" has slots again", func() bool {
				return n.Status(t)["slots_owned"] != "0" && len(s.SlotsWhere(t, n, func(string) bool { return true })) > 0
			})
		}
	}
	for i, who := range []string{"a node that follows", "the leader"} {
		t.Logf("| %s is killed: until its keys are served again | %s |", who, percentiles(gaps[i]))
	}
	t.Logf("| a fallback's answer meanwhile, %d of them | %s |", len(fallbacks), percentiles(fallbacks))
	t.Logf("| PING in between, as often | %s |", percentiles(pings))
}

// percentiles formats the median, the 99th percentile and the maximum of the durations.
func percentiles(all []time.Duration) string {
	slices.SortFunc(all, cmp.Compare[time.Duration])
	at := func(share float64) time.Duration {
		return all[int(share*float64(len(all)-1))].Round(10 * time.Microsecond)
	}
	return fmt.Sprintf("%s | %s | %s", at(0.5), at(0.99), at(1))
}

// TestFaultSoak applies random faults to three nodes: kills, stops, pauses, full and
// one-way partitions, packet loss, power loss and CPU starvation.
func TestFaultSoak(t *testing.T) {
	text := os.Getenv(soakFor)
	if text == "" {
		t.Skip("it takes minutes: make test-faults runs it")
	}
	long, err := time.ParseDuration(text)
	if err != nil {
		t.Fatal(err)
	}
	w, p := newNetwork(t), newPowerCluster(seeded(t))
	s := newTestCluster(t, func(i int, n *harness.Node) {
		w.attach(t, i, n)
		p.attachDisk(t, n)
	})
	s.policy(t, strictly)
	for over := time.Now().Add(long); time.Now().Before(over); {
		s.disturb(t, p)
	}
}

// disturb applies one or two faults at once, and waits until the cluster has recovered.
func (s *testCluster) disturb(t *testing.T, p *powerCluster) {
	t.Helper()
	rng, written := p.random, p.load(t)
	client := fmt.Sprint("client-", rng.Uint32())
	ids := s.callWithIDs(t, client)
	load := call(t, s.Nodes, 12, "RL.CHECK "+client)
	<-time.After(time.Duration(rng.IntN(1000)) * time.Millisecond)
	var undo []func()
	var revived []*harness.Node
	for _, i := range rng.Perm(len(s.Nodes))[:1+rng.IntN(2)] {
		n := s.Nodes[i]
		other := s.Others(n)[rng.IntN(2)]
		var what string
		switch rng.IntN(8) {
		case 0:
			what = "killed"
			n.Kill(t)
			revived = append(revived, n)
		case 1:
			what = "stopped"
			n.Signal(t, syscall.SIGTERM)
			revived = append(revived, n)
		case 2:
			what = "paused"
			n.Signal(t, syscall.SIGSTOP)
			undo = append(undo, func() { n.Signal(t, syscall.SIGCONT) })
		case 3:
			what = "cut off"
			s.isolate(t, n)
		case 4:
			what = "deaf for " + other.Name
			cut(t, n, other)
		case 5:
			what = "losing packets"
			filter(t, n, `iifname "eth0" numgen random mod 100 < 30 drop`)
		case 6:
			what = "beside 16 processes that want all processors"
			for range 16 {
				busy := servertest.Start(t, exec.Command("sh", "-c", "while :; do :; done"))
				undo = append(undo, func() { _ = busy.Cmd.Process.Kill() })
			}
		case 7:
			what = "without power"
			p.cutPower(t, n)
			revived = append(revived, n)
		}
		t.Logf("%s is %s", n.Name, what)
		<-time.After(time.Duration(rng.IntN(4000)) * time.Millisecond)
	}
	for _, n := range revived {
		_ = n.Wait(t) // the exit status is an error if the node was killed
		n.Start(t)
	}
	for _, do := range undo {
		do()
	}
	s.heal(t)
	for _, n := range revived { // restarted nodes may still be waiting for the Raft leader
		n.ExpectReady(t)
	}
	harness.WaitBalanced(t, s.Nodes)
	load.excuseRefusals()
	load.stopAndCheck(t, true)
	ids.stopAndCheckLimits(t)
	written()
	p.expectAll(t)
}
