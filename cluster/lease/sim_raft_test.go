package lease

import "slices"

// This file replaces Raft in the simulator. A proposal commits quickly, late or never, but all
// nodes see the same order. Nodes apply entries when the leader can reach them. A deposed leader
// may keep acting as leader for seconds.

// canLead reports whether n is a running voter that reaches a majority of the voters.
func (w *world) canLead(n *simNode) bool {
	voters := w.log.newest().voters
	if !n.up || n.pausedUntil > w.now || n.detachedUntil > w.now || !slices.Contains(voters, n.id) {
		return false
	}
	reached := 0
	for _, id := range voters {
		if v := w.node(id); v == n || v.up && v.pausedUntil <= w.now && w.connected(n, v) {
			reached++
		}
	}
	return reached >= quorum(len(voters))
}

// elect picks a new leader if there is none, or if the leader has been down or without a majority
// for 0.5 to 1.5 s.
func (w *world) elect() {
	if w.leader != nil && w.canLead(w.leader) && w.leader.process == w.leadProcess {
		w.leaderFailedAt = 0
		return
	}
	if w.leaderFailedAt == 0 {
		w.leaderFailedAt = w.now
	}
	if w.leader != nil && w.now-w.leaderFailedAt < w.between(500*ms, 1500*ms) {
		return
	}
	for _, i := range w.rng.Perm(len(w.nodes)) {
		if w.canLead(w.nodes[i]) {
			w.setLeader(w.nodes[i])
			return
		}
	}
}

// setLeader makes n the leader; n first applies all committed entries. The previous leader steps
// down up to 5 s later.
func (w *world) setLeader(n *simNode) {
	if old := w.leader; old != nil && old != n {
		process := old.process
		w.after(w.between(0, 5*second), func() {
			old.whenAwake(func() {
				if old.process == process && w.leader != old {
					old.leads = false
					old.node.Follow()
				}
			})
		})
	}
	w.leader, w.leadProcess, w.leaderFailedAt = n, n.process, 0
	process := n.process
	w.after(w.between(0, 100*ms), func() {
		n.whenAwake(func() {
			if n.process == process && w.leader == n && !n.leads {
				n.advance(w.log.last())
				n.leads = true
				n.node.Lead(n.clock())
				n.setTimer()
			}
		})
	})
}

// propose commits an entry quickly, late or never. The entry may commit even if n reaches no
// working leader, because real Raft may already have stored it.
func (w *world) propose(n *simNode, e entry) { w.proposeThen(n, e, func(bool) {}) }

// proposeThen is like propose. If the entry commits, it calls then with whether the entry took
// effect.
func (w *world) proposeThen(n *simNode, e entry, then func(applied bool)) {
	good := w.leader != nil && w.canLead(w.leader) && (n == w.leader || w.connected(n, w.leader))
	switch {
	case good && !w.chance(w.rates.late):
		w.after(w.between(ms/2, 15*ms), func() { then(w.commit(e)) })
		if w.chance(0.03) {
			w.after(w.between(0, 4*second), func() { w.commit(e) })
		}
	case w.chance(0.5):
		w.after(w.between(0, 4*second), func() { then(w.commit(e)) })
	}
}

// commit appends an entry to the Raft log, notifies the nodes and reports whether it took effect.
func (w *world) commit(e entry) bool {
	if !w.log.commit(e) {
		return false
	}
	w.slots.checkOwners()
	w.slots.recordSlotChanges()
	switch e := e.(type) {
	case takeOverEntry:
		w.stats.takeOvers++
		if e.operator {
			w.stats.forced++
		}
	case registerEntry:
		w.stats.registrations++
	case votersEntry:
		w.stats.voterChanges++
		if w.votes != nil {
			w.checkVoters()
		} else {
			w.detachRemovedVoters(e.set)
		}
	case removeEntry:
		w.stats.removed++
	case moveEntry:
		if e.from == e.to {
			w.stats.aborts++
		} else {
			w.stats.moves++
		}
	}
	for _, n := range w.nodes {
		if n.up && n.pausedUntil <= w.now {
			n.catchUp()
		}
	}
	return true
}

// detachRemovedVoters usually withholds the Raft log from a removed voter for 2 to 15 s, so that
// the node does not learn of its removal. The node then continues as a non-voter.
func (w *world) detachRemovedVoters(set []NodeID) {
	for _, n := range w.nodes {
		before := w.log.states[w.log.last()-1].voters
		if !w.healed && slices.Contains(before, n.id) && !slices.Contains(set, n.id) && w.chance(0.7) {
			n.detachedUntil = w.now + w.between(2*second, 15*second)
			n.recordFault(n.detachedUntil - w.now)
		}
	}
}

// catchUp applies the missing Raft entries after a network delay, if the leader can reach n.
func (n *simNode) catchUp() {
	w := n.w
	if w.leader == nil || n.detachedUntil > w.now || n != w.leader && !w.reachable(w.leader, n) {
		return
	}
	to, process := w.log.last(), n.process
	if to == n.applied {
		return
	}
	w.after(w.delay(), func() {
		n.whenAwake(func() {
			if n.process == process {
				n.advance(to)
			}
		})
	})
}

// lead assigns unowned slots and proposes the next voter change, if n considers itself the leader.
func (n *simNode) lead() {
	if !n.leads {
		return
	}
	n.assign()
	if n.w.votes != nil {
		n.moveVotes()
		return
	}
	view := n.view()
	wanted := slices.DeleteFunc(slices.Clone(n.w.wanted), func(id NodeID) bool { return view.members[id].removed })
	next := nextVoters(view.voters, wanted)
	n.node.WantChange(next != nil)
	if next != nil && len(n.node.ChangeBlockedBy()) == 0 {
		n.w.propose(n, votersEntry{from: view.votersIndex, set: next})
	}
}

// nextVoters returns have with one voter added or removed to approach want, or nil if no change is
// possible or needed.
func nextVoters(have, want []NodeID) []NodeID {
	for _, id := range want {
		if !slices.Contains(have, id) {
			return append(slices.Clone(have), id)
		}
	}
	for i, id := range have {
		if !slices.Contains(want, id) && len(have) > 1 {
			return slices.Delete(slices.Clone(have), i, i+1)
		}
	}
	return nil
}
