package lease

import "slices"

// holder maintains a node's own lease. It registers the node, requests grants from the voters and
// computes the lease from their replies.
type holder struct {
	cfg Config

	epoch  uint64 // Raft log index of the node's registration in this run; 0 if it is not registered
	nonce  Nonce  // identifies the latest registration, applied or proposed
	voters uint64 // Raft log index of the newest voter set seen

	grants      map[NodeID]int64 // expiry of each voter's longest grant for the current epoch
	nextRequest int64            // time of the next grant requests
	register    bool             // true until the latest registration has been applied
	nextReg     int64            // time of the next registration proposal
}

// newHolder returns the holder of a node that starts at now. start is a random id for this run.
func newHolder(cfg Config, start uint64, now int64) holder {
	return holder{
		cfg:         cfg,
		nonce:       Nonce{Start: start, Count: 1},
		grants:      make(map[NodeID]int64),
		nextRequest: now,
		register:    true,
		nextReg:     now,
	}
}

// observe updates the holder from a new Raft state. A change of epoch discards all grants. A change
// of the voter set keeps them, because a voter's grant is valid in any set.
func (h *holder) observe(now int64, view Replicated, f *testFaults) {
	nonce, epoch := view.Nonce(h.cfg.Self), view.Epoch(h.cfg.Self)
	if nonce.Start != h.nonce.Start && !f.anyProcess {
		// The registration in view is not from this run of the node, so treat it as unregistered.
		// The node does not know which leases an earlier run granted or promised to refuse.
		epoch = 0
	}
	switch {
	case nonce == h.nonce && epoch != 0:
		h.register = false
	case nonce == h.nonce:
		// A takeover has ended this node's latest registration. Register again with a new nonce,
		// because a repeated nonce is ignored as a duplicate.
		h.reregister(now)
	case epoch == 0 && h.epoch != 0 && !h.register:
		// A delayed older Raft entry has replaced the node's current registration, so register
		// again.
		h.reregister(now)
	}
	if epoch != h.epoch {
		h.epoch = epoch
		clear(h.grants)
		h.nextRequest = now
	}
	if index := view.VotersIndex(); index > h.voters {
		h.voters = index
		h.nextRequest = now
	}
}

// reregister schedules an immediate registration with a new nonce.
func (h *holder) reregister(now int64) {
	h.nonce.Count++
	h.register = true
	h.nextReg = now
}

// canUseGrants reports whether the node is registered and view has the newest voter set seen so
// far.
func (h *holder) canUseGrants(view Replicated) bool {
	return view != nil && h.epoch != 0 && view.VotersIndex() >= h.voters
}

// tick adds the registration proposal and the grant requests to out when they are due.
func (h *holder) tick(now int64, view Replicated, out *Output) {
	if h.register && now >= h.nextReg {
		out.Register = &Register{Nonce: h.nonce, Lease: h.cfg.Lease}
		h.nextReg = now + h.cfg.Lease
	}
	if now < h.nextRequest {
		return
	}
	h.nextRequest = now + h.cfg.Tick - (now+h.cfg.Phase)%h.cfg.Tick
	if !h.canUseGrants(view) {
		return
	}
	request := Request{Epoch: h.epoch, Sent: now, Lease: h.cfg.Lease, Voters: view.VotersIndex()}
	for _, voter := range view.Voters() {
		out.send(voter, request)
	}
}

// handleAnswer records a voter's reply to a grant request. After a refusal the node registers
// again; its existing grants remain valid meanwhile.
func (h *holder) handleAnswer(now int64, from NodeID, a answer, f *testFaults) {
	if h.epoch == 0 || a.Epoch != h.epoch || a.Sent > now {
		return
	}
	switch a.Verdict {
	case promised:
		start := a.Sent
		if f.countFromReceipt {
			start = now
		}
		h.grants[from] = max(h.grants[from], start+h.cfg.Lease)
	case refused:
		if !h.register {
			h.reregister(now)
		}
	case behind:
		// The voter has not applied this node's registration yet. The next tick asks it again.
	}
}

// lease computes the node's lease, which ends Config.Guard before the unexpired grants stop being a
// majority of the voters.
func (h *holder) lease(view Replicated) Lease {
	if !h.canUseGrants(view) {
		return Lease{}
	}
	l := Lease{Epoch: h.epoch, Voters: view.VotersIndex()}
	voters := view.Voters()
	if len(voters) == 1 && voters[0] == h.cfg.Self {
		l.Sole = true
		return l
	}
	ends := make([]int64, 0, len(voters))
	for _, voter := range voters {
		if end, ok := h.grants[voter]; ok {
			ends = append(ends, end)
		}
	}
	need := quorum(len(voters))
	if len(ends) < need || len(voters) == 0 {
		return Lease{}
	}
	slices.Sort(ends)
	l.Until = ends[len(ends)-need] - h.cfg.Guard
	return l
}

// due returns the time at which tick must run next.
func (h *holder) due() int64 {
	if h.register {
		return min(h.nextRequest, h.nextReg)
	}
	return h.nextRequest
}
