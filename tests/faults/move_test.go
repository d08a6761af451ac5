package faults_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

// moveEndsWithin is how long a test waits for the reply to a move of all slots.
const moveEndsWithin = 2 * time.Minute

// moveTest is a cluster under load, in which one node moves all slots to another.
type moveTest struct {
	*testCluster

	through, other, target *harness.Node
	load                   *callers
}

// newMoveTest makes a move of all slots outlast a takeover: by slow links or many buckets. The node other
// is the leader if otherLeads is true; else the node through is.
func newMoveTest(t *testing.T, otherLeads bool) *moveTest {
	t.Helper()
	s := &moveTest{testCluster: newTestCluster(t, nil)}
	leader, followers := harness.WaitLeader(t, s.Nodes...)
	s.through, s.other, s.target = leader, followers[0], followers[1]
	if otherLeads {
		s.through, s.other = s.other, s.through
	}
	s.policy(t, strictly)
	if servertest.Network(t) != nil {
		s.delayAll(t, func() time.Duration { return 20 * time.Millisecond })
	} else {
		harness.Dial(t, s.through.Addr, nil).Repeat(t, 50_000, "RL.ALLOW "+strings.Repeat("k", 400)+"# 10 1d")
	}
	s.load = call(t, []*harness.Node{s.through}, 4, "RL.CHECK "+s.ClientOf(t, s.other))
	return s
}

// start sends the move and waits until it has begun. It returns a function that waits for the reply.
func (s *moveTest) start(t *testing.T, through, target *harness.Node) (reply func() string) {
	t.Helper()
	c := harness.Dial(t, through.Addr, nil)
	if err := c.SetDeadline(time.Now().Add(moveEndsWithin)); err != nil {
		t.Fatal(err)
	}
	if _, err := fmt.Fprint(c, harness.Encode("RL.SLOT.MOVE 0 16383 "+target.Name)); err != nil {
		t.Fatal(err)
	}
	begun := time.Now()
	servertest.Eventually(t, "the move to begin", func() bool { return through.Status(t)["rebalance"] != "on" })
	return func() string {
		t.Helper()
		got, err := c.Reply()
		if err != nil {
			t.Fatalf("the move has no reply: %v", err)
		}
		t.Logf("after %s: %s", time.Since(begun).Round(time.Millisecond), got)
		return got
	}
}

// expectMoved checks that the move has succeeded.
func (s *moveTest) expectMoved(t *testing.T, reply string) {
	t.Helper()
	if reply != "+OK" {
		t.Fatal(reply)
	}
	servertest.Eventually(t, "all slots on the target", func() bool { return s.target.SlotsOwned(t) == state.Slots })
	s.load.stopAndCheck(t, true)
}

// withSignal runs a test that sends sig: in simulated time, unless it pauses a process.
func withSignal(t *testing.T, sig syscall.Signal, test func(*testing.T)) {
	t.Helper()
	if sig != syscall.SIGSTOP {
		servertest.Simulate(t, test)
		return
	}
	needsMinutes(t)
	test(t)
}

// TestFaultMoveOutlastsNode fails a node whose slots are part of a running move. The move completes.
func TestFaultMoveOutlastsNode(t *testing.T) {
	servertest.Long(t)
	for _, sig := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP, syscall.SIGTERM} {
		for _, leads := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, leader %t", sig, leads), func(t *testing.T) {
				withSignal(t, sig, func(t *testing.T) {
					s := newMoveTest(t, leads)
					reply := s.start(t, s.through, s.target)
					s.failNode(t, s.other, sig)
					s.expectMoved(t, reply())
					s.end(t, s.other, sig)
				})
			})
		}
	}
}

// TestFaultMoveLosesTarget fails the target of a running move. The reply names it.
func TestFaultMoveLosesTarget(t *testing.T) {
	servertest.Long(t)
	for _, sig := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP, syscall.SIGTERM} {
		t.Run(sig.String(), func(t *testing.T) {
			withSignal(t, sig, func(t *testing.T) {
				s := newMoveTest(t, false)
				reply := s.start(t, s.through, s.target)
				s.failNode(t, s.target, sig)
				if got := reply(); !strings.Contains(got, s.target.Name+" accepts no slots") {
					t.Error(got)
				}
				harness.WaitBalanced(t, s.Others(s.target))
				s.load.stopAndCheck(t, true)
				s.end(t, s.target, sig)
			})
		})
	}
}

// end makes sure that a node has exited after the signal sig.
func (s *moveTest) end(t *testing.T, n *harness.Node, sig syscall.Signal) {
	t.Helper()
	if sig == syscall.SIGSTOP {
		n.Kill(t)
	}
	if sig == syscall.SIGTERM {
		if err := n.Wait(t); err != nil {
			t.Error(err)
		}
	}
}

// TestFaultMoveLosesMajority pauses all other nodes during a move. The move fails.
func TestFaultMoveLosesMajority(t *testing.T) {
	needsMinutes(t)
	s := newMoveTest(t, false)
	reply := s.start(t, s.through, s.target)
	for _, n := range s.Others(s.through) {
		s.failNode(t, n, syscall.SIGSTOP)
		t.Cleanup(func() { n.Signal(t, syscall.SIGCONT) })
	}
	got := reply()
	if !strings.Contains(got, "slots were not moved") {
		t.Error(got)
	}
	if !strings.Contains(got, "no majority") && !strings.Contains(got, s.other.Name+": ") {
		t.Errorf("%s: want the lost majority or the silent owner as the cause", got)
	}
}

// TestFaultMoveWhileNodeJoins adds a node during a move. The move completes.
func TestFaultMoveWhileNodeJoins(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newMoveTest(t, false)
		reply := s.start(t, s.through, s.target)
		harness.NewNode(t, "n4").RecordServed(s.served).Start(t, "--join", s.through.BusAddr)
		if got := reply(); got != "+OK" {
			t.Error(got)
		}
		s.load.stopAndCheck(t, true)
	})
}

// TestFaultOpposedMoves moves all slots to two nodes at once. Both moves end.
func TestFaultOpposedMoves(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newMoveTest(t, false)
		for _, reply := range []func() string{s.start(t, s.through, s.target), s.start(t, s.target, s.other)} {
			if got := reply(); got != "+OK" && !strings.Contains(got, "slots were not moved") {
				t.Error(got)
			}
		}
		s.load.stopAndCheck(t, true)
	})
}
