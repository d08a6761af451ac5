package lease

import "slices"

// scenario selects the pattern of faults in a simulation run.
type scenario int

const (
	anyScenario scenario = iota // the seed selects the scenario
	chaosScenario
	partitionScenario
	votersScenario
	handoverScenario
	crashScenario
	movingVotesScenario
)

func pickScenario(tenth int) scenario {
	return [10]scenario{votersScenario, partitionScenario, partitionScenario, chaosScenario, chaosScenario, chaosScenario, handoverScenario, handoverScenario, crashScenario, crashScenario}[tenth]
}

func (s scenario) start(w *world) {
	switch s {
	case partitionScenario:
		w.rates.faultEvery = 5 * second
		w.chaos()
		w.partitionAndRestart()
	case votersScenario:
		w.changeVotersInPartition()
	case movingVotesScenario:
		w.moveVotesInPartitions()
	case handoverScenario:
		w.rates.moveEvery, w.rates.moveCrash, w.rates.late = 200*ms, 0.05, 0.3
		w.chaos()
	case crashScenario:
		w.rates.tail, w.rates.drop = 0, 0
		w.singleCrashes()
	default:
		w.chaos()
	}
}

// singleCrashes crashes a random node every 5 to 8 s, which leaves time to restore the replicas.
func (w *world) singleCrashes() {
	w.after(w.between(5*second, 8*second), func() {
		if !w.healed {
			w.crash(w.nodes[w.rng.IntN(len(w.nodes))])
			w.singleCrashes()
		}
	})
}

// heal stops injecting faults, repairs the network and restarts crashed nodes.
func (w *world) heal() {
	w.healed = true
	w.rates = faultRates{faultEvery: second, moveEvery: second}
	for _, n := range w.nodes {
		clear(w.cuts[n.index])
		n.detachedUntil, n.pausedUntil = 0, min(n.pausedUntil, w.now)
		// Count the node as faulty until now, because messages in flight may still be delayed.
		n.recordFault(0)
		w.after(0, n.start)
	}
}

// chaos injects random faults at random intervals until heal is called.
func (w *world) chaos() {
	w.after(w.exponential(w.rates.faultEvery), func() {
		if w.healed {
			return
		}
		w.fault(w.nodes[w.rng.IntN(len(w.nodes))])
		w.chaos()
	})
}

// partitionAndRestart repeatedly cuts a voter x off from the leader and some other nodes. Meanwhile
// it restarts a second voter p, so that p forgets whether it granted a lease to x or voted for a
// takeover of x's slots.
func (w *world) partitionAndRestart() {
	if w.healed {
		return
	}
	w.after(w.between(2*second, 6*second), w.partitionAndRestart)
	voters := w.log.newest().voters
	x, p := w.node(voters[w.rng.IntN(len(voters))]), w.node(voters[w.rng.IntN(len(voters))])
	if w.leader == nil || x == w.leader || p == w.leader || p == x {
		return
	}
	w.stats.cuts++
	long := w.between(3*second, 7*second)
	w.cut(x, w.leader, long)
	w.cut(w.leader, x, long)
	until := w.between(300*ms, 2500*ms)
	if w.chance(0.6) {
		w.cut(x, p, until)
	}
	for _, n := range w.nodes {
		if n != p && w.chance(0.5) {
			w.cut(x, n, w.between(until, long))
			w.cut(n, x, w.between(until, long))
		}
	}
	if w.chance(0.5) {
		late := w.rates.late
		w.rates.late = 0.8
		w.after(until, func() { w.rates.late = late })
	}
	w.after(until, func() {
		if p.up && w.chance(0.9) {
			w.stats.crashes++
			p.crash()
			w.after(w.between(0, 100*ms), p.start)
		}
	})
}

func (w *world) fault(n *simNode) {
	other := w.nodes[w.rng.IntN(len(w.nodes))]
	switch w.rng.IntN(20) {
	case 0, 1, 2, 3:
		w.crash(n)
	case 4, 5, 6:
		w.pause(n, w.between(50*ms, 3*second))
	case 7, 8, 9:
		w.stats.cuts++
		w.cut(n, other, w.between(200*ms, 6*second))
	case 10, 11:
		w.isolate(n, w.between(200*ms, 6*second), true, true)
	case 12:
		w.isolate(n, w.between(200*ms, 6*second), true, false)
	case 13:
		w.isolate(n, w.between(200*ms, 6*second), false, true)
	case 14:
		if w.canLead(n) {
			w.setLeader(n)
		}
	case 15, 16:
		n.setRate()
	case 17, 18:
		w.toggleVoter(n.id)
	case 19:
		if view := w.log.newest(); w.chance(0.2) && len(view.registered) > 3 {
			w.propose(n, removeEntry{node: n.id})
		}
	}
}

// crash kills the node's process and restarts it within 6 s. In one of ten crashes, a simulated
// operator forces a takeover.
func (w *world) crash(n *simNode) {
	if !n.up {
		return
	}
	w.stats.crashes++
	epoch := w.log.newest().Epoch(n.id)
	n.crash()
	if w.chance(0.1) && w.leader != nil && epoch != 0 {
		t := w.leader.takeOver(TakeOver{Node: n.id, Epoch: epoch})
		t.operator = true
		w.propose(w.leader, t)
	}
	down := w.between(0, 300*ms)
	if w.chance(0.5) {
		down = w.between(0, 6*second)
	}
	w.after(down, n.start)
}

func (w *world) pause(n *simNode, d int64) {
	if n.up && !w.healed {
		w.stats.pauses++
		n.pausedUntil = max(n.pausedUntil, w.now+d)
		n.recordFault(d)
	}
}

// isolate blocks a node's outgoing messages, incoming messages or both for the duration d.
func (w *world) isolate(n *simNode, d int64, out, in bool) {
	w.stats.cuts++
	for _, other := range w.nodes {
		if out {
			w.cut(n, other, d)
		}
		if in {
			w.cut(other, n, d)
		}
	}
}

// toggleVoter adds a node to the desired voter set, or removes it unless it is the last voter.
func (w *world) toggleVoter(id NodeID) {
	if i := slices.Index(w.wanted, id); i < 0 {
		w.wanted = append(slices.Clone(w.wanted), id)
	} else if len(w.wanted) > 1 {
		w.wanted = slices.Delete(slices.Clone(w.wanted), i, i+1)
	}
}

// changeVotersInPartition runs the case that makes unchecked voter changes unsafe. Of the voters a,
// b and c, a can reach only c. Then d is added and c is removed, so the old and the new voter set
// have disjoint majorities.
func (w *world) changeVotersInPartition() {
	for len(w.nodes) < 4 {
		w.nodes = append(w.nodes, &simNode{w: w, index: len(w.nodes), id: "node-3"})
		n := w.nodes[len(w.nodes)-1]
		w.after(0, n.start)
	}
	w.cuts = nil
	for range w.nodes {
		w.cuts = append(w.cuts, make([]int64, len(w.nodes)))
	}
	w.rates.drop, w.rates.tail, w.rates.late = 0, 0, 0
	first := []NodeID{w.nodes[0].id, w.nodes[1].id, w.nodes[2].id}
	w.wanted = first
	order := w.rng.Perm(3)
	a, b, c, d := w.nodes[order[0]], w.nodes[order[1]], w.nodes[order[2]], w.nodes[3]
	w.after(8*second, func() {
		for _, n := range w.nodes {
			if n != c {
				w.cut(a, n, 20*second)
				w.cut(n, a, 20*second)
			}
		}
		w.setLeader(b)
		w.wanted = []NodeID{a.id, b.id, c.id, d.id}
	})
	w.after(w.between(10*second, 12*second), func() { w.wanted = []NodeID{a.id, b.id, d.id} })
	w.after(35*second, w.chaos)
}
