package faults_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// testCluster is a cluster of nodes with fixed addresses. It records their served slots,
// and fails the test if a slot has two owners.
type testCluster struct {
	harness.Cluster

	served string
	now    func() int64 // the clock used in the records of served slots
}

// Options for the test policies. Both strictly and loosely deny requests if the key's owner does not
// answer. With strictly, a bucket starts empty after a possible data loss, so no failure lets it
// exceed its limit. With loosely, it continues from its last known state.
const (
	strictly = "ONERROR closed ONLOSS empty"
	loosely  = "ONERROR closed ONLOSS keep"

	testLimit = 50 // units that the test policy allows each client per second
)

// newTestCluster starts three nodes with the given flags. If prepare is not nil, it can change each
// node before the node starts.
func newTestCluster(t *testing.T, prepare func(i int, n *harness.Node), flags ...string) *testCluster {
	t.Helper()
	return newTestClusterOf(t, 3, prepare, flags...)
}

// newTestClusterOf is like newTestCluster, with the given number of nodes.
func newTestClusterOf(t *testing.T, size int, prepare func(i int, n *harness.Node), flags ...string) *testCluster {
	t.Helper()
	s := &testCluster{served: harness.ServedFolder(t), now: harness.Clock(t)}
	network := fmt.Sprintf("127.%d.%d", 64+rand.IntN(64), 1+rand.IntN(254)) // random, so that parallel tests do not collide
	for i := range size {
		n := harness.NewNode(t, fmt.Sprintf("n%d", i+1)).RecordServed(s.served)
		n.Host = fmt.Sprintf("%s.%d", network, i+1)
		if prepare != nil {
			prepare(i, n)
		}
		s.Nodes = append(s.Nodes, n)
	}
	var buses []string
	for _, n := range s.Nodes {
		buses = append(buses, n.Host+":17379")
	}
	for _, n := range s.Nodes {
		n.Flags = append([]string{"--peers", strings.Join(buses, ","), "--bootstrap-expect", strconv.Itoa(size), "--on-error", "closed"}, flags...)
		n.Start(t)
	}
	for _, n := range s.Nodes {
		n.ExpectReady(t)
	}
	harness.WaitBalanced(t, s.Nodes)
	return s
}

// policy sets a policy of testLimit units per second for each client, and waits until all nodes have
// it. fate holds the policy's ONERROR and ONLOSS options.
func (s *testCluster) policy(t *testing.T, fate string) {
	t.Helper()
	s.Nodes[0].Do(t, fmt.Sprintf("RL.POLICY.SET each LIMIT %d WINDOW 1s %s", testLimit, fate))
	for _, n := range s.Nodes {
		servertest.Eventually(t, "the policy on "+n.Name, func() bool { return n.HasPolicy("each", testLimit) })
	}
}

// leader waits until all nodes agree on a leader, and returns it.
func (s *testCluster) leader(t *testing.T) *harness.Node {
	t.Helper()
	leader, _ := harness.WaitLeader(t, s.Nodes...)
	return leader
}

// servedWithin is how long a test waits for other nodes to take over a failed node's slots. It is
// ten times the usual takeover time, and twice the time of a takeover after a disk timeout.
const servedWithin = 15 * time.Second

// expectServed waits until other nodes serve the slots of a failed node. It returns how long that
// took from since, a reading of s.now.
func (s *testCluster) expectServed(t *testing.T, gone *harness.Node, since int64, slots []uint16) time.Duration {
	t.Helper()
	deadline, look := time.After(servedWithin), time.NewTicker(100*time.Millisecond) // slow polling is enough: the nodes record exact times
	defer look.Stop()
	for {
		if took, ok := harness.ServedAfter(harness.ReadServed(t, s.served), gone.Name, since, slots); ok {
			return took
		}
		select {
		case <-look.C:
		case <-deadline:
			t.Fatalf("not all slots of %s are served by others after %s", gone.Name, servedWithin)
		}
	}
}

// failNode kills or pauses a node with a signal. It returns the time just before the signal, from
// which expectServed measures the takeover.
func (s *testCluster) failNode(t *testing.T, n *harness.Node, sig syscall.Signal) (since int64) {
	t.Helper()
	since = s.now()
	n.Signal(t, sig)
	if sig == syscall.SIGKILL {
		_ = n.Wait(t) // an exit error is expected, because the process was killed
	}
	return since
}
