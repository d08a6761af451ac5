package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc64"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/cluster/lease"
	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/raftfsm"
)

// A handover moves slots and their buckets to another node. The state machine lease.Handover
// chooses the steps. This file performs them and implements the receiving side.

const (
	pollEvery    = 2 * time.Millisecond
	handoverWait = time.Second // how long a request waits for its slot's handover

	// logLagWait is how long the receiver of a handover waits for its Raft log to reach the
	// sender's slot versions. The receiver is likely to lag if another node has just refused the
	// same slots, because an aborted handover gives them new versions.
	logLagWait = 200 * time.Millisecond
)

// callCopy is the call that sends the buckets of a handover to the slots' new owner. The request is
// a lease.Copy, and the reply is a lease.Receipt.
const callCopy byte = 1

// handovers sends slots to other members, one batch at a time, and receives theirs.
type handovers struct {
	n       *Node
	times   lease.HandoverConfig
	running chan struct{} // semaphore for the one outgoing handover
}

func newHandovers(n *Node) *handovers {
	c, m := lease.DefaultHandoverConfig(), int64(n.cfg.Multiplier)
	times := lease.HandoverConfig{Settle: c.Settle * m, Copy: c.Copy * m, Again: c.Again * m}
	return &handovers{n: n, times: times, running: make(chan struct{}, 1)}
}

// handOver moves slots from this node to another member. If it fails, this node serves the slots
// again. The node must have registered.
func (o *handovers) handOver(to raftfsm.Member, slots []raftfsm.SlotVersion) error {
	n := o.n
	o.running <- struct{}{}
	defer func() { <-o.running }()
	n.flushResets() // the node may be about to be removed, and then can write nothing
	l, begun := n.leases.Load(), n.cfg.Now()
	for _, s := range slots {
		// After a restart, a slot must not move until newer data has been fetched from its replica.
		if l.marks[s.Slot].ready.Load() != s.Version {
			return fmt.Errorf("the buckets of slot %d are not ready yet", s.Slot)
		}
	}
	h := lease.NewHandover(o.times, l.cfg.Self, l.current.Load().lease.Epoch, lease.NodeID(to.ID), slots)
	var failed error
	for n.ctx.Err() == nil {
		view := l.current.Load().view
		switch h.Next(n.cfg.Boottime(), view) {
		case lease.ActWait:
			background.Sleep(n.ctx, pollEvery)
		case lease.ActClose:
			l.close(h.Slots)
		case lease.ActCopy:
			l.freeze(h.Slots)
			receipt, notSent, err := o.sendCopy(h, slots)
			failed = errors.Join(failed, err)
			h.Copied(n.cfg.Boottime(), receipt, notSent)
		case lease.ActMove:
			err := o.proposeMove(raftfsm.Move{
				From: n.raft.ID(), FromEpoch: h.Epoch(), To: to.ID, ToEpoch: h.Receipt().Epoch, Slots: slots,
			})
			failed = errors.Join(failed, err)
			h.Proposed(n.cfg.Boottime(), err == nil)
		case lease.ActAbort:
			err := o.proposeMove(raftfsm.AbortMove{
				From: n.raft.ID(), FromEpoch: view.Epoch(l.cfg.Self), Slots: h.Left(view),
			})
			h.Proposed(n.cfg.Boottime(), err == nil)
		case lease.ActOpen:
			l.reopen(h.Slots)
		case lease.ActEnd:
			moved := 0
			for _, s := range slots {
				if l.current.Load().view.view.Slot(s.Slot).Owner == to.ID {
					moved++
				}
			}
			if n.cfg.Moved != nil {
				n.cfg.Moved(moved, n.cfg.Now().Sub(begun))
			}
			if moved == len(slots) {
				return nil
			}
			return errors.Join(errors.New("the slots were not handed over"), failed)
		}
	}
	return n.ctx.Err()
}

// proposeMove commits a handover command to the Raft log. It waits no longer than the blocked
// requests do (handoverWait).
func (o *handovers) proposeMove(c raftfsm.Command) error {
	ctx, cancel := context.WithTimeout(o.n.ctx, o.n.scaled(handoverWait))
	defer cancel()
	return o.n.propose(ctx, c)
}

// sendCopy sends the slots' buckets to the new owner. notSent is true if the data certainly did not
// leave this node.
func (o *handovers) sendCopy(h *lease.Handover, slots []raftfsm.SlotVersion) (r *lease.Receipt, notSent bool, err error) {
	counts, err := o.n.cfg.Copy(slots)
	if err != nil {
		return nil, true, err
	}
	p, err := o.n.peer(string(h.To))
	if err != nil {
		return nil, true, err
	}
	c := lease.Copy{Epoch: h.Epoch(), Digest: digest(counts), Slots: h.Slots, Counts: counts}
	h.Copying(c.Digest)
	ctx, cancel := context.WithTimeout(o.n.ctx, time.Duration(o.times.Copy))
	defer cancel()
	answer, err := p.stream.Call(ctx, callCopy, lease.Encode(nil, c))
	if err != nil {
		return nil, errors.Is(err, bus.ErrNotDone) && !bus.CallRefused(err), err
	}
	m, err := lease.Decode(answer)
	receipt, ok := m.(lease.Receipt)
	if err != nil || !ok {
		return nil, false, errors.New("cannot decode the handover receipt: upgrade this node")
	}
	return &receipt, false, nil
}

func digest(counts []byte) uint64 { return crc64.Checksum(counts, crc64.MakeTable(crc64.ECMA)) }

// receiveCopy handles the buckets of an incoming handover. It uses a new goroutine, because storing
// them waits for the disk.
func (o *handovers) receiveCopy(from *bus.Conn, payload []byte, reply bus.Reply) {
	m, err := lease.Decode(bytes.Clone(payload))
	c, ok := m.(lease.Copy)
	if err != nil || !ok || o.n.cfg.Receive == nil {
		reply.Refuse("cannot decode the handover data: upgrade this node")
		return
	}
	o.n.handleAsync(from, callCopy, reply, func() {
		r, err := o.storeCopy(lease.NodeID(from.Peer().Node), &c)
		sendOrRefuse(reply, lease.Encode(nil, r), err)
	})
}

// storeCopy validates and stores the buckets of an incoming handover. It returns the receipt only
// after they are on disk.
func (o *handovers) storeCopy(from lease.NodeID, c *lease.Copy) (r lease.Receipt, err error) {
	n := o.n
	for _, s := range c.Slots {
		if s.Slot >= slots {
			return r, fmt.Errorf("slot %d does not exist", s.Slot)
		}
	}
	for since := n.cfg.Now(); ; background.Sleep(n.ctx, pollEvery) {
		reason := c.Objection(newLeaseView(n.raft.View()), lease.NodeID(n.raft.ID()), from)
		if reason == "" {
			break
		}
		if n.ctx.Err() != nil || n.cfg.Now().Sub(since) > n.scaled(logLagWait) {
			return r, errors.New(reason)
		}
	}
	for _, s := range c.Slots {
		if n.awaited(s.Slot) {
			return r, fmt.Errorf("this node has yet to return its counts of slot %d", s.Slot)
		}
	}
	if digest(c.Counts) != c.Digest {
		return r, errors.New("the handover data has a wrong checksum")
	}
	r = lease.Receipt{Epoch: n.raft.Epoch(), Digest: c.Digest}
	if err := n.cfg.Receive(c.Counts, c.Epoch, c.Slots); err != nil {
		return r, err
	}
	if l := n.leases.Load(); l != nil {
		for _, s := range c.Slots {
			l.marks[s.Slot].copied.Store(s.Version)
		}
	}
	return r, nil
}

// close stops new requests for the slots. Running requests may still reply until freeze is called.
func (l *leaseLoop) close(all []lease.SlotVersion) {
	for _, s := range all {
		l.marks[s.Slot].closed.Store(s.Version)
	}
}

func (l *leaseLoop) freeze(all []lease.SlotVersion) {
	for _, s := range all {
		l.marks[s.Slot].frozen.Store(s.Version)
		l.notifyStop(s.Slot, s.Version)
	}
}

// reopen undoes close and freeze, so that the slots are served again under the same versions.
func (l *leaseLoop) reopen(all []lease.SlotVersion) {
	for _, s := range all {
		l.notifyStart(s.Slot, s.Version)
		l.marks[s.Slot].closed.CompareAndSwap(s.Version, 0)
		l.marks[s.Slot].frozen.CompareAndSwap(s.Version, 0)
		l.moved[s.Slot].Notify()
	}
}

// awaitMove waits until the slot is no longer being handed over. It returns false if ctx ends
// first.
func (n *Node) awaitMove(ctx context.Context, slot uint16) bool {
	l := n.leases.Load()
	for l != nil {
		arrived := l.moved[slot].Next()
		if !n.Moves(slot) {
			break
		}
		select {
		case <-arrived:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// Moves reports whether requests for a slot must wait for a change of owner: this node is handing
// the slot over, or has just received it and is not ready to serve it.
func (n *Node) Moves(slot uint16) bool {
	l := n.leases.Load()
	if l == nil {
		return false
	}
	version, own := l.current.Load().owns(slot)
	if _, newest := n.raft.View().OwnerNumber(slot); newest != version {
		return true // the Raft log has a new slot version that the lease loop has not seen yet
	}
	return own && (l.marks[slot].closed.Load() == version || l.marks[slot].ready.Load() != version)
}

// limitBySize returns the longest prefix of the slots that fits into moveBytes, but at least one
// slot.
func (o *handovers) limitBySize(all []raftfsm.SlotVersion) []raftfsm.SlotVersion {
	left := int64(moveBytes)
	for i, s := range all {
		if left -= o.n.cfg.Weigh(s.Slot); left < 0 && i > 0 {
			return all[:i]
		}
	}
	return all
}
