package cluster

import (
	"fmt"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/raftfsm"
)

// idFeature lists, for error messages, the request options that need raftfsm.ReservationLevel.
const idFeature = "ID, END and ALGO concurrency"

// EnableIDs returns an error if a member runs a release too old for request IDs (the ID option).
// Otherwise it records that IDs are in use, which keeps such releases out of the cluster. Call it
// before each request with an ID. It never blocks: the first use is written to the Raft log in the
// background, so IDs also work without a Raft leader.
func (n *Node) EnableIDs() error { return n.enableLevel(raftfsm.ReservationLevel, idFeature) }

// enableLevel is EnableIDs for any feature of a request that needs the given level.
func (n *Node) enableLevel(level uint64, feature string) error {
	view := n.raft.View()
	if view.UsedLevel() >= level {
		return nil
	}
	if err := view.CheckMembers(level, feature); err != nil {
		return err
	}
	// Epoch is 0 until this node has registered in the Raft log since its start. Until then it does
	// not record the level, because it decides no requests yet and may not know all members.
	if n.raft.NotedLevel() < level && n.raft.Epoch() != 0 {
		n.raft.NoteLevel(level)
		select {
		case n.levelNoted <- struct{}{}:
		default:
		}
	}
	return nil
}

// EnableIDs returns an error if a member runs a release too old for request IDs. A gateway does not
// record that IDs are in use, because the node to which it forwards the request does that in
// Node.EnableIDs.
func (g *Gateway) EnableIDs() error {
	return g.View().CheckMembers(raftfsm.ReservationLevel, idFeature)
}

// CheckOnce returns an error if a member runs a release too old for the option ONCE. Its use is not recorded,
// because such a release can read what the option stores.
func (n *Node) CheckOnce() error { return n.raft.View().CheckMembers(raftfsm.OnceLevel, "ONCE") }

// CheckOnce is Node.CheckOnce for a gateway.
func (g *Gateway) CheckOnce() error { return g.View().CheckMembers(raftfsm.OnceLevel, "ONCE") }

// recordLevels runs until the node closes. Whenever this node has used a higher feature level than
// the Raft log records, possibly before a restart, it proposes that level.
func (n *Node) recordLevels() {
	for n.ctx.Err() == nil {
		level := n.raft.NotedLevel()
		if level <= n.raft.View().UsedLevel() {
			select {
			case <-n.levelNoted:
			case <-n.ctx.Done():
			}
		} else if _, err := n.raft.Propose(n.ctx, raftfsm.UseLevel{Level: level}); err != nil {
			n.cfg.Log.Debug("cannot record the use of a feature level; retrying", "feature-level", level, "err", err)
			background.Sleep(n.ctx, stepEvery)
		}
	}
}

// oldNodeReason returns why a peer may not join or restart if its release lacks a feature that the
// cluster uses, and "" otherwise. Once this node has used a feature level, it refuses peers with a
// lower one, even before the Raft log records the use.
func (n *Node) oldNodeReason(from bus.Hello) string {
	view := n.raft.View()
	used := view.UsedLevel()
	if noted := n.raft.NotedLevel(); noted <= view.Level() {
		used = max(used, noted)
	}
	if uint64(from.Level) >= used {
		return ""
	}
	return fmt.Sprintf("node %s is too old for this cluster: upgrade it (it has feature level %d, and needs %d)", from.Name, from.Level, used)
}

// seenGateway holds a gateway's name and when it was last connected, on the forwarder.now clock.
type seenGateway struct {
	name string
	at   time.Time
}

// oldGateways returns, for each feature level below raftfsm.BuildLevel, the name of one gateway of
// that level that gets its Raft updates from this node. A name is still returned for three seconds
// (aliveFor) after the gateway disconnects, because the gateway may be about to subscribe to
// another member.
func (n *Node) oldGateways() map[uint64]string {
	names := map[uint64]string{}
	for level := range n.subscribers.old {
		if g := n.subscribers.old[level].Load(); g != nil && n.now().Sub(g.at) < n.scaled(aliveFor) {
			names[uint64(level)] = g.name
		}
	}
	return names
}

// checkReaders returns an error if the change c uses a feature for which a member or a
// connected gateway runs too old a release.
func (n *Node) checkReaders(c raftfsm.Command) error {
	level, feature := raftfsm.Requires(c)
	if level <= raftfsm.Level || n.bus == nil {
		return nil
	}
	view := n.raft.View()
	if err := view.CheckMembers(level, feature); err != nil {
		return err
	}
	// A gateway that cannot read one of the existing policies is refused already, so the change
	// cannot harm it. If that is true of all lower levels, there is no need to ask the other members.
	if view.UnreadablePolicy(level-1) != "" {
		return nil
	}
	found := []map[uint64]string{n.oldGateways()}
	for _, status := range n.joiner.pollPeers() {
		found = append(found, status.OldGateways, map[uint64]string{raftfsm.Level: status.OldGateway})
	}
	name := ""
	for _, names := range found {
		for has, gateway := range names {
			if has < level && view.UnreadablePolicy(has) == "" {
				name = max(name, gateway)
			}
		}
	}
	if name == "" {
		return nil
	}
	return &raftfsm.RefusedError{Reason: oldGatewayText(name, feature)}
}

// oldGatewayReason returns the reason to refuse a gateway's requests if its release is too old to
// read a current policy, and "" otherwise. Without the refusal, such a gateway would keep charging
// buckets according to its outdated policies.
func (n *Node) oldGatewayReason(from bus.Hello) string {
	if feature := n.raft.View().UnreadablePolicy(uint64(from.Level)); feature != "" {
		return oldGatewayText(from.Name, feature)
	}
	return ""
}

func oldGatewayText(name, feature string) string {
	return fmt.Sprintf("gateway %s is too old for %s: upgrade it", name, feature)
}

// FeatureLevel returns the highest feature level that all members support.
func (n *forwarder) FeatureLevel() uint64 { return n.log.View().Level() }
