package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/rlserver/rlserver/raftfsm"
)

// slots is the number of hash slots.
const slots = raftfsm.Slots

// Owner identifies the node that decides for the keys of a slot.
type Owner struct {
	ID      string // empty if the slot has no owner
	Name    string
	Addr    string // host:port for Redis clients
	Version uint64 // the slot version
}

// Serve returns the slot version, and whether this node may decide for the slot now. It is cheap,
// but can be wrong for a moment after the process was paused. MayAnswer and Holds, called before
// the reply is sent, catch that case.
func (n *Node) Serve(slot uint16) (version uint64, ok bool) {
	l := n.leases.Load()
	if l == nil {
		return 0, false
	}
	s := l.current.Load()
	version, own := s.owns(slot)
	return version, s.held && own && l.marks[slot].ready.Load() == version && l.marks[slot].closed.Load() != version
}

// MayAnswer reports whether the node's lease is valid now, by a clock that includes system suspend.
// Before sending replies, call MayAnswer and then Holds for each of their slots.
func (n *Node) MayAnswer() bool {
	l := n.leases.Load()
	if l == nil {
		return false
	}
	s := l.current.Load()
	return s.lease.Valid(s.view, l.cfg.Self, n.cfg.Boottime())
}

// Holds reports whether this node still owns the slot under this version, and has not frozen it for
// a handover.
func (n *Node) Holds(slot uint16, version uint64) bool {
	l := n.leases.Load()
	if l == nil {
		return false
	}
	now, own := l.current.Load().owns(slot)
	return own && now == version && l.marks[slot].frozen.Load() != version
}

// HasCopy reports whether this node keeps the buckets of a slot: as its owner or replica, or until it has
// returned them.
func (n *Node) HasCopy(slot uint16) bool {
	s := n.raft.View().Slot(slot)
	return s.Owner == n.ID() || s.Replica == n.ID() || n.awaited(slot)
}

// Owner returns the current owner of a slot.
func (n *forwarder) Owner(slot uint16) Owner { return ownerIn(n.log.View(), slot) }

func ownerIn(view *raftfsm.View, slot uint16) Owner {
	s := view.Slot(slot)
	m, _ := view.Member(s.Owner)
	return Owner{ID: s.Owner, Name: m.Name, Addr: m.Addr, Version: s.Version}
}

// Redirect returns the address for a MOVED reply, or "" if this node should forward the request
// instead. It returns "" if no other responsive node owns the slot. It also does so while the slot
// is being handed over to this node, because the old owner might redirect the client back here.
func (n *Node) Redirect(slot uint16) (addr string) {
	owner := n.Owner(slot)
	l := n.leases.Load()
	if owner.ID == "" || owner.ID == n.ID() || !n.Alive(owner.ID) || l == nil || l.marks[slot].copied.Load() == owner.Version {
		return ""
	}
	return owner.Addr
}

// SlotRange is a run of consecutive slots with the same owner, version and replica.
type SlotRange struct {
	First, Last uint16
	Owner       Owner
	Replica     string // name of the replica node; empty if there is none or it is down
}

// Slots returns all slots, grouped into ranges.
func (n *forwarder) Slots() (all []SlotRange) {
	view := n.log.View()
	type numbers struct {
		owner, replica uint16
		version        uint64
	}
	var last numbers
	for slot := range uint16(raftfsm.Slots) {
		now := numbers{replica: view.ReplicaNumber(slot)}
		now.owner, now.version = view.OwnerNumber(slot)
		if slot > 0 && now == last { // fast path: the slot extends the current range
			all[len(all)-1].Last = slot
			continue
		}
		last = now
		next := SlotRange{First: slot, Last: slot, Owner: ownerIn(view, slot)}
		if replica, _ := view.Member(view.Slot(slot).Replica); replica.Epoch != 0 {
			next.Replica = replica.Name
		}
		if slot > 0 {
			last := &all[len(all)-1]
			if last.Owner == next.Owner && last.Replica == next.Replica {
				last.Last = slot
				continue
			}
		}
		all = append(all, next)
	}
	return all
}

// Owned returns the number of slots that a member owns.
func (n *forwarder) Owned(id string) int { return n.log.View().Owned(id) }

// assigner gives unowned slots to members while this node is the Raft leader. Only the run goroutine uses it.
type assigner struct {
	n     *Node
	up    []string  // IDs of the members that were up at the last check
	since time.Time // when up last changed
}

// assignAfter is how long the membership of a new cluster must be stable before the slots are first
// assigned, so that nodes that start together all get a part. Later members get theirs through
// handovers.
const assignAfter = time.Second

// assign distributes unowned slots among the members that are up.
func (a *assigner) assign() {
	n := a.n
	if !n.cfg.Shared || n.bus == nil || !n.raft.Leading() || n.raft.Epoch() == 0 {
		return
	}
	view := n.raft.View()
	free := freeSlots(view)
	up := membersUp(view)
	now := n.cfg.Now()
	if !slices.Equal(up, a.up) {
		a.up, a.since = up, now
	}
	if len(free) == 0 || len(up) == 0 {
		return
	}
	if _, version := view.OwnerNumber(0); version == 0 && len(free) == raftfsm.Slots { // the first assignment in this cluster
		switch {
		case n.hadCluster:
			// A formerly standalone node has buckets in all slots. Assign all slots to it, so that
			// later handovers move the buckets to the other members.
			up = []string{n.raft.ID()}
		case len(up) < n.cfg.Voters && !n.cfg.Bus.Found && now.Sub(a.since) < n.scaled(assignAfter):
			return
		}
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.scaled(serveTimeout))
	defer cancel()
	for _, c := range distribute(view, free, up) {
		if _, err := n.raft.Propose(ctx, c); err != nil {
			n.cfg.Log.Warn("cannot assign unowned slots; retrying", "err", err)
			return
		}
	}
	n.cfg.Log.Info("slots were assigned", "slots", len(free), "nodes", len(up))
}

func freeSlots(view *raftfsm.View) (free []uint16) {
	for slot := range uint16(raftfsm.Slots) {
		if number, _ := view.OwnerNumber(slot); number == 0 {
			free = append(free, slot)
		}
	}
	return free
}

// distribute assigns free slots so that the nodes' totals become as equal as possible. Consecutive
// slots stay together.
func distribute(view *raftfsm.View, free []uint16, nodes []string) (all []raftfsm.Assign) {
	counts := make([]int, len(nodes))
	for i, id := range nodes {
		counts[i] = view.Owned(id)
	}
	for i, piece := range raftfsm.Cut(free, counts) {
		if len(piece) == 0 {
			continue
		}
		c := raftfsm.Assign{Owner: nodes[i]}
		for _, slot := range piece {
			if k := len(c.Slots); k > 0 && c.Slots[k-1].Last+1 == slot {
				c.Slots[k-1].Last = slot
			} else {
				c.Slots = append(c.Slots, raftfsm.Range{First: slot, Last: slot})
			}
		}
		all = append(all, c)
	}
	return all
}
