package cluster

import (
	"context"

	"github.com/rlserver/rlserver/cluster/fitness"
	"github.com/rlserver/rlserver/raftfsm"
)

// The home is a member that owns all slots, because nearly all callers ask it. Package fitness says when a member
// claims that role or gives it up, and the Raft state passes it on. planRebalance and planReplicas follow it.

// whyNoHome returns what rules a home out, or "".
func whyNoHome(view *raftfsm.View) string {
	switch {
	case !view.AllowsHome():
		return "the rebalancing mode or an old member allows none"
	case view.Policies.HasStrict(): // the home's crash would empty the buckets of all clients
		return "a policy has ONLOSS empty"
	}
	return ""
}

// followCallers claims or gives up the role of the home, as h says.
func (w *fitnessWatch) followCallers(h *fitness.Homing) {
	n := w.n
	propose := func(ctx context.Context) error { return n.propose(ctx, raftfsm.SetHome{ID: n.ID(), Home: h.Claim}) }
	switch {
	case n.raft.Leader() == "":
	case h.Claim:
		w.spawnAction(propose, n.cfg.Log.Info, "becoming the home, which owns all slots, because nearly all callers ask this node")
	case h.Resign != "":
		w.spawnAction(propose, n.cfg.Log.Info, "no longer the home; the slots spread over all nodes", "why", h.Resign)
	}
}

// Rank returns 1 if callers that can choose a node should ask this one, 2 if they should ask it next, and otherwise 0.
func (n *Node) Rank() int {
	if !n.MayAnswer() || n.Fit() != nil {
		return 0
	}
	return n.verdicts.load().Home.Rank
}

// Home returns the name of the home, or "" if the slots are spread.
func (n *forwarder) Home() string {
	view := n.log.View()
	home, _ := view.Member(view.Home)
	return home.Name
}
