package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/raftfsm"
)

// This file implements the operator commands that move slots. The member that receives a move asks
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

// Rebalance turns the automatic balancing of slots on, or pauses it. It calls done once.
func (n *Node) Rebalance(on bool, done func(error)) {
	to := raftfsm.BalancePaused
	if on {
		to = raftfsm.BalanceOn
	}
	n.change(done, func(ctx context.Context) error { return n.propose(ctx, raftfsm.SetBalance{To: to}) })
}
