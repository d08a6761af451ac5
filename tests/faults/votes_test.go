package faults_test

import (
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// voteMovesWithin is the promised time in which a dead voter's vote moves.
const voteMovesWithin = 30 * time.Second

// voteTest is a cluster of five nodes under load on a strict bucket.
type voteTest struct {
	*testCluster

	id   string // the cluster's ID
	load *callers
}

func newVoteTest(t *testing.T, prepare func(i int, n *harness.Node), flags ...string) *voteTest {
	t.Helper()
	s := &voteTest{testCluster: newTestClusterOf(t, 5, prepare, flags...)}
	s.policy(t, strictly)
	s.id = s.Nodes[0].Status(t)["cluster"]
	s.load = call(t, s.Nodes, 5, "RL.CHECK "+s.ClientOf(t, s.leader(t)))
	return s
}

// split returns the voters and the non-voters among nodes, according to the first of them.
func split(t *testing.T, nodes []*harness.Node) (voters, others []*harness.Node) {
	t.Helper()
	list := nodes[0].Do(t, "RL.NODE.LIST")
	for _, n := range nodes {
		if regexp.MustCompile(`name ` + n.Name + ` .*? role (\w+)`).FindStringSubmatch(list)[1] == "nonvoter" {
			others = append(others, n)
		} else {
			voters = append(voters, n)
		}
	}
	return voters, others
}

// except returns the nodes that are not gone.
func (s *voteTest) except(gone ...*harness.Node) []*harness.Node {
	return slices.DeleteFunc(slices.Clone(s.Nodes), func(n *harness.Node) bool { return slices.Contains(gone, n) })
}

// expectVoters waits until nodes hold all votes, of which there must be want. The nodes must belong
// to the original cluster, and must decide requests.
func (s *voteTest) expectVoters(t *testing.T, want int, nodes []*harness.Node) {
	t.Helper()
	took := servertest.Within(t, voteMovesWithin, "healthy voters", func() bool {
		voters, _ := split(t, nodes)
		return len(voters) == want && !slices.ContainsFunc(nodes, func(n *harness.Node) bool {
			status := n.Status(t)
			return status["state"] != "ok" || status["cluster"] != s.id || status["voters"] != strconv.Itoa(want)
		})
	})
	t.Logf("%d healthy voters after %s", want, took.Round(time.Millisecond))
	before := s.load.ownerDecisions()
	servertest.Eventually(t, "the key is served", func() bool { return s.load.ownerDecisions() > before+20 })
}

func startTogether(t *testing.T, nodes ...*harness.Node) {
	t.Helper()
	for _, n := range nodes {
		n.Start(t)
	}
	for _, n := range nodes {
		n.ExpectReady(t)
	}
}

// TestFaultVotesMove stops two of three voters, the leader first. When they have returned, it kills
// a voter, which returns with a Raft log in which it still votes.
func TestFaultVotesMove(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newVoteTest(t, nil)
		leader := s.leader(t)
		voters, _ := split(t, s.except(leader))
		leader.Stop(t)
		voters[0].Stop(t)
		s.expectVoters(t, 3, s.except(leader, voters[0]))
		startTogether(t, leader, voters[0])

		voters[1].Kill(t)
		s.expectVoters(t, 3, s.except(voters[1]))
		startTogether(t, voters[1])
		s.expectVoters(t, 3, s.except(voters[1]))
		s.load.stopAndCheck(t, true)
	})
}

// TestFaultVotersStopTogether stops two voters at once, then all nodes at once, then all nodes one
// by one. Each time the cluster must return to three voters by itself.
func TestFaultVotersStopTogether(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newVoteTest(t, nil)
		leader := s.leader(t)
		voters, _ := split(t, s.except(leader))
		stopTogether(t, []*harness.Node{leader, voters[0]})
		s.expectVoters(t, 3, s.except(leader, voters[0]))
		startTogether(t, leader, voters[0])

		stopTogether(t, s.Nodes)
		startTogether(t, s.Nodes...)
		s.expectVoters(t, 3, s.Nodes)

		for _, n := range s.Nodes {
			n.Stop(t)
		}
		// The last three nodes have the votes, so the first two must wait for them. Meanwhile they would
		// answer the load with LOADING errors.
		s.load.excuseRefusals() // all nodes have started at once, and their election may have taken over a second
		s.load.stopAndCheck(t, true)
		for _, n := range s.Nodes[:2] {
			n.Start(t).ExpectUnready(t)
		}
		startTogether(t, s.Nodes[2:]...)
		for _, n := range s.Nodes[:2] {
			n.ExpectReady(t)
		}
		s.load = call(t, s.Nodes, 5, "RL.CHECK everybody")
		s.expectVoters(t, 3, s.Nodes[2:])
	})
}

// TestFaultRollingRestartKeepsVoters checks that a rolling restart keeps the number of voters, also
// after RL.NODE.PROMOTE.
func TestFaultRollingRestartKeepsVoters(t *testing.T) {
	servertest.Long(t)
	for _, want := range []int{1, 3} {
		t.Run(strconv.Itoa(want), func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				s := newVoteTest(t, nil, "--voters", strconv.Itoa(want))
				for _, count := range []int{want, want + 1} {
					if _, others := split(t, s.Nodes); count > want {
						s.Nodes[0].Do(t, "RL.NODE.PROMOTE "+others[0].Name)
					}
					for _, n := range s.Nodes {
						n.Stop(t)
						s.expectVoters(t, count, s.except(n))
						startTogether(t, n)
					}
				}
				s.load.stopAndCheck(t, true)
			})
		})
	}
}

// TestFaultVoteMovesInPartition cuts off a node while a vote moves: first the leader after it has
// promoted a replacement, then the replacement itself.
func TestFaultVoteMovesInPartition(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newVoteTest(t, nil)
		for _, cutLeader := range []bool{true, false} {
			leader := s.leader(t)
			voters, _ := split(t, s.except(leader))
			for line, _ := leader.Log.Take("promoting a member to voter"); line != nil; {
				line, _ = leader.Log.Take("promoting a member to voter") // skip earlier promotions
			}
			voters[0].Signal(t, syscall.SIGTERM)
			promoted, victim := harness.LogField(leader.ExpectLog(t, "promoting a member to voter"), "node"), leader
			if !cutLeader {
				victim = s.Nodes[slices.IndexFunc(s.Nodes, func(n *harness.Node) bool { return n.Name == promoted })]
			}
			s.isolate(t, victim)
			if err := voters[0].Wait(t); err != nil {
				t.Fatal(err)
			}
			startTogether(t, voters[0])
			s.expectVoters(t, 3, s.except(victim))
			s.heal(t)
			s.expectVoters(t, 3, s.Nodes)
			harness.WaitBalanced(t, s.Nodes)
		}
		s.load.stopAndCheck(t, true)
	})
}

// Whoever replaces nodes in turn stops the next one as soon as this one is ready.
func TestReplacementIsReadyOnlyWithItsVote(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil, "--auto-replace")
		s.delayAll(t, func() time.Duration { return 25 * time.Millisecond })
		for _, n := range slices.Concat(s.Nodes, s.Nodes) {
			wipe(t, n)
			n.ExpectReady(t)
			if voters, _ := split(t, []*harness.Node{n}); len(voters) == 0 {
				t.Fatalf("%s is ready without a vote", n.Name)
			}
		}
		s.expectHealed(t)
	})
}

func TestNodeGetsReadyWithoutAVoteThatTheLeaderWithholds(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		leader := harness.NewNode(t, "n1").Start(t, "--bootstrap-expect", "1", "--voters", "1")
		leader.ExpectReady(t)
		n := harness.NewNode(t, "n2").Start(t, "--join", leader.BusAddr, "--voters", "3")
		n.ExpectReady(t)
		if voters, _ := split(t, []*harness.Node{n}); len(voters) != 0 {
			t.Error("n2 has a vote")
		}
	})
}
