package cluster

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/raftfsm"
)

// Follower describes a node that holds replicas of this node's slots. It is unrelated to Raft
// followers.
type Follower struct {
	Node string        // the replica node's name
	Lag  time.Duration // maximum age of a change that the replica has not received
}

// Followers returns the current and planned replica nodes of this node's slots.
func (n *Node) Followers() (all []Follower) {
	r := n.replicas.Load()
	if r == nil {
		return nil
	}
	p := r.plan.Load()
	for i, s := range p.streams {
		if s != nil && slices.Contains(p.replicaOf[:], uint16(i)+1) {
			all = append(all, Follower{n.nameOf(s.peer), s.lag()})
		}
	}
	return all
}

// SentToReplicas returns the total bytes of bucket data sent to replicas.
func (n *Node) SentToReplicas() uint64 {
	if r := n.replicas.Load(); r != nil {
		return r.sent.Load()
	}
	return 0
}

// Unfollowed returns the number of this node's slots whose replica is missing or down.
func (n *Node) Unfollowed() (count int) { return unfollowed(n.raft.View(), n.raft.ID()) }

func unfollowed(view *raftfsm.View, owner string) (count int) {
	for replica, slots := range view.Followers(owner) {
		if m, _ := view.Member(replica); m.Epoch == 0 {
			count += slots
		}
	}
	return count
}

// lagStatus formats the lag of each replica as name=milliseconds.
func (n *Node) lagStatus() string {
	var all []string
	for _, f := range n.Followers() {
		all = append(all, fmt.Sprintf("%s=%d", f.Node, f.Lag.Milliseconds()))
	}
	return strings.Join(all, " ")
}
