package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/report/activity"
)

// ErrNobody is returned by Drain if all other members are stopping or unreachable. The node then
// keeps its slots, and their buckets stay on its disk.
var ErrNobody = errors.New("no other node can take the slots")

const (
	announceStopWait = 250 * time.Millisecond // how long the last node tries to record its stop in the Raft log
	noPeerWait       = 500 * time.Millisecond // how long Drain waits if no remaining member responds
	noLeaderWait     = 3 * time.Second        // how long Drain waits without a Raft leader
)

// departure tracks how far the node has come in giving up its slots, its replicas and its vote.
type departure struct {
	n         *Node
	stops     atomic.Bool   // Drain has been called, or the node gives up its slots because of its date
	announced chan struct{} // closed when Drain has recorded the stop in the Raft log
	announce  sync.Once
}

// Drain prepares the node to stop. It hands over the node's slots and waits until other members
// have replaced it as a replica and as a voter, or until ctx ends. After an error some slots remain,
// and other members may take them over as after a crash.
func (n *Node) Drain(ctx context.Context) error {
	if n.bus == nil || !n.cfg.Shared || n.raft.Epoch() == 0 || n.must(activity.Quit) {
		return nil
	}
	n.departure.stops.Store(true)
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
		if !n.departure.othersStay(n.raft.View()) {
			return ErrNobody
		}
		return err
	}
	n.departure.announce.Do(func() { close(n.departure.announced) })
	defer n.departure.awaitVoteMove(ctx, n.now())
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	// seen is when a member that is not stopping was last alive; led is when a Raft leader was last
	// known.
	seen, led := n.now(), n.now()
	for n.departure.slotsToDrain() > 0 {
		view, now := n.raft.View(), n.now()
		if n.departure.othersStay(view) {
			seen = now
		}
		if n.raft.Leader() != "" {
			led = now
		}
		switch {
		case allStopping(view, self.ID), now.Sub(seen) > n.scaled(noPeerWait):
			return ErrNobody
		case now.Sub(led) > n.scaled(noLeaderWait):
			return fmt.Errorf("%d slots remain: no majority of the voters is reachable", n.departure.slotsToDrain())
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return fmt.Errorf("%d slots remain: %w", n.departure.slotsToDrain(), ctx.Err())
		}
	}
	return nil
}

// correctStop makes the Raft log say again whether this node is stopping. SetDrain writes that too, as its own node
// knew it, which may be from before this node's stop or restart.
func (d *departure) correctStop() {
	n := d.n
	self, _ := n.raft.View().Member(n.raft.ID())
	registered := self.Epoch != 0 && self.Epoch == n.raft.Epoch()
	if stops := d.stops.Load(); self.Leaves != stops && registered && n.raft.Leader() != "" {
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
func (d *departure) othersStay(view *raftfsm.View) bool {
	return slices.ContainsFunc(view.Members(), func(m raftfsm.Member) bool {
		return m.ID != d.n.raft.ID() && m.Epoch != 0 && !m.Leaves && d.n.Alive(m.ID)
	})
}

// allStopping reports whether every member that is up is stopping. It ignores the member with the
// given ID.
func allStopping(view *raftfsm.View, except string) bool {
	stays := func(m raftfsm.Member) bool { return m.Epoch != 0 && m.ID != except && !m.Leaves }
	return !slices.ContainsFunc(view.Members(), stays)
}

// slotsToDrain returns the number of slots that this stopping node still owns. It adds the slots
// that the node replicates, if enough members remain to replace it.
func (d *departure) slotsToDrain() int {
	view, self := d.n.raft.View(), d.n.raft.ID()
	count := view.Owned(self)
	if len(acceptingMembers(view)) > 1 {
		for _, m := range view.Members() {
			count += view.Followers(m.ID)[self]
		}
	}
	return count
}

// voteWait limits how long a stopping voter waits for its vote to move, counted from when it has
// recorded its stop in the Raft log. It leaves clients a part of the default --drain-timeout.
// A starting node waits as long for a vote that the cluster lacks.
const voteWait = 4 * time.Second

// awaitVoteMove waits until the leader has given this stopping node's vote to another member. It
// returns at once if no member can take the vote, and at the latest voteWait after since.
func (d *departure) awaitVoteMove(ctx context.Context, since time.Time) {
	n := d.n
	for n.raft.VoteMayMove(n.Alive) {
		if ctx.Err() != nil || n.now().Sub(since) > n.scaled(voteWait) {
			n.cfg.Log.Warn("this node stops with its vote, because the vote did not move in time")
			return
		}
		background.Sleep(ctx, pollEvery)
	}
}
