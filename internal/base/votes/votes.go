// Package votes chooses the next change of a cluster's Raft voters. It is a pure function of what
// the leader knows, so that the lease simulator can run it. The caller decides when a change is
// safe.
//
// A change needs a table test, and must pass the simulator in cluster/lease.
package votes

import (
	"cmp"
	"slices"
)

// Node describes a server of the Raft configuration, as the leader sees it.
type Node struct {
	ID    string
	Zone  string // the failure zone, or empty
	Epoch uint64 // Raft log index of the node's registration; 0 if it is down or has never registered

	Votes    bool
	Leads    bool
	Current  bool // the node answers the leader and has nearly all of the Raft log
	Stopping bool // the node has announced that it stops
	Draining bool // the node is being drained, so it is slow or may be removed soon
	Lost     bool // the node has been down for so long that its vote should move
}

func (n Node) healthy() bool { return n.Epoch != 0 && n.Current && !n.Stopping }
func (n Node) leaving() bool { return n.Epoch != 0 && n.Current && n.Stopping }

// Action is a kind of step that the leader takes.
type Action int

// The results of Next.
const (
	None     Action = iota
	Promote         // make the node a voter
	Demote          // make the node a non-voter
	Transfer        // make the node the leader, so that it can demote the present one
)

// Next returns the leader's next step and the node to which it applies. want is the least number of
// voters. replacing is true if the last change added a voter while another was stopping or down, or one
// that Spreads. It distinguishes a move that is half done from an extra voter that an operator has promoted.
func Next(nodes []Node, want int, replacing bool) (Action, Node) {
	var voters, spares []Node
	for _, n := range nodes {
		if n.Votes {
			voters = append(voters, n)
		} else if n.healthy() {
			spares = append(spares, n)
		}
	}
	if replacing && len(voters) > want {
		return shrink(voters)
	}
	if len(spares) == 0 {
		return None, Node{}
	}
	staying := slices.DeleteFunc(slices.Clone(voters), func(n Node) bool { return !n.healthy() })
	// The oldest registration belongs to the node that has run longest without a failure.
	spare := slices.MinFunc(spares, func(a, b Node) int {
		crowd := cmp.Compare(inZone(staying, a.Zone), inZone(staying, b.Zone))
		return cmp.Or(compare(a.Draining, b.Draining), crowd, cmp.Compare(a.Epoch, b.Epoch))
	})
	// If a voter is about to stop, the majority may not last until a dead voter counts as lost.
	leaving := slices.ContainsFunc(voters, Node.leaving)
	lost := slices.ContainsFunc(voters, func(n Node) bool { return n.Epoch == 0 && (n.Lost || leaving) })
	switch {
	case lost && len(voters) == want:
		// Demote first. A promotion would enlarge the majority while one voter is dead.
		return shrink(voters)
	case lost, leaving, len(voters) < want:
		return Promote, spare
	case len(staying) == len(voters) && !spare.Draining && Spreads(voters, spare.Zone):
		return Promote, spare
	}
	return None, Node{}
}

// Spreads reports whether moving a vote to a node in zone would spread the votes more evenly. That is
// unknown while a zone is missing, as it is just after a node's first start.
func Spreads(voters []Node, zone string) bool {
	most := 0
	for _, n := range voters {
		if n.Zone == "" {
			return false
		}
		most = max(most, inZone(voters, n.Zone))
	}
	return zone != "" && inZone(voters, zone)+1 < most
}

func inZone(nodes []Node, zone string) (count int) {
	for _, n := range nodes {
		if zone != "" && n.Zone == zone {
			count++
		}
	}
	return count
}

// shrink returns the step that takes away the least useful vote, if the other voters that answer
// are a majority without it.
func shrink(voters []Node) (Action, Node) {
	slices.SortFunc(voters, func(a, b Node) int {
		return cmp.Or(
			compare(b.Epoch == 0, a.Epoch == 0), compare(b.Lost, a.Lost), compare(b.Stopping, a.Stopping),
			cmp.Compare(inZone(voters, b.Zone), inZone(voters, a.Zone)),
			compare(a.Leads, b.Leads), compare(a.Current, b.Current), cmp.Compare(b.Epoch, a.Epoch),
		)
	})
	worst, rest := voters[0], voters[1:]
	current := 0
	for _, n := range rest {
		if n.Current && n.Epoch != 0 {
			current++
		}
	}
	if current <= len(rest)/2 {
		return None, Node{}
	}
	if !worst.Leads {
		return Demote, worst
	}
	// A leader never demotes itself. If it crashed as the only node with that entry, it would
	// neither run for election nor vote for a node with a shorter Raft log.
	if i := slices.IndexFunc(rest, Node.healthy); i >= 0 && worst.Stopping {
		return Transfer, rest[i]
	}
	return None, Node{}
}

// compare orders false before true.
func compare(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}
