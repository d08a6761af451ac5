package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/raftfsm"
)

// mayReplace reports whether this node asks to replace a member that has its name. Only a node that
// started with an empty directory does, and only until it has registered. So a replaced node never
// replaces its successor.
func (j *joiner) mayReplace() bool {
	return j.n.cfg.AutoReplace && !j.n.hadCluster && j.n.raft.Epoch() == 0
}

// replacer frees the names of members that are down for their successors.
type replacer struct {
	n     *Node
	asked sync.Map // by a member's ID, since when its successor has waited for replicas
}

// checkName refuses the caller, in reply, if another member has its name. If the caller asks for
// that and the member is down, checkName removes the member instead.
func (r *replacer) checkName(ctx context.Context, from bus.Hello, q statusRequest, reply *statusReply) {
	n := r.n
	old, ok := n.raft.View().Named(from.Name)
	if !ok || old.ID == from.Node || from.Node == n.raft.ID() {
		return
	}
	if q.Replace {
		if why := r.replace(ctx, old, from.Node); why != "" {
			reply.Refused = fmt.Sprintf("waiting to replace node %s (%s): %s", old.Name, old.ID, why)
		}
		return
	}
	reply.Refused = fmt.Sprintf("the name %s belongs to node %s: use another --node-name or, if that node will not "+
		"return, run RL.NODE.REMOVE %s or start with --auto-replace and an empty directory", old.Name, old.ID, old.Name)
	// A starting node may not know yet that the previous holder of the name was removed.
	if !n.ready.Load() {
		return
	}
	// Only the latest state shows whether that node has just been removed, or which of two former members came last.
	wasMember := from.Cluster != ""
	if n.raft.Leader() != "" {
		if view, err := n.raft.Latest(ctx); err == nil {
			holder, taken := view.Named(from.Name)
			reply.Final = taken && holder.ID != from.Node
			reply.NameTaken = reply.Final && wasMember
			return
		}
	}
	reply.Final = !wasMember
}

// replace removes the member old to free its name for the node newID. It returns why that is not
// possible yet, or "".
func (r *replacer) replace(ctx context.Context, old raftfsm.Member, newID string) (why string) {
	n := r.n
	switch {
	case n.Alive(old.ID):
		return "it is still running at " + n.raft.BusAddr(old.ID)
	case n.raft.Leader() == "":
		return "the cluster has no leader"
	case old.Epoch != 0:
		return "it has not been declared down"
	case r.awaitsReplicas(old):
		return "the other nodes are still making a second copy of each slot"
	}
	if err := n.raft.Replace(ctx, old.Name, newID); err != nil {
		return err.Error()
	}
	return ""
}

// replicaWait is the longest time that a replacement waits for replicas. The others may lack the memory for them.
const replicaWait = time.Minute

// awaitsReplicas reports whether the successor of old should wait, because a slot has only one copy. As soon as
// the successor is ready, whoever replaces the nodes in turn may destroy that copy.
func (r *replacer) awaitsReplicas(old raftfsm.Member) bool {
	n := r.n
	view := n.raft.View()
	up, single := 0, 0
	for _, m := range view.Members() {
		if m.Epoch != 0 {
			up++
			single += unfollowed(view, m.ID)
		}
	}
	if n.cfg.Counts == nil || up < 2 || single == 0 {
		r.asked.Delete(old.ID)
		return false
	}
	since, _ := r.asked.LoadOrStore(old.ID, n.now())
	return n.now().Sub(since.(time.Time)) < n.scaled(replicaWait)
}

// dropped reports whether the caller belongs to this cluster but receives no Raft log. That happens
// to a node that was removed automatically while it was paused or cut off.
func (n *Node) dropped(from bus.Hello) bool {
	return from.Cluster != "" && n.ready.Load() && n.raft.Leader() != "" && !hasServer(n.raft.Servers(), from.Node)
}

// If all nodes in --peers lose their directories, they look like a new cluster to each other. With
// Config.AutoReplace, the remaining members therefore call those addresses while any member is
// missing, and the nodes in --peers wait for such a call before they bootstrap.

// bootstrapWait is how long the nodes in --peers wait for a call from an existing cluster. Members
// call at least every two seconds (settledEvery plus statusTimeout).
const bootstrapWait = 3 * time.Second

// memberCall records a status call from a member of a cluster to a node that has none.
type memberCall struct {
	addr string // the member's bus address
	at   time.Time
}

// missesMember reports whether any member has not responded recently.
func (j *joiner) missesMember() bool {
	return slices.ContainsFunc(j.n.raft.View().Members(), func(m raftfsm.Member) bool { return !j.n.Alive(m.ID) })
}

// mayBootstrap reports whether all nodes in --peers have been without a cluster for bootstrapWait,
// and no member of a cluster has called in that time. Call it while they all report no cluster.
func (j *joiner) mayBootstrap() bool {
	n := j.n
	if !n.cfg.AutoReplace {
		return true
	}
	if j.peersEmptySince.IsZero() {
		j.peersEmptySince = n.now()
	}
	quiet := n.now().Sub(j.peersEmptySince)
	if call := j.calledBy.Load(); call != nil {
		quiet = min(quiet, n.now().Sub(call.at))
	}
	return quiet >= n.scaled(bootstrapWait)
}
