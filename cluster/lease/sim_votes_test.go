package lease

import (
	"slices"
	"testing"

	"github.com/rlserver/rlserver/internal/base/votes"
)

// This file simulates votes that move away from stopping and dead voters.

const (
	simVoters    = 3
	simLostAfter = 5 * second
	simVoteWait  = 4 * second
)

// voteWorld is the state of a run in which package votes chooses the voters.
type voteWorld struct {
	stopping  map[NodeID]int   // the process that has announced its stop, by node
	lastUp    map[NodeID]int64 // when a leader last saw the node registered
	replacing map[uint64]bool  // the argument of votes.Next, by the Raft log index of a voter set
}

// TestSimulationMovesVotes stops, kills and partitions the nodes of a cluster of five while their
// votes move.
func TestSimulationMovesVotes(t *testing.T) {
	seeds, changes := simSeeds(t)/10, 0
	for seed := range seeds {
		w := newWorld(seed+1, mutant{scenario: movingVotesScenario})
		if err := w.run(); err != nil {
			t.Error(err)
		}
		changes += w.stats.voterChanges
	}
	t.Logf("%d seeds: %d changes of voters", seeds, changes)
}

// moveVotesInPartitions injects faults for 30 s. Later it kills a voter, and expects three living
// voters before that node returns.
func (w *world) moveVotesInPartitions() {
	w.votes = &voteWorld{stopping: map[NodeID]int{}, lastUp: map[NodeID]int64{}, replacing: map[uint64]bool{}}
	for at := 2 * second; at < 30*second; at += w.between(second, 5*second) {
		w.after(at, w.disturbVoters)
	}
	w.after(30*second, func() { w.rates.drop, w.rates.tail, w.rates.late, w.rates.moveCrash = 0, 0, 0, 0 })
	w.after(46*second, func() {
		n := w.node(w.log.newest().voters[0])
		if n.up {
			n.crash()
		}
	})
	w.after(simFaults-ms, func() {
		voters := w.log.newest().voters
		if len(voters) != simVoters || slices.ContainsFunc(voters, func(id NodeID) bool { return !w.node(id).up }) {
			w.fail("the voters are %v, want %d that are up", voters, simVoters)
		}
	})
}

// disturbVoters stops or kills one, two or all nodes. A partition or a new leader often follows
// while the votes move.
func (w *world) disturbVoters() {
	voters := w.log.newest().voters
	voter := func() *simNode { return w.node(voters[w.rng.IntN(len(voters))]) }
	switch w.rng.IntN(6) {
	case 0:
		for _, n := range w.nodes {
			w.after(w.between(0, 500*ms), func() { w.stop(n) })
		}
	case 1:
		w.stop(voter())
		w.stop(voter())
	case 2:
		if n := voter(); n.up {
			n.crash()
			w.after(w.between(4*second, 10*second), n.start)
		}
	default:
		w.stop(voter())
	}
	w.after(w.between(0, 500*ms), func() {
		n, friend := w.nodes[w.rng.IntN(len(w.nodes))], voter()
		switch w.rng.IntN(4) {
		case 0:
			if w.canLead(friend) {
				w.setLeader(friend)
			}
		case 1, 2:
			long := w.between(second, 8*second)
			for _, other := range w.nodes {
				if other != friend {
					w.cut(n, other, long)
					w.cut(other, n, long)
				}
			}
		}
	})
}

// stop ends n's process once it has no vote, or after simVoteWait. The node restarts within 5 s.
func (w *world) stop(n *simNode) {
	if !n.up || w.isStopping(n) {
		return
	}
	w.votes.stopping[n.id] = n.process
	until := w.now + simVoteWait
	n.loop(100*ms, func() {
		if w.now > until || !slices.Contains(n.view().voters, n.id) {
			n.crash()
			w.after(w.between(0, 5*second), n.start)
		}
	})
}

func (w *world) isStopping(n *simNode) bool { return w.votes.stopping[n.id] == n.process }

// checkVoters checks the number of voters after a change, and records whether the change replaces a
// voter.
func (w *world) checkVoters() {
	before, now := w.log.states[w.log.last()-1], w.log.newest()
	if n := len(now.voters); n < simVoters-1 || n > simVoters+1 {
		w.fail("%d voters, want %d or one more or less", n, simVoters)
	}
	// No operator promotes a node here, so every extra voter is a replacement.
	w.votes.replacing[now.votersIndex] = len(now.voters) > len(before.voters)
}

// moveVotes takes the leader's next step towards healthy voters.
func (n *simNode) moveVotes() {
	w, view := n.w, n.view()
	var nodes []votes.Node
	for _, other := range w.nodes {
		if view.Epoch(other.id) != 0 {
			w.votes.lastUp[other.id] = w.now
		}
		nodes = append(nodes, votes.Node{
			ID: string(other.id), Epoch: view.Epoch(other.id), Votes: slices.Contains(view.voters, other.id), Leads: other == n,
			Current:  other == n || other.up && w.connected(n, other),
			Stopping: w.isStopping(other), Lost: w.now-w.votes.lastUp[other.id] > simLostAfter,
		})
	}
	action, chosen := votes.Next(nodes, simVoters, w.votes.replacing[view.votersIndex])
	n.node.WantChange(action != votes.None)
	if action == votes.None || len(n.node.ChangeBlockedBy()) > 0 {
		return
	}
	id, set := NodeID(chosen.ID), slices.Clone(view.voters)
	switch action {
	case votes.Promote:
		w.propose(n, votersEntry{from: view.votersIndex, set: append(set, id)})
	case votes.Demote:
		w.propose(n, votersEntry{from: view.votersIndex, set: slices.DeleteFunc(set, func(v NodeID) bool { return v == id })})
	default:
		if w.leader == n && w.canLead(w.node(id)) {
			w.setLeader(w.node(id))
		}
	}
}
