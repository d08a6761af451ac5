package cluster

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/raftfsm"
)

// Rebalancing gives an equal number of slots to each member that accepts slots.

const (
	moveBatch = 1024    // maximum slots per handover, but see mostSlots; other slots are served meanwhile
	moveBytes = 1 << 20 // maximum bucket memory per handover, unless a single slot is larger
	moveEvery = 250 * time.Millisecond
	moveAfter = 2 * time.Second // how long the membership must be stable before slots move

	maxMoveBackoff = 4 * time.Second // longest retry interval after failed handovers
)

// rebalancer carries out this node's part of the rebalance plan. Only its own goroutine uses it.
type rebalancer struct {
	n *Node
	// large has the size of each slot that was too big to send. Such a slot is skipped until it
	// shrinks, because each attempt blocks requests.
	large map[uint16]int64
}

// run hands over this node's slots whenever the rebalance plan requires it.
func (r *rebalancer) run() {
	n := r.n
	var up []string
	since, every, leaving := n.cfg.Now(), n.scaled(moveEvery), n.departure.announced
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-time.After(every):
		case <-leaving:
			// Drain has closed the channel. Ignore it from now on, or this loop would spin.
			leaving = nil
		}
		view := n.raft.View()
		if now := acceptingMembers(view); !slices.Equal(now, up) {
			up, since = now, n.cfg.Now()
		}
		if self, _ := view.Member(n.raft.ID()); self.Takes() && n.cfg.Now().Sub(since) < n.scaled(moveAfter) {
			continue
		}
		if r.moveAll() {
			every = n.scaled(moveEvery)
		} else {
			// Retry failed handovers less often, because each one blocks the slots' requests.
			every = min(2*every, n.scaled(maxMoveBackoff))
		}
		if len(planRebalance(view, nil)) == 0 {
			n.awaitView(n.ctx, view.Index+1) // Drain writes an entry too
		}
	}
}

// moveAll performs this node's planned handovers, and returns false if they should be retried
// later. It skips members that refuse slots, so that one full node does not block the rest.
func (r *rebalancer) moveAll() bool {
	n := r.n
	refused := r.unreachableHeirs()
	for n.ctx.Err() == nil {
		to, slots := r.nextMove(n.raft.View(), refused)
		if len(slots) == 0 {
			break
		}
		err := n.handovers.handOver(to, slots)
		if err == nil {
			continue
		}
		n.cfg.Log.Warn("slots could not be moved; retrying", "to", to.Name, "slots", len(slots), "err", err)
		switch {
		case errors.Is(err, bus.ErrTooLong):
			for _, s := range slots {
				r.large[s.Slot] = n.cfg.Weigh(s.Slot)
			}
		case bus.CallRefused(err):
			refused[to.ID] = true
		default:
			return false
		}
	}
	return len(refused) == 0
}

// unreachableHeirs returns the members that a draining node cannot give slots to. The others then get all of its
// slots, and pass some on.
func (r *rebalancer) unreachableHeirs() map[string]bool {
	view, ids := r.n.raft.View(), map[string]bool{}
	if self, _ := view.Member(r.n.raft.ID()); self.Draining() {
		for _, m := range r.n.membersIn(view, "") {
			if m.Takes() && !m.Alive && m.Late {
				ids[m.ID] = true
			}
		}
	}
	return ids
}

// membersUp returns the IDs of the members that have not been declared down, in the order of their names.
func membersUp(view *raftfsm.View) (ids []string) {
	for _, m := range view.Members() {
		if m.Epoch != 0 {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// acceptingMembers returns the sorted IDs of the members that accept slots.
func acceptingMembers(view *raftfsm.View) (ids []string) {
	for _, m := range view.Members() {
		if m.Takes() {
			ids = append(ids, m.ID)
		}
	}
	slices.Sort(ids)
	return ids
}

// Transfer is one step of a rebalance plan: a number of slots move between two members.
type Transfer struct {
	From, To string // IDs in the plan, and names in the result of Node.Transfers
	Slots    int
}

// planRebalance returns the smallest transfers that spread all slots evenly over the members that
// accept slots. If rebalancing is not on, it only empties the members that accept none. Every node
// calculates the same plan. The members in without and their slots are ignored.
func planRebalance(view *raftfsm.View, without map[string]bool) (all []Transfer) {
	ids := slices.DeleteFunc(acceptingMembers(view), func(id string) bool { return without[id] })
	if len(ids) == 0 {
		return nil
	}
	type node struct {
		id      string
		surplus int // slots above the node's target; negative if it has too few
	}
	var nodes []node
	owned := 0
	for _, id := range membersUp(view) {
		if !without[id] {
			owned += view.Owned(id)
			nodes = append(nodes, node{id, view.Owned(id)})
		}
	}
	// If the slots do not divide evenly, the nodes with the most slots keep one extra each.
	slices.SortFunc(nodes, func(a, b node) int {
		return cmp.Or(b.surplus-a.surplus, strings.Compare(a.id, b.id))
	})
	each, odd := owned/len(ids), owned%len(ids)
	for i := range nodes {
		if slices.Contains(ids, nodes[i].id) {
			nodes[i].surplus -= each
			if odd > 0 {
				nodes[i].surplus--
				odd--
			}
			if view.Balance != raftfsm.BalanceOn {
				nodes[i].surplus = min(nodes[i].surplus, 0)
			}
		}
	}
	for i := range nodes {
		for k := range nodes {
			n := min(nodes[i].surplus, -nodes[k].surplus)
			if n > 0 {
				nodes[i].surplus -= n
				nodes[k].surplus += n
				all = append(all, Transfer{nodes[i].id, nodes[k].id, n})
			}
		}
	}
	return all
}

// nextMove returns the receiver and the slots of this node's next planned handover.
func (r *rebalancer) nextMove(view *raftfsm.View, refused map[string]bool) (to raftfsm.Member, all []raftfsm.SlotVersion) {
	n := r.n
	self := n.raft.ID()
	if !n.MayAnswer() {
		return to, nil
	}
	for _, t := range planRebalance(view, refused) {
		if t.From != self || !n.Alive(t.To) {
			continue
		}
		to, _ = view.Member(t.To)
		number, count := view.NodeNumber(self), min(t.Slots, mostSlots(view, self))
		// Take the highest slots, so that the remaining ones stay contiguous. Those with gaps go last, because the
		// receipts of their requests with ONCE stay behind.
		var withGaps []raftfsm.SlotVersion
		for slot := slots - 1; slot >= 0 && len(all) < count; slot-- {
			owner, version := view.OwnerNumber(uint16(slot))
			weight, wasLarge := r.large[uint16(slot)]
			switch gaps := view.Gaps(uint16(slot)); {
			case owner != number, gaps.Awaits(to.ID):
			case wasLarge && n.cfg.Weigh(uint16(slot)) >= weight*9/10:
			case len(gaps.Versions()) > 0:
				withGaps = append(withGaps, raftfsm.SlotVersion{Slot: uint16(slot), Version: version})
			default:
				all = append(all, raftfsm.SlotVersion{Slot: uint16(slot), Version: version})
			}
		}
		if all = append(all, withGaps...); len(all) == 0 {
			continue
		}
		all = n.handovers.limitBySize(all[:min(count, len(all))])
		slices.SortFunc(all, func(a, b raftfsm.SlotVersion) int { return cmp.Compare(a.Slot, b.Slot) })
		return to, all
	}
	return to, nil
}

// mostSlots returns how many slots one handover from a member may have. Each handover takes three round trips, and a
// member that is drained for being slow serves none of its slots in time meanwhile. So only moveBytes limits that one.
func mostSlots(view *raftfsm.View, from string) int {
	if m, _ := view.Member(from); m.Slow {
		return slots
	}
	return moveBatch
}

// Transfers returns the handovers that are still needed to balance the slots.
func (n *Node) Transfers() (all []Transfer) {
	if n.bus == nil {
		return nil
	}
	for _, t := range planRebalance(n.raft.View(), nil) {
		all = append(all, Transfer{n.nameOf(t.From), n.nameOf(t.To), t.Slots})
	}
	return all
}
