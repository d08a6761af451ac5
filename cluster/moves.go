package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/report/activity"
)

// Rebalancing gives all slots to the home, or else an equal number to each member that accepts slots.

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
			if !m.Alive && m.Late {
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

// receivers returns the IDs of the members that may get slots, apart from those in without. Drained members are the last
// resort, because the slots of a stopping member would go to them by a takeover otherwise.
func receivers(view *raftfsm.View, without map[string]bool) (ids []string, drained bool) {
	ids = slices.DeleteFunc(acceptingMembers(view), func(id string) bool { return without[id] })
	if len(ids) > 0 {
		return ids, false
	}
	for _, m := range view.Members() {
		if m.Epoch != 0 && !m.Leaves && !without[m.ID] {
			ids = append(ids, m.ID)
		}
	}
	return ids, true
}

// Transfer is one step of a rebalance plan: a number of slots move between two members.
type Transfer struct {
	From, To string // IDs in the plan, and names in the result of Node.Transfers
	Slots    int
}

// planRebalance returns the smallest transfers that bring all slots to the home, or else spread them evenly over the
// members that accept slots. If rebalancing is not on, it only empties the members that accept none. If no member
// accepts slots, it only empties those that are stopping. Every node calculates the same plan. The
// members in without and their slots are ignored.
func planRebalance(view *raftfsm.View, without map[string]bool) (all []Transfer) {
	ids, drained := receivers(view, without)
	if len(ids) == 0 {
		return nil
	}
	targets := ids
	if slices.Contains(ids, view.Home) {
		targets = []string{view.Home}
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
	each, odd := owned/len(targets), owned%len(targets)
	for i := range nodes {
		if slices.Contains(targets, nodes[i].id) {
			nodes[i].surplus -= each
			if odd > 0 {
				nodes[i].surplus--
				odd--
			}
			if drained || view.Balance != raftfsm.BalanceOn {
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

// The following code implements the operator commands that move slots. The member that receives a move asks
// the owners to hand the slots over in batches. It suspends rebalancing, which would move them
// back, at the start and after every change of a member; see raftfsm.Balance.

const (
	manualMoveTimeout = 5 * time.Second // for one batch

	// Move gives up if it has come no closer for so many attempts and for so long. The time outlasts
	// a takeover.
	manualMoveTries    = 3
	manualMovePatience = 3 * time.Second

	manualMoveSetbacks = 3 // how often Move tolerates that its target loses slots of the range
)

var (
	errMovedAway = errors.New("another RL.SLOT.MOVE, or rebalancing, keeps moving them elsewhere")
	errLogLags   = errors.New("this node does not receive the Raft log")
)

// moveRequest asks an owner to hand over slots. The reply is a Raft log index at which the handover
// is complete.
type moveRequest struct {
	To    string                `json:"to"` // node ID of the new owner
	Slots []raftfsm.SlotVersion `json:"slots"`
}

// manualMover runs the moves that this node was asked for, and its part in those of other members.
type manualMover struct {
	n    *Node
	left atomic.Int64 // slots that running calls of Move still have to move
}

// Move hands the slots from first to last over to the named member. It calls done once, when the
// member owns all of them or the move has failed.
func (n *Node) Move(first, last uint16, name string, done func(error)) {
	n.change(done, func(ctx context.Context) error {
		to, ok := n.raft.View().Named(name)
		if !ok {
			return noSuchMember(name)
		}
		if n.bus == nil || !n.cfg.Shared {
			return refusal("this node is standalone and owns all slots")
		}
		return n.manual.moveRange(ctx, first, last, to)
	})
}

func refusal(format string, args ...any) error {
	return &raftfsm.RefusedError{Reason: fmt.Sprintf(format, args...)}
}

// moveRange hands over batches until the member to owns the slots from first to last.
func (v *manualMover) moveRange(ctx context.Context, first, last uint16, to raftfsm.Member) error {
	n := v.n
	members := n.raft.View().Members() // as last seen with rebalancing suspended
	if err := v.suspendRebalancing(ctx); err != nil {
		return err
	}
	waiting := 0
	defer func() { v.left.Add(-int64(waiting)) }()
	progress := moveProgress{patience: n.scaled(manualMovePatience), changed: n.now()}
	_, _, progress.left = nextManualBatch(n.raft.View(), first, last, to.ID)
	for {
		view, begun := n.raft.View(), n.now()
		target, _ := view.Member(to.ID)
		owner, batch, left := nextManualBatch(view, first, last, to.ID)
		v.left.Add(int64(left - waiting))
		waiting = left
		resumed := view.Balance == raftfsm.BalanceOn
		memberChanged := !slices.Equal(members, view.Members())
		var err error
		switch {
		case left == 0 && resumed && memberChanged && target.Takes(): // a takeover has brought the last slots
			return v.suspendRebalancing(ctx)
		case left == 0:
			return nil
		case !target.Takes():
			return refusal("%s accepts no slots: it is down, draining or stopping; %d slots were not moved", to.Name, left)
		case owner == "":
			return refusal("slot %d has no owner; %d slots were not moved", batch[0].Slot, left)
		case ctx.Err() != nil:
			return refusal("%d slots were not moved: this node is stopping", left)
		case resumed && !memberChanged:
			return refusal("%d slots were not moved: another command turned rebalancing on", left)
		case resumed:
			err = v.suspendRebalancing(ctx)
		}
		if err == nil {
			members = view.Members()
			err = v.requestMove(ctx, owner, moveRequest{to.ID, batch})
		}
		_, _, left = nextManualBatch(n.raft.View(), first, last, to.ID)
		if !progress.record(left, begun, n.now()) {
			return refusal("%d slots were not moved: %v", left, cmp.Or(err, errMovedAway))
		}
		background.Sleep(ctx, n.scaled(moveEvery)*time.Duration(progress.fruitless))
	}
}

// suspendRebalancing stops rebalancing until the next change of a member, and waits until this node's
// Raft view shows that.
func (v *manualMover) suspendRebalancing(ctx context.Context) error {
	r, err := v.n.raft.Propose(ctx, raftfsm.SetBalance{To: raftfsm.BalanceRests})
	if err == nil && v.n.raft.View().Index < r.Index {
		return errLogLags
	}
	return err
}

// moveProgress decides when a manual move gives up. Every move ends, because the number of remaining
// slots must keep falling, and may rise only manualMoveSetbacks times.
type moveProgress struct {
	patience time.Duration

	left      int       // slots that remained after the last attempt
	changed   time.Time // when left last changed
	fruitless int       // attempts since then
	setbacks  int       // how often left has risen
}

// record notes that left slots remain after an attempt, and reports whether the move may go on.
func (p *moveProgress) record(left int, begun, ended time.Time) bool {
	if left == p.left {
		p.fruitless++
		return p.fruitless < manualMoveTries || begun.Sub(p.changed) < p.patience
	}
	if left > p.left {
		p.setbacks++
	}
	p.left = left
	p.changed = ended
	p.fruitless = 0
	return p.setbacks <= manualMoveSetbacks
}

// nextManualBatch returns the next slots to move to a member, all from one owner. left is the total
// number of slots in the range that the member does not own yet.
func nextManualBatch(view *raftfsm.View, first, last uint16, to string) (owner string, batch []raftfsm.SlotVersion, left int) {
	for slot := int(first); slot <= int(last); slot++ {
		s := view.Slot(uint16(slot))
		if s.Owner == to {
			continue
		}
		if left++; left == 1 {
			owner = s.Owner
		}
		if s.Owner == owner && len(batch) < moveBatch {
			batch = append(batch, raftfsm.SlotVersion{Slot: uint16(slot), Version: s.Version})
		}
	}
	return owner, batch, left
}

// requestMove asks an owner to hand over slots, and waits until the result is in this node's Raft
// view.
func (v *manualMover) requestMove(ctx context.Context, owner string, m moveRequest) error {
	n := v.n
	ctx, cancel := context.WithTimeout(ctx, n.scaled(manualMoveTimeout))
	defer cancel()
	if owner == n.raft.ID() {
		_, err := v.executeMove(ctx, m)
		return err
	}
	p, err := n.peer(owner)
	if err != nil {
		return err
	}
	request, err := json.Marshal(m)
	if err != nil {
		return err
	}
	answer, err := p.control.Call(ctx, callMove, request)
	if err != nil {
		return fmt.Errorf("%s: %w", n.nameOf(owner), err)
	}
	var index uint64
	if err := json.Unmarshal(answer, &index); err != nil {
		return err
	}
	if !n.awaitView(ctx, index) {
		return errLogLags
	}
	return nil
}

func (v *manualMover) handleMove(payload []byte) ([]byte, error) {
	var m moveRequest
	if err := json.Unmarshal(payload, &m); err != nil {
		return nil, fmt.Errorf("cannot decode the request: %w", err)
	}
	ctx, cancel := context.WithTimeout(v.n.ctx, v.n.scaled(manualMoveTimeout))
	defer cancel()
	index, err := v.executeMove(ctx, m)
	if err != nil {
		return nil, err
	}
	return json.Marshal(index)
}

// executeMove hands over one batch of the requested slots that this node still owns. A started
// handover continues after ctx ends, because only a Raft log entry can finish or abort it.
func (v *manualMover) executeMove(ctx context.Context, m moveRequest) (index uint64, err error) {
	n := v.n
	view := n.raft.View()
	to, ok := view.Member(m.To)
	if !ok || !to.Takes() || n.leases.Load() == nil || n.cfg.Copy == nil {
		return 0, fmt.Errorf("slots cannot move from this node to %s now", to.Name)
	}
	if !n.MayAnswer() {
		return 0, fmt.Errorf("%s has no lease: it is stopping, or reaches no majority of the voters", n.cfg.Name)
	}
	var own []raftfsm.SlotVersion
	for _, sv := range m.Slots {
		if s := view.Slot(sv.Slot % slots); s.Owner == n.raft.ID() && s.Version == sv.Version && len(own) < moveBatch {
			own = append(own, sv)
		}
	}
	if len(own) > 0 {
		ended := make(chan error, 1)
		n.spawn(func() { ended <- n.handovers.handOver(to, n.handovers.limitBySize(own)) })
		select {
		case err = <-ended:
		case <-ctx.Done():
			err = fmt.Errorf("the handover has not finished yet: %w", ctx.Err())
		}
	}
	return n.raft.View().Index, err
}

// Rebalance sets the rebalancing mode to on, even or paused. It calls done once.
func (n *Node) Rebalance(mode activity.Rebalance, done func(error)) {
	to := map[activity.Rebalance]raftfsm.Balance{
		activity.RebalanceOn:     raftfsm.BalanceOn,
		activity.RebalanceEven:   raftfsm.BalanceEven,
		activity.RebalancePaused: raftfsm.BalancePaused,
	}[mode]
	n.change(done, func(ctx context.Context) error { return n.propose(ctx, raftfsm.SetBalance{To: to}) })
}
