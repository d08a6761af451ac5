package lease

// granter is the voter's side of the lease protocol. It grants leases, and it fences epochs: it
// refuses all further grants to one registration of a node, so that the node's slots can be taken
// over. Its state is lost in a restart. That is safe because a restarted node fences nothing until
// earlier grants have expired, and because its new epoch invalidates earlier fence votes.
type granter struct {
	cfg          Config
	start        int64             // when this node started
	grantedUntil map[NodeID]int64  // per node, when its last grant expires; no fencing before then
	fencedEpochs map[NodeID]uint64 // newest fenced epoch per node; older epochs are fenced too
}

// grant grants or refuses a lease request, or answers behind if view does not contain the
// requester's registration yet. This node must be registered in view.
func (g *granter) grant(now int64, from NodeID, r Request, view Replicated, f *testFaults) answer {
	a := answer{Epoch: r.Epoch, Sent: r.Sent}
	fenced, ok := g.fencedEpochs[from]
	switch {
	case view.Applied() < r.Epoch:
		a.Verdict = behind
	case view.Epoch(from) != r.Epoch,
		ok && fenced >= r.Epoch && !f.ignoreFence,
		// Refuse a grant that is longer than the node's registered lease time: a restarted voter
		// uses the registered times to decide when its forgotten grants have expired.
		r.Lease > view.Lease(from):
		a.Verdict = refused
	default:
		a.Verdict = promised
		g.grantedUntil[from] = max(g.grantedUntil[from], now+g.stretch(r.Lease, f))
	}
	return a
}

// fence makes this voter refuse all further grants to the suspect's epoch (its current
// registration), and reports whether it did. It does so only if none of this voter's grants to the
// node can still be valid. This node must be registered in view.
//
// An epoch that view does not show yet is not fenced, because its lease time may be longer than any
// in view.
func (g *granter) fence(now int64, s Suspect, view Replicated, f *testFaults) bool {
	longest := g.stretch(view.LongestLease(), f)
	switch {
	case view.Epoch(s.Node) != s.Epoch || s.Epoch == 0:
		return false
	case s.Node == g.cfg.Self:
		// A running node never votes for the takeover of its own slots.
		return false
	case now < g.grantedUntil[s.Node]:
		return false
	case now-g.start <= longest && !f.noStartWait:
		return false
	}
	g.fencedEpochs[s.Node] = s.Epoch
	return true
}

// observe deletes expired grants and the fences of ended epochs. Requests for an ended epoch are
// refused even without a fence.
func (g *granter) observe(now int64, view Replicated) {
	for node, epoch := range g.fencedEpochs {
		if view.Applied() >= epoch && view.Epoch(node) != epoch {
			delete(g.fencedEpochs, node)
		}
	}
	for node, end := range g.grantedUntil {
		if end <= now {
			delete(g.grantedUntil, node)
		}
	}
}

func (g *granter) stretch(d int64, f *testFaults) int64 {
	if f.noDriftFactor {
		return d
	}
	return g.cfg.stretch(d)
}
