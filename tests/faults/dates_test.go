package faults_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/faultinject"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const (
	monthAhead = 32 * 24 * time.Hour
	yearBehind = -365 * 24 * time.Hour
)

// setDate sets the offset of a node's system clock. The first call takes effect at the node's next start.
func setDate(t *testing.T, n *harness.Node, offset time.Duration) {
	t.Helper()
	file := n.Dir + ".date"
	servertest.ReplaceFile(t, file, []byte(offset.String()))
	if setting := faultinject.DateFile + "=" + file; !slices.Contains(n.Env, setting) {
		n.Env = append(n.Env, setting)
	}
}

// withWrongDates simulates a test for a late and for an early date. hasDate is how a finding begins to describe it.
func withWrongDates(t *testing.T, test func(t *testing.T, offset time.Duration, hasDate string)) {
	t.Helper()
	servertest.Long(t)
	t.Parallel()
	for offset, words := range map[time.Duration]string{monthAhead: "32d 0h ahead of", yearBehind: "365d 0h behind"} {
		t.Run(words, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) { test(t, offset, " has a date that is "+words) })
		})
	}
}

// clusterWithMonths returns a cluster whose customers have used a part of their month.
func clusterWithMonths(t *testing.T, size int, flags ...string) (*testCluster, *quotas) {
	t.Helper()
	s := newTestClusterOf(t, size, func(_ int, n *harness.Node) { setDate(t, n, 0) }, flags...)
	q := s.newQuotas(t, 300, loosely)
	q.useAll(s.Nodes[0], 7)
	settle(t, s.Nodes...)
	return s, q
}

func nodeWithHost(t *testing.T, name string) *harness.Node {
	t.Helper()
	n := harness.NewNode(t, name)
	n.Host = servertest.Network(t).NewAddr()
	return n
}

func restartWithDate(t *testing.T, n *harness.Node, offset time.Duration, flags ...string) {
	t.Helper()
	n.Stop(t)
	setDate(t, n, offset)
	n.Start(t, flags...).ExpectReady(t)
}

func expectHealthyAfter(t *testing.T, wait time.Duration, nodes ...*harness.Node) {
	t.Helper()
	<-time.After(wait)
	for _, n := range nodes {
		if status := harness.Run(t, "status", "--url", "http://"+n.AdminAddr); status.Exit != 0 {
			t.Errorf("%s is not healthy: %+v", n.Name, status)
		}
	}
}

func TestWrongDateTakesNoSlots(t *testing.T) {
	for name, end := range map[string]func(*harness.Node, *testing.T){
		"stopped": func(n *harness.Node, t *testing.T) { n.Stop(t) }, //nolint:thelper // it has the signature of Kill
		"killed":  (*harness.Node).Kill,
	} {
		t.Run(name, func(t *testing.T) {
			withWrongDates(t, func(t *testing.T, offset time.Duration, hasDate string) {
				s, q := clusterWithMonths(t, 3)
				wrong, good := harness.WaitLeader(t, s.Nodes...)
				end(wrong, t)
				setDate(t, wrong, offset)
				wrong.Start(t)
				<-time.After(15 * time.Second)
				q.useAll(good[0], 3)
				q.expectExact(good[0])
				expectWaiting(t, wrong, hasDate)
				expectAllServed(t, good...)
				expectFinding(t, good[0], wrong.Name+hasDate+" the other nodes, so it takes no slots")
				good[0].ExpectLog(t, "a clock is wrong")
				expectChangesRefused(t, wrong, hasDate)

				restartWithDate(t, wrong, 0)
				s.expectHealed(t)
				q.expectExact(wrong)
				expectHealthyAfter(t, 11*time.Second, good[0])
			})
		})
	}
}

func expectChangesRefused(t *testing.T, n *harness.Node, why string) {
	t.Helper()
	for _, args := range [][]string{{"block", "--for", "1h", "192.0.2.1"}, {"undo", "1"}} {
		if got := harness.Run(t, append(args, "--url", "http://"+adminAddr(n))...); !strings.Contains(got.Stderr, why) {
			t.Errorf("%q through %s: %+v", args, n.Name, got)
		}
	}
}

func TestWrongDateIsCorrectedSoon(t *testing.T) {
	withWrongDates(t, func(t *testing.T, offset time.Duration, _ string) {
		s, q := clusterWithMonths(t, 3)
		wrong := s.Nodes[2]
		wrong.Kill(t)
		setDate(t, wrong, offset)
		wrong.Start(t)
		<-time.After(2 * time.Second)
		setDate(t, wrong, 0)
		wrong.ExpectReady(t)
		s.expectHealed(t)
		q.useAll(wrong, 3)
		q.expectExact(wrong)
		expectHealthyAfter(t, 11*time.Second, s.Nodes...)
		if !strings.Contains(wrong.Log.String(), "a clock is wrong") {
			t.Error("the log does not name the clock")
		}
	})
}

func TestWrongDateOfNewNode(t *testing.T) {
	withWrongDates(t, func(t *testing.T, offset time.Duration, hasDate string) {
		s, q := clusterWithMonths(t, 3)
		wrong := nodeWithHost(t, "n4")
		setDate(t, wrong, offset)
		wrong.Start(t, "--join", s.Nodes[0].BusAddr)
		<-time.After(15 * time.Second)
		q.expectExact(s.Nodes[0])
		expectAllServed(t, s.Nodes...)
		expectFinding(t, s.Nodes[1], "n4"+hasDate)
		setDate(t, wrong, 0)
		wrong.ExpectReady(t)
		harness.WaitBalanced(t, append(s.Nodes, wrong))
		q.expectExact(wrong)
	})
}

// The node with the wrong date starts first, and only its disk has the last units. It also wins the election,
// because the others have longer timeouts.
func TestWrongDateInRestartOfCluster(t *testing.T) {
	withWrongDates(t, func(t *testing.T, offset time.Duration, _ string) {
		s, q := clusterWithMonths(t, 3)
		wrong, good := s.Nodes[0], s.Nodes[1:]
		killAll(t, good...)
		if len(q.use(wrong, 5)) == 0 {
			t.Fatal("the last node has decided nothing")
		}
		wrong.Stop(t)
		setDate(t, wrong, 3*offset)
		wrong.Start(t)
		<-time.After(2 * time.Minute)
		for _, n := range good {
			n.Flags = append(n.Flags, "--raft-multiplier", "3")
		}
		startTogether(t, good...)
		<-time.After(10 * time.Second)
		q.useAll(good[0], 3)
		restartWithDate(t, wrong, 0)
		s.expectHealed(t)
		q.expectExact(wrong)
	})
}

func TestWrongDateJoinsWhenAnotherNodeFails(t *testing.T) {
	withWrongDates(t, func(t *testing.T, offset time.Duration, hasDate string) {
		s, q := clusterWithMonths(t, 3)
		wrong := s.Nodes[2]
		wrong.Stop(t)
		setDate(t, wrong, offset)
		expectWaiting(t, wrong.Start(t), hasDate)
		expectAllServed(t, s.Nodes[:2]...)
		s.Nodes[0].Kill(t)
		wrong.ExpectReady(t)
		harness.WaitBalanced(t, s.Nodes[1:])
		q.useAll(wrong, 3)
		q.expectExact(wrong)
		expectFinding(t, s.Nodes[1], "do not restart before")
	})
}

func TestWrongDateWithoutMajority(t *testing.T) {
	for _, size := range []int{2, 3} {
		t.Run(fmt.Sprint("two of ", size), func(t *testing.T) {
			withWrongDates(t, func(t *testing.T, offset time.Duration, _ string) {
				s, q := clusterWithMonths(t, size)
				killAll(t, s.Nodes...)
				setDate(t, s.Nodes[1], offset)
				startTogether(t, s.Nodes[:2]...)
				harness.WaitBalanced(t, s.Nodes[:2])
				<-time.After(2 * time.Second)
				q.useAll(s.Nodes[1], 3)
				q.expectExact(s.Nodes[0])
				expectFinding(t, s.Nodes[0], "n2 has a date that is")
				startTogether(t, s.Nodes[2:]...)
				restartWithDate(t, s.Nodes[1], 0)
				harness.WaitBalanced(t, s.Nodes)
				q.expectExact(s.Nodes[0])
			})
		})
	}
}

func TestDatesThatOnlyRaiseAFinding(t *testing.T) {
	servertest.Long(t)
	for finding, offsets := range map[string][]time.Duration{
		"n3 has a date that is 20m 0s ahead of the other nodes.": {0, time.Second / 4, 20*time.Minute + time.Second/4},
		"Synchronize the clocks of all machines.":                {0, monthAhead, yearBehind},
	} {
		servertest.Simulate(t, func(t *testing.T) {
			s := newTestCluster(t, func(i int, n *harness.Node) { setDate(t, n, offsets[i]) })
			<-time.After(20 * time.Second)
			harness.WaitBalanced(t, s.Nodes)
			expectFinding(t, s.Nodes[0], finding)
		})
	}
}

// The first node of a cluster has nobody to compare with.
func TestWrongDateOfFounder(t *testing.T) {
	withWrongDates(t, func(t *testing.T, offset time.Duration, hasDate string) {
		wrong := harness.NewNode(t, "n1")
		setDate(t, wrong, offset)
		all := harness.Bootstrap(t, wrong, harness.NewNode(t, "n2"), harness.NewNode(t, "n3"))
		expectEndsKept(t, all[1], func() {})
		<-time.After(10 * time.Second)
		expectAllServed(t, all[1:]...)
		expectFinding(t, all[1], "n1"+hasDate+" the other nodes, so it gives up its slots")
		restartWithDate(t, wrong, 0)
		harness.WaitBalanced(t, all)
		expectHealthyAfter(t, 2*time.Second, all...)
	})
}

// expectEndsKept checks that a temporary policy and a grant outlast a disturbance.
func expectEndsKept(t *testing.T, n *harness.Node, disturb func()) {
	t.Helper()
	n.Do(t, "RL.POLICY.SET brief LIMIT 5 WINDOW 1s CLIENT bob EXPIRES 1h")
	n.Do(t, "RL.POLICY.SET monthly LIMIT 1000 WINDOW 1mo ALGO fixed-window CLIENT acme")
	n.Do(t, "RL.GRANT acme 234 POLICY monthly")
	disturb()
	<-time.After(3 * time.Second)
	if !n.HasPolicy("brief", 5) {
		t.Error("the temporary policy is gone")
	}
	if usage := n.Do(t, "RL.USAGE acme"); !strings.Contains(usage, ":1234") {
		t.Errorf("the grant is gone: %s", usage)
	}
}

func TestWrongDateOfRunningLeader(t *testing.T) {
	withWrongDates(t, func(t *testing.T, offset time.Duration, _ string) {
		s, q := clusterWithMonths(t, 3)
		leader := s.leader(t)
		expectEndsKept(t, leader, func() { setDate(t, leader, offset) })
		q.expectExact(leader)
		expectFinding(t, s.Nodes[0], leader.Name+" has a date that is")
		setDate(t, leader, 0)
		expectHealthyAfter(t, 0, leader)
	})
}

// A majority with an outdated date must not keep the first restarted node out.
func TestWrongDateOfWholeClusterIsCorrected(t *testing.T) {
	withWrongDates(t, func(t *testing.T, offset time.Duration, hasDate string) {
		s := newTestCluster(t, func(_ int, n *harness.Node) { setDate(t, n, offset) })
		for _, n := range s.Nodes {
			setDate(t, n, 0)
		}
		expectFinding(t, s.Nodes[0], "n2"+hasDate+" its system")
		for _, n := range s.Nodes {
			restartWithDate(t, n, 0, fmt.Sprint("--trust-clock=", offset > 0))
			harness.WaitBalanced(t, s.Nodes)
		}
		expectHealthyAfter(t, 2*time.Second, s.Nodes...)
	})
}

func TestWrongDateOfGateway(t *testing.T) {
	withWrongDates(t, func(t *testing.T, offset time.Duration, _ string) {
		secret := "--gateway-secret-file=" + servertest.WriteFile(t, "secret", "fedcba9876543210fedcba9876543210")
		s, q := clusterWithMonths(t, 3, secret)
		s.Nodes[0].Do(t, "RL.POLICY.SET block LIMIT 0 CLIENT bob EXPIRES 1h")
		g := nodeWithHost(t, "g1")
		g.SecretFile = ""
		setDate(t, g, offset)
		g.Start(t, secret, "--role", "gateway", "--join", s.Nodes[0].BusAddr).ExpectReady(t)
		<-time.After(2 * time.Second)
		q.useAll(g, 3)
		q.expectExact(g)
		if reply := g.Do(t, "RL.CHECK bob"); !strings.HasPrefix(reply, "[:0 ") {
			t.Errorf("a blocked client gets %s", reply)
		}
		expectFinding(t, s.Nodes[0], "g1 has a date that is")
		setDate(t, g, 0)
		expectHealthyAfter(t, 2*time.Second, s.Nodes[0], g)
	})
}

// singleWithMonths returns a standalone node whose customers have used a part of their month.
func singleWithMonths(t *testing.T, offset time.Duration) (*harness.Node, *quotas) {
	t.Helper()
	n := nodeWithHost(t, "n1")
	n.SecretFile = ""
	setDate(t, n, offset)
	n.Start(t).ExpectReady(t)
	s := testCluster{Cluster: harness.Cluster{Nodes: []*harness.Node{n}}}
	q := s.newQuotas(t, 100, "")
	q.useAll(n, 7)
	return n, q
}

func TestSingleNodeBeforeTheDateOfItsFiles(t *testing.T) {
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		servertest.Simulate(t, func(t *testing.T) {
			n, q := singleWithMonths(t, 0)
			n.Do(t, "RL.ALLOW slow 1 720h")
			for _, offset := range []time.Duration{yearBehind, yearBehind, 0} {
				<-time.After(1500 * time.Millisecond) // until the journal has everything
				n.Signal(t, signal)
				_ = n.Wait(t) // a killed node ends with an error
				setDate(t, n, offset)
				n.Start(t).ExpectReady(t)
				q.used = append(q.used, 0) // a new customer
				q.useAll(n, 3)
				q.expectExact(n)
				if offset != 0 {
					expectFinding(t, n, "ahead of its system")
				}
			}
			if reply := n.Do(t, "RL.ALLOW slow 1 720h"); !strings.HasPrefix(reply, "[:0 ") {
				t.Errorf("an empty token bucket answers %s", reply)
			}
			expectHealthyAfter(t, 0, n)
		})
	}
}

func TestSingleNodeReturnsFromALateDate(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n, q := singleWithMonths(t, 0)
		restartWithDate(t, n, monthAhead)
		restartWithDate(t, n, 0)
		q.expectExact(n)
		expectHealthyAfter(t, 0, n)
	})
}

func TestTrustClockOverridesTheDateOfFiles(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n, q := singleWithMonths(t, monthAhead)
		restartWithDate(t, n, 0)
		expectFinding(t, n, "once with --trust-clock")
		restartWithDate(t, n, 0, "--trust-clock")
		restartWithDate(t, n, 0)
		q.expectExact(n)
		expectHealthyAfter(t, 0, n)
	})
}
