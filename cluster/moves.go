package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/cluster/lease"
	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/report/activity"
)

// Rebalancing gives an equal number of slots to each member that accepts slots.

const (
	moveBatch = 1024    // maximum slots per handover, but see mostSlots; other slots are served meanwhile
	moveBytes = 1 << 20 // maximum bucket memory per handover, unless a single slot is larger
	moveEvery = 250 * time.Millisecond
	moveAfter = 2 * time.Second // how long the membership must be stable before slots move

	maxMoveBackoff = 4 * time.Second // longest retry interval after failed handovers
)

// moveLoop hands over this node's slots whenever the rebalance plan requires it.
func (n *Node) moveLoop(l *leaseLoop) {
	if n.cfg.Copy == nil {
		return
	}
	var up []string
	since, every, leaving := n.cfg.Now(), n.scaled(moveEvery), n.leaving
	large := map[uint16]int64{}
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
		if n.moveAll(l, large) {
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
// later. It skips members that refuse slots, so that one full node does not block the rest. large
// records the size of slots that were too big to send. They are skipped until they shrink, because
// each attempt blocks requests.
func (n *Node) moveAll(l *leaseLoop, large map[uint16]int64) bool {
	refused := n.unreachableHeirs()
	for n.ctx.Err() == nil {
		to, slots := n.nextMove(n.raft.View(), refused, large)
		if len(slots) == 0 {
			break
		}
		err := n.handOver(l, to, slots)
		if err == nil {
			continue
		}
		n.cfg.Log.Warn("slots could not be moved; retrying", "to", to.Name, "slots", len(slots), "err", err)
		var refusedErr *bus.CallRefusedError
		switch {
		case errors.Is(err, bus.ErrTooLong):
			for _, s := range slots {
				large[s.Slot] = n.cfg.Weigh(s.Slot)
			}
		case errors.As(err, &refusedErr):
			refused[to.ID] = true
		default:
			return false
		}
	}
	return len(refused) == 0
}

// unreachableHeirs returns the members that a draining node cannot give slots to. The others then get all of its
// slots, and pass some on.
func (n *Node) unreachableHeirs() map[string]bool {
	view, ids := n.raft.View(), map[string]bool{}
	if self, _ := view.Member(n.raft.ID()); self.Draining() {
		for _, m := range n.membersIn(view, "") {
			if m.Takes() && !m.Alive && m.Late {
				ids[m.ID] = true
			}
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

// transfer is one step of a rebalance plan: count slots move between two nodes.
type transfer struct {
	from, to string
	count    int
}

// planRebalance returns the smallest transfers that spread all slots evenly over the members that
// accept slots. If rebalancing is not on, it only empties the members that accept none. Every node
// calculates the same plan. The members in without and their slots are ignored.
func planRebalance(view *raftfsm.View, without map[string]bool) (all []transfer) {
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
	for _, m := range view.Members() {
		if m.Epoch != 0 && !without[m.ID] {
			owned += view.Owned(m.ID)
			nodes = append(nodes, node{m.ID, view.Owned(m.ID)})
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
				all = append(all, transfer{nodes[i].id, nodes[k].id, n})
			}
		}
	}
	return all
}

// nextMove returns the receiver and the slots of this node's next planned handover.
func (n *Node) nextMove(view *raftfsm.View, refused map[string]bool, large map[uint16]int64) (to raftfsm.Member, all []raftfsm.SlotVersion) {
	self := n.raft.ID()
	if !n.MayAnswer() {
		return to, nil
	}
	for _, t := range planRebalance(view, refused) {
		if t.from != self || !n.Alive(t.to) {
			continue
		}
		to, _ = view.Member(t.to)
		number, count := view.NodeNumber(self), min(t.count, mostSlots(view, self))
		// Take the highest slots, so that the remaining ones stay contiguous. Those with gaps go last, because the
		// receipts of their requests with ONCE stay behind.
		var withGaps []raftfsm.SlotVersion
		for slot := slots - 1; slot >= 0 && len(all) < count; slot-- {
			owner, version := view.OwnerNumber(uint16(slot))
			weight, wasLarge := large[uint16(slot)]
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
		all = n.limitBySize(all[:min(count, len(all))])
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

// limitBySize returns the longest prefix of the slots that fits into moveBytes, but at least one
// slot.
func (n *Node) limitBySize(all []raftfsm.SlotVersion) []raftfsm.SlotVersion {
	left := int64(moveBytes)
	for i, s := range all {
		if left -= n.cfg.Weigh(s.Slot); left < 0 && i > 0 {
			return all[:i]
		}
	}
	return all
}

// ErrNobody is returned by Drain if all other members are stopping or unreachable. The node then
// keeps its slots, and their buckets stay on its disk.
var ErrNobody = errors.New("no other node can take the slots")

const (
	announceStopWait = 250 * time.Millisecond // how long the last node tries to record its stop in the Raft log
	noPeerWait       = 500 * time.Millisecond // how long Drain waits if no remaining member responds
	noLeaderWait     = 3 * time.Second        // how long Drain waits without a Raft leader
)

// Drain prepares the node to stop. It hands over the node's slots and waits until other members
// have replaced it as a replica and as a voter, or until ctx ends. After an error some slots remain,
// and other members may take them over as after a crash.
func (n *Node) Drain(ctx context.Context) error {
	if n.bus == nil || !n.cfg.Shared || n.raft.Epoch() == 0 || n.must(activity.Quit) {
		return nil
	}
	n.stops.Store(true)
	self, _ := n.raft.View().Member(n.raft.ID())
	leaves := raftfsm.NodeDrain{ID: self.ID, Drains: self.Drains, Leaves: true}
	if allStopping(n.raft.View(), self.ID) {
		ctx, cancel := context.WithTimeout(ctx, n.scaled(announceStopWait))
		defer cancel()
		// Record this node's stop, so that other stopping nodes do not hand it their slots.
		_, _ = n.raft.Propose(ctx, leaves)
		return ErrNobody
	}
	if _, err := n.raft.Propose(ctx, leaves); err != nil {
		if !n.othersStay(n.raft.View()) {
			return ErrNobody
		}
		return err
	}
	n.leave.Do(func() { close(n.leaving) })
	defer n.awaitVoteMove(ctx, n.now())
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	// seen is when a member that is not stopping was last alive; led is when a Raft leader was last
	// known.
	seen, led := n.now(), n.now()
	for n.slotsToDrain() > 0 {
		view, now := n.raft.View(), n.now()
		if n.othersStay(view) {
			seen = now
		}
		if n.raft.Leader() != "" {
			led = now
		}
		switch {
		case allStopping(view, self.ID), now.Sub(seen) > n.scaled(noPeerWait):
			return ErrNobody
		case len(acceptingMembers(view)) == 0:
			return fmt.Errorf("%d slots remain: no other node accepts slots", n.slotsToDrain())
		case now.Sub(led) > n.scaled(noLeaderWait):
			return fmt.Errorf("%d slots remain: no majority of the voters is reachable", n.slotsToDrain())
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return fmt.Errorf("%d slots remain: %w", n.slotsToDrain(), ctx.Err())
		}
	}
	return nil
}

// correctStop makes the Raft log say again whether this node is stopping. SetDrain writes that too, as its own node
// knew it, which may be from before this node's stop or restart.
func (n *Node) correctStop() {
	self, _ := n.raft.View().Member(n.raft.ID())
	registered := self.Epoch != 0 && self.Epoch == n.raft.Epoch()
	if stops := n.stops.Load(); self.Leaves != stops && registered && n.raft.Leader() != "" {
		_ = n.propose(n.ctx, raftfsm.NodeDrain{ID: self.ID, Drains: self.Drains, Leaves: stops}) // the next step retries
	}
}

// Cease gives up the lease. It returns when this node serves no slot and has sent its last changes
// to the replicas. Call it once, before the final snapshot: other nodes forward requests until the
// node has stopped, and decisions after the snapshot would be lost.
func (n *Node) Cease() {
	l := n.leases.Load()
	if l == nil {
		return
	}
	l.stopped.Store(true)
	for n.ctx.Err() == nil && n.MayAnswer() {
		l.enqueue(leaseMessage{}) // an empty message wakes the lease loop
		background.Sleep(n.ctx, pollEvery)
	}
	if r := n.replicas.Load(); r != nil {
		r.finish()
	}
}

// othersStay reports whether another member is responding and not stopping.
func (n *Node) othersStay(view *raftfsm.View) bool {
	return slices.ContainsFunc(view.Members(), func(m raftfsm.Member) bool {
		return m.ID != n.raft.ID() && m.Epoch != 0 && !m.Leaves && n.Alive(m.ID)
	})
}

// allStopping reports whether every member that is up is stopping. It ignores the member with the
// given ID.
func allStopping(view *raftfsm.View, except string) bool {
	stays := func(m raftfsm.Member) bool { return m.Epoch != 0 && m.ID != except && !m.Leaves }
	return !slices.ContainsFunc(view.Members(), stays)
}

// SetDrain starts or stops moving all slots away from the named member. It calls done once, when
// the setting is committed; the slots move later.
func (n *Node) SetDrain(name string, drains bool, done func(error)) {
	n.change(done, func(ctx context.Context) error {
		m, ok := n.raft.View().Named(name)
		if !ok {
			return noSuchMember(name)
		}
		if m.Slow && !drains {
			if err := n.propose(ctx, raftfsm.SetSlow{ID: m.ID}); err != nil {
				return err
			}
		}
		return n.propose(ctx, raftfsm.NodeDrain{ID: m.ID, Drains: drains, Leaves: m.Leaves})
	})
}

// ForceWithdraw reassigns a member's slots without proof that its lease has expired. The operator
// must make sure that the member is not running.
func (n *Node) ForceWithdraw(name string, done func(error)) {
	n.change(done, func(ctx context.Context) error {
		m, ok := n.raft.View().Named(name)
		l := n.leases.Load()
		if !ok || l == nil {
			return noSuchMember(name)
		}
		if m.ID == n.raft.ID() {
			return &raftfsm.RefusedError{Reason: "this node is still running: stop it and send the command to another node"}
		}
		targets := l.takeoverTargets(lease.NodeID(m.ID))
		return n.propose(ctx, raftfsm.TakeOver{Node: m.ID, Epoch: m.Epoch, Targets: targets, Forced: true})
	})
}
