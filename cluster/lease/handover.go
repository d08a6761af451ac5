package lease

// SlotVersion is a hash slot with its version: the Raft log index of its last ownership change.
// It is the same type as raftfsm.SlotVersion.
type SlotVersion = struct {
	Slot    uint16
	Version uint64
}

// Copy carries the buckets of frozen slots from their owner to the new owner. It is the final data
// for these slot versions: once a Copy may have arrived, its slots are served again only under new
// versions.
type Copy struct {
	Epoch  uint64        // the sending owner's epoch
	Digest uint64        // checksum of the bucket data
	Slots  []SlotVersion // the slots to hand over; at most maxSlots
	Counts []byte        // encoded buckets; all times are relative to the moment of copying
}

// Receipt confirms that the receiver has stored a Copy durably.
type Receipt struct {
	Epoch  uint64 // the receiver's epoch
	Digest uint64 // checksum of the buckets, read back from the receiver's store
}

// Objection returns the reason why node self must reject this Copy from node from, or "" if there
// is none. The caller must also check that it has no newer data for the slots.
func (c *Copy) Objection(view Replicated, self, from NodeID) string {
	switch {
	case view.Epoch(self) == 0:
		return "this node is not registered"
	case view.Epoch(from) != c.Epoch:
		return "this node knows a different epoch for the sender"
	}
	for _, s := range c.Slots {
		if owner, version := view.Owner(s.Slot); owner != from || version != s.Version {
			return "this node knows a different owner or version for a slot"
		}
	}
	return ""
}

// Act is an action that Handover.Next asks its caller to perform.
type Act byte

// The actions of a handover, in the order in which they occur.
const (
	// ActWait asks the caller to call Next again a little later, after Copied or Proposed, or when
	// the Raft state changes.
	ActWait Act = iota
	// ActClose asks the caller to stop starting requests for the slots.
	ActClose
	// ActCopy asks the caller to freeze the slots, so that no decision is confirmed, and then to
	// send their buckets to the new owner. The caller passes the result to Copied.
	ActCopy
	// ActMove asks the caller to propose the Raft entry Move, which changes the slots' owner. The
	// caller passes the result to Proposed.
	ActMove
	// ActAbort asks the caller to propose the Raft entry AbortMove, which keeps the owner and gives
	// the slots new versions. The caller passes the result to Proposed.
	ActAbort
	// ActOpen cancels the handover: the caller serves the slots again under their current versions.
	ActOpen
	// ActEnd means that the handover has finished. The slots belong to another node, or this node
	// may serve them again.
	ActEnd
)

// HandoverConfig holds the delays and timeouts of a handover, in nanoseconds.
type HandoverConfig struct {
	Settle int64 // time for running requests to reply before the slots are frozen
	Copy   int64 // time to wait for the new owner's Receipt
	Again  int64 // delay before AbortMove is proposed again
}

// DefaultHandoverConfig returns times that suit the lease time of DefaultConfig.
func DefaultHandoverConfig() HandoverConfig {
	return HandoverConfig{Settle: 20_000_000, Copy: 1_000_000_000, Again: 250_000_000}
}

// Handover is the state machine that moves slots from this node to another. It does no I/O: the
// caller performs the actions that Next returns and reports their results.
//
// A timeout never unfreezes the slots. They are served again only if the Raft log gives them new
// versions, or if the Copy was never sent. So at most one Copy exists per slot version and epoch.
//
// A Handover is not persisted. After a restart the node serves the slots again, and its new epoch
// invalidates the proposals from before the restart.
type Handover struct {
	To    NodeID
	Slots []SlotVersion

	cfg     HandoverConfig
	self    NodeID
	epoch   uint64 // this node's epoch (Raft log index of its registration) when the handover began
	phase   phase
	due     int64  // when Next must be called again if no other event occurs
	digest  uint64 // checksum of the Copy; the Receipt must match it
	receipt Receipt
	faults  testFaults
}

// phase is the current step of a Handover.
type phase byte

const (
	beginning    phase = iota
	draining           // waiting for running requests to reply
	copying            // waiting for the new owner's Receipt
	received           // the new owner has stored the buckets
	unsent             // the buckets were certainly not sent
	proposing          // waiting for the result of the Move proposal
	moved              // the Move entry is committed
	abortPending       // the handover failed; AbortMove must be proposed
	aborting           // waiting for the result of the AbortMove proposal
	ended
)

// NewHandover returns a Handover of slots from node self to node to. self must own the slots, and
// epoch must come from a registration that the node made since it last started.
func NewHandover(cfg HandoverConfig, self NodeID, epoch uint64, to NodeID, slots []SlotVersion) *Handover {
	return &Handover{To: to, Slots: slots, cfg: cfg, self: self, epoch: epoch}
}

// Epoch returns the sender's epoch to put in the Copy and in the Move entry.
func (h *Handover) Epoch() uint64 { return h.epoch }

// Receipt returns the new owner's confirmation, whose epoch the Move entry needs.
func (h *Handover) Receipt() Receipt { return h.receipt }

// Left returns the slots of the handover whose owner and version are unchanged in view. An
// AbortMove entry must name these slots, with this node's epoch in view.
func (h *Handover) Left(view Replicated) (left []SlotVersion) {
	for _, s := range h.Slots {
		if owner, version := view.Owner(s.Slot); owner == h.self && version == s.Version {
			left = append(left, s)
		}
	}
	return left
}

// Next advances the handover and returns the action to perform now. The caller must perform it,
// because Next does not return the same step twice.
func (h *Handover) Next(now int64, view Replicated) Act {
	if h.phase == ended {
		return ActEnd
	}
	if len(h.Left(view)) == 0 {
		h.phase = ended
		return ActEnd
	}
	switch h.phase {
	case beginning:
		h.phase, h.due = draining, now+h.cfg.Settle
		return ActClose
	case draining:
		if now >= h.due {
			h.phase, h.due = copying, now+h.cfg.Copy
			return ActCopy
		}
	case unsent:
		h.phase = ended
		return ActOpen
	case received:
		h.phase = proposing
		return ActMove
	case copying, abortPending:
		if now >= h.due {
			h.phase = aborting
			return h.abort()
		}
	case proposing, moved, aborting, ended:
		// These phases have no timeout. They wait for the proposal's result (Proposed) or for a
		// change of the Raft state.
		h.due = now + h.cfg.Again
	}
	return ActWait
}

func (h *Handover) abort() Act {
	if h.faults.openByTimeout {
		h.phase = ended
		return ActOpen
	}
	return ActAbort
}

// Copying records the checksum of the Copy. Call it before the Copy is sent.
func (h *Handover) Copying(digest uint64) { h.digest = digest }

// Copied records the result of sending the Copy. r is nil if no Receipt arrived; neverSent is then
// true if the Copy certainly did not leave this node.
func (h *Handover) Copied(now int64, r *Receipt, neverSent bool) {
	switch {
	case h.phase != copying:
		// Ignore a late result: the handover has timed out or ended, and no longer waits for a
		// Receipt.
	case r != nil && (r.Digest == h.digest || h.faults.anyDigest):
		h.phase, h.receipt = received, *r
	case r == nil && neverSent:
		h.phase = unsent
	default:
		h.phase, h.due = abortPending, now
	}
}

// Proposed records the result of the last Move or AbortMove proposal. applied is false if the entry
// was rejected or its outcome is unknown.
func (h *Handover) Proposed(now int64, applied bool) {
	switch {
	case h.phase == proposing && applied:
		h.phase = moved
	case h.phase == proposing:
		h.phase, h.due = abortPending, now
	case h.phase == aborting:
		h.phase, h.due = abortPending, now+h.cfg.Again
	}
}
