package lease

import (
	"encoding/binary"
	"hash/fnv"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/raftfsm"
)

// This file simulates the nodes' bucket data and handovers. The sender runs the real Handover; the
// receiver is a model.

// moveMutant selects bugs to inject into handovers.
type moveMutant struct {
	noFreeze     bool // keep sending replies after the buckets were copied
	anyFromEpoch bool // the Move entry does not check the old owner's epoch
	anyToEpoch   bool // the Move entry does not check the new owner's epoch
	anyVersion   bool // the Move entry does not check the slot versions
	ackEarly     bool // send the Receipt without writing the journal
	absolute     bool // send absolute clock times instead of durations
	anyCopy      bool // accept a Copy with the wrong owner, version or epoch
	anyData      bool // let an owner use data of any slot version
	unprepared   bool // after a restart, hand over before fetching newer data from the replica
}

// simSlotData is a node's data for one slot.
type simSlotData struct {
	raftfsm.Stamp
	from      uint64       // the sender's epoch if the data came by handover; otherwise 0
	isReplica bool         // the data is a replica of another node's slot
	bucket    limit.Bucket // the slot's only bucket; emptied after a possible data loss
	last      int          // index in history.all of the latest charge in this data
}

// simStore holds a simulated node's slot data and handover state.
type simStore struct {
	data     [simSlots]simSlotData
	onDisk   [simSlots]simSlotData
	receipts [simSlots]uint64 // latest slot versions for which the node issued a Receipt
	ready    [simSlots]uint64 // slot versions that the node is prepared to serve

	closed, frozen [simSlots]uint64
	handover       *Handover
	moveTimer      int64 // simulator time at which the handover runs next
	simReplication
}

// loadFromDisk restores the slot data after a crash. The journal may lack the latest charges, so
// every bucket starts without units; otherwise the same units could be allowed twice.
func (n *simNode) loadFromDisk() {
	spent := limit.Spent(n.w.slots.spec, n.clock())
	for slot, c := range n.onDisk {
		n.data[slot] = simSlotData{Stamp: c.Stamp, bucket: spent, last: c.last}
	}
	n.ready, n.closed, n.frozen = [simSlots]uint64{}, [simSlots]uint64{}, [simSlots]uint64{}
	n.handover, n.moveTimer = nil, 0
	n.simReplication = simReplication{}
}

// journal saves all slot data to the simulated disk.
func (n *simNode) journal() {
	n.onDisk = n.data
}

// updateSlots prepares the slots that the node has gained. It drops the data of other nodes' slots,
// except replicas and data received in a handover.
func (n *simNode) updateSlots() {
	if n.node.holder.epoch == 0 || !n.caughtUp() {
		return
	}
	for slot, r := range n.view().slots {
		c := &n.data[slot]
		switch {
		case r.Owner == string(n.id) && n.ready[slot] != r.Version:
			n.prepare(slot, r)
		case r.Owner != string(n.id):
			n.ready[slot] = 0
			if c.from == 0 && !c.isReplica && r.Replica != string(n.id) {
				*c = simSlotData{}
			}
		}
	}
}

// prepare makes a slot ready to serve. The owner keeps its local data only if no other node can
// have served the slot since that data's slot version. If charges may have been lost, the slot's
// bucket starts without units.
func (n *simNode) prepare(slot int, r raftfsm.Slot) {
	w, c := n.w, &n.data[slot]
	takesOver := r.Crashed == r.Version
	keepsData := r.GoesOn(c.Version) || w.mutant.anyData || takesOver && w.mutant.anyReplica
	if !keepsData {
		if r.Counts != 0 && r.Counts == n.receipts[slot] && r.Crashed != r.Version && w.log.newest().slots[slot] == r {
			w.fail("slot %d: %s confirmed data of version %d, but has version %d", slot, n.id, r.Counts, c.Version)
		}
		c.bucket, c.last = limit.Bucket{}, 0
	}
	lost := !keepsData && !w.mutant.startFull || keepsData && r.LacksLast(c.Version) && !w.mutant.noLossInstant
	if lost {
		c.bucket = limit.Spent(w.slots.spec, n.clock())
	}
	w.slots.checkLoss(n, slot, r, keepsData)
	c.Stamp, c.from, c.isReplica = c.Begin(r.Version), 0, false
	n.ready[slot] = r.Version
}

// handOver starts a handover of random slots to a random node, unless a handover is running.
func (n *simNode) handOver() {
	w, view := n.w, n.view()
	if n.handover != nil || w.healed || !n.lease.Valid(view, n.id, n.clock()) {
		return
	}
	to := view.registered[w.rng.IntN(len(view.registered))]
	var slots []SlotVersion
	for slot, r := range view.slots {
		if r.Owner == string(n.id) && (n.ready[slot] == r.Version || w.mutant.unprepared) && w.chance(0.6) {
			slots = append(slots, SlotVersion{Slot: uint16(slot), Version: r.Version})
		}
	}
	if to == n.id || len(slots) == 0 {
		return
	}
	n.handover = NewHandover(DefaultHandoverConfig(), n.id, n.lease.Epoch, to, slots)
	n.handover.faults = w.mutant.testFaults
	n.runHandover()
}

// runHandover performs the handover's actions until it has to wait or has finished.
func (n *simNode) runHandover() {
	for h := n.handover; h != nil && n.up && n.pausedUntil <= n.w.now; {
		act := h.Next(n.clock(), n.view())
		if act != ActWait && n.w.chance(n.w.rates.moveCrash) {
			n.w.crashParticipant(n, h)
		}
		switch act {
		case ActWait:
			n.scheduleHandover(h)
			return
		case ActClose:
			n.mark(&n.closed, h.Slots)
		case ActCopy:
			if !n.w.mutant.noFreeze {
				n.mark(&n.frozen, h.Slots)
			}
			n.sendCopy(h)
		case ActMove:
			n.proposeMove(h, moveEntry{from: n.id, fromEpoch: h.Epoch(), to: h.To, toEpoch: h.Receipt().Epoch, slots: h.Slots})
		case ActAbort:
			epoch := n.view().Epoch(n.id)
			n.proposeMove(h, moveEntry{from: n.id, fromEpoch: epoch, to: n.id, toEpoch: epoch, slots: h.Left(n.view())})
		case ActOpen:
			n.w.stats.opened++
			n.unmark(h.Slots)
		case ActEnd:
			n.handover, h = nil, nil
		}
	}
}

// crashParticipant crashes the old owner, the new owner or the leader during a handover.
func (w *world) crashParticipant(n *simNode, h *Handover) {
	victim := []*simNode{n, w.node(h.To), w.leader}[w.rng.IntN(3)]
	w.after(w.between(0, ms), func() {
		if victim != nil && victim.up {
			w.stats.crashes++
			victim.crash()
			w.after(w.between(0, 300*ms), victim.start)
		}
	})
}

func (n *simNode) mark(flags *[simSlots]uint64, all []SlotVersion) {
	for _, s := range all {
		flags[s.Slot] = s.Version
	}
}

func (n *simNode) unmark(all []SlotVersion) {
	for _, s := range all {
		if n.closed[s.Slot] == s.Version {
			n.closed[s.Slot], n.frozen[s.Slot] = 0, 0
		}
	}
}

// scheduleHandover sets a timer that calls runHandover at h.due.
func (n *simNode) scheduleHandover(h *Handover) {
	w, process := n.w, n.process
	at := w.now + max(h.due-n.clock(), 0)*1_000_000/(1_000_000+n.rate) + 1
	if n.moveTimer > w.now && n.moveTimer <= at {
		return
	}
	n.moveTimer = at
	w.queue.push(at, func() {
		n.whenAwake(func() {
			if n.process == process && n.moveTimer == at {
				n.moveTimer = 0
				n.runHandover()
			}
		})
	})
}

// resultCallback returns a function that calls deliver at most once and then resumes the handover.
// The function does nothing if h has finished or the process has restarted.
func (n *simNode) resultCallback(h *Handover, deliver func(now int64)) func() {
	process, delivered := n.process, false
	return func() {
		n.whenAwake(func() {
			if n.process == process && n.handover == h && !delivered {
				delivered = true
				deliver(n.clock())
				n.runHandover()
			}
		})
	}
}

// proposeMove proposes e and passes the result to h. If no result arrives within 0.5 to 2.5 s, it
// reports a failure.
func (n *simNode) proposeMove(h *Handover, e moveEntry) {
	w := n.w
	e.mutant = w.mutant
	result := false
	report := n.resultCallback(h, func(now int64) { h.Proposed(now, result) })
	w.proposeThen(n, e, func(applied bool) {
		w.after(w.delay(), func() {
			result = applied
			report()
		})
	})
	w.after(w.between(500*ms, 2500*ms), report)
}

// appendSlotData encodes a slot's data as four integers: the time until the bucket is full, the
// remainder of that time, the index of the latest charge, and the replication sequence number.
func (n *simNode) appendSlotData(b []byte, slot uint16) []byte {
	c, base := &n.data[slot], n.clock()
	if n.w.mutant.absolute {
		base = 0
	}
	for _, number := range []int64{c.bucket.A - base, c.bucket.B, int64(c.last), int64(c.Sequence)} {
		b = binary.BigEndian.AppendUint64(b, uint64(number))
	}
	return b
}

// readSlotData decodes the data of the i-th slot in b and gives it the slot version.
func (n *simNode) readSlotData(b []byte, i int, version uint64) simSlotData {
	base := n.clock()
	if n.w.mutant.absolute {
		base = 0
	}
	var numbers [4]int64
	for k := range numbers {
		numbers[k] = int64(binary.BigEndian.Uint64(b[8*(len(numbers)*i+k):]))
	}
	return simSlotData{
		Stamp:  raftfsm.Stamp{Version: version, Sequence: uint64(numbers[3])},
		bucket: limit.Bucket{A: base + numbers[0], B: numbers[1]},
		last:   int(numbers[2]),
	}
}

func digest(counts []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(counts) // writing to a hash never fails
	return h.Sum64()
}

func (n *simNode) sendCopy(h *Handover) {
	w, to := n.w, n.w.node(h.To)
	c := Copy{Epoch: h.Epoch(), Slots: h.Slots}
	for _, s := range h.Slots {
		// Raise the sequence number, so that the handover's data counts as newer than the
		// replica's.
		n.data[s.Slot].Sequence++
		c.Counts = n.appendSlotData(c.Counts, s.Slot)
	}
	c.Digest = digest(c.Counts)
	h.Copying(c.Digest)
	wire, damaged := Encode(nil, c), w.chance(0.02)
	var receipt *Receipt
	// The Copy is not sent if the new owner is unreachable, or if this node has no data of the slot
	// versions to hand over.
	neverSent := !w.reachable(n, to) || !n.hasVersions(h.Slots)
	report := n.resultCallback(h, func(now int64) { h.Copied(now, receipt, neverSent) })
	if neverSent {
		w.after(0, report)
		return
	}
	w.transmit(n, to, func() {
		m, err := Decode(wire)
		if err != nil {
			w.fail("a copy does not decode: %v", err)
			return
		}
		r := to.receiveCopy(n.id, m.(Copy), damaged)
		process := to.process
		// Delay the reply to the Copy by up to 100 ms, to simulate the new owner's disk write.
		w.after(w.between(0, 100*ms), func() {
			to.whenAwake(func() {
				if to.process != process {
					return
				}
				if r != nil && !w.mutant.ackEarly {
					to.journal()
				}
				w.transmit(to, n, func() {
					receipt = r
					report()
				})
			})
		})
	})
}

// receiveCopy stores a Copy at the new owner and returns the Receipt, or nil if it rejects the
// Copy. If damaged is true, it corrupts the last slot's bucket to exercise the checksum.
func (n *simNode) receiveCopy(from NodeID, c Copy, damaged bool) *Receipt {
	w := n.w
	if n.node.holder.epoch == 0 || c.Objection(n.view(), n.id, from) != "" && !w.mutant.anyCopy {
		return nil
	}
	for _, s := range c.Slots {
		if n.data[s.Slot].Version > s.Version && !w.mutant.anyCopy {
			return nil // reject the handover's Copy: the local data has a newer slot version
		}
	}
	var back []byte
	for i, s := range c.Slots {
		data := n.readSlotData(c.Counts, i, s.Version)
		if data.from = c.Epoch; damaged && i == len(c.Slots)-1 {
			data.bucket.A = n.clock()
		}
		n.data[s.Slot] = data
		n.receipts[s.Slot] = s.Version
		back = n.appendSlotData(back, s.Slot)
	}
	return &Receipt{Epoch: n.node.holder.epoch, Digest: digest(back)}
}
