package lease

import (
	"fmt"
	"slices"
	"testing"
)

// This file simulates --auto-replace and --auto-remove. The old node may be dead, paused or cut off,
// and always comes back with its data.

// retireEntry deletes a member that is down. A replaced node cannot register again.
type retireEntry struct {
	node     NodeID
	replaced bool
}

func (e retireEntry) apply(s *state, index uint64) bool {
	m, ok := s.members[e.node]
	if !ok || m.epoch != 0 || !(removeEntry{node: e.node}).apply(s, index) {
		return false
	}
	if !e.replaced {
		delete(s.members, e.node)
	}
	return true
}

// TestSimulationRetiresMembers replaces and removes members during random faults and partitions.
func TestSimulationRetiresMembers(t *testing.T) {
	var replaced, expired int
	seeds := max(simSeeds(t)/10, 10)
	for seed := range seeds {
		w := newWorld(seed+1, mutant{scenario: []scenario{chaosScenario, partitionScenario}[seed%2]})
		for at := 5 * second; at < simFaults-10*second; at += 12 * second {
			w.after(at, func() { w.replace(w.failMember(), &replaced) })
			w.after(at+6*second, func() { w.failMember() })
		}
		w.every(second, func() { w.expire(&expired) })
		if err := w.run(); err != nil {
			t.Error(err)
		}
	}
	t.Logf("%d seeds: %d members replaced, %d expired", seeds, replaced, expired)
	if replaced == 0 || expired == 0 {
		t.Error("some kinds of removal never occurred in the simulation")
	}
}

// failMember kills, pauses or cuts off a node for 3 to 8 s, and returns it.
func (w *world) failMember() *simNode {
	n, long := w.nodes[w.rng.IntN(len(w.nodes))], w.between(3*second, 8*second)
	switch kind := w.rng.IntN(3); {
	case kind == 0 && n.up:
		n.crash()
		w.after(long, n.start)
	case kind == 1:
		w.pause(n, long)
	default:
		w.isolate(n, long, true, true)
	}
	return n
}

// replace waits until old is down, takes its vote, removes it, and starts a node without data.
func (w *world) replace(old *simNode, count *int) {
	voted := slices.Contains(w.wanted, old.id)
	var try func()
	try = func() {
		if w.log.newest().members[old.id].removed {
			*count++
			if next := w.addNode(); voted {
				w.toggleVoter(next.id)
			}
			return
		}
		if l := w.leader; l != nil && l.leads && !w.healed && l.view().Epoch(old.id) == 0 {
			if slices.Contains(w.wanted, old.id) {
				w.toggleVoter(old.id)
			}
			w.propose(l, retireEntry{node: old.id, replaced: true})
		}
		w.after(250*ms, try)
	}
	if !w.log.newest().members[old.id].removed {
		try()
	}
}

// addNode starts a new node.
func (w *world) addNode() *simNode {
	n := &simNode{w: w, index: len(w.nodes), id: NodeID(fmt.Sprintf("node-%d", len(w.nodes)))}
	w.nodes = append(w.nodes, n)
	for i := range w.cuts {
		w.cuts[i] = append(w.cuts[i], 0)
	}
	w.cuts = append(w.cuts, make([]int64, len(w.nodes)))
	n.start()
	return n
}

// expire lets the leader remove the members that it sees down. Such a node then gets no Raft
// entries for up to 3 s, until it is admitted again.
func (w *world) expire(count *int) {
	l := w.leader
	if l == nil || !l.leads || w.healed {
		return
	}
	for _, n := range w.nodes {
		if l.view().Epoch(n.id) != 0 {
			continue
		}
		w.proposeThen(l, retireEntry{node: n.id}, func(applied bool) {
			if applied && !w.healed {
				*count++
				n.detachedUntil = w.now + w.between(0, 3*second)
				n.recordFault(n.detachedUntil - w.now)
			}
		})
	}
}
