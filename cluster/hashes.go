package cluster

import (
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/report/activity"
)

const (
	hashEvery  = 5 * time.Second // without the multiplier, because all members need the same interval
	keptHashes = 6
)

// stateHash is the result of raftfsm.Node.SampleHash.
type stateHash struct {
	Index uint64 `json:"index"`
	Hash  uint64 `json:"hash"`
}

// hashWatch compares the node's replicated state with that of the other members.
type hashWatch struct {
	own        atomic.Pointer[[]stateHash]         // the latest ones, oldest first; never nil
	difference atomic.Pointer[activity.Difference] // never nil; it no longer changes once it is Outvoted
}

var errStateDiffers = errors.New("this node's copy of the cluster state differs from that of the majority")

// Difference returns how this node's state compares with that of the other members. Its type is internal and may change.
func (n *Node) Difference() activity.Difference { return *n.hashes.difference.Load() }

// damaged reports whether a majority has contradicted this node's state.
func (n *Node) damaged() bool { return n.Difference().Outvoted }

// sampleHashes hashes the state until the node closes.
func (n *Node) sampleHashes() {
	background.Every(n.ctx, hashEvery, func() {
		index, hash := n.raft.SampleHash()
		own := slices.Concat(*n.hashes.own.Load(), []stateHash{{index, hash}})
		own = own[max(len(own)-keptHashes, 0):]
		n.hashes.own.Store(&own)
	})
}

// ownHashes returns the hashes for a status reply. A damaged node sends none, so that it cannot outvote another one.
func (n *Node) ownHashes() []stateHash {
	if n.damaged() {
		return nil
	}
	return *n.hashes.own.Load()
}

// checkHashes compares the hashes in statuses with this node's. A damaged node gives up its lease and the leadership.
func (n *Node) checkHashes(statuses []peerStatus) {
	if !n.damaged() {
		n.noteDifference(n.compareHashes(statuses))
	}
	if !n.damaged() {
		return
	}
	if l := n.leases.Load(); l != nil {
		l.stopped.Store(true)
	}
	n.passLeadership()
}

func (n *Node) compareHashes(statuses []peerStatus) activity.Difference {
	servers := n.raft.Servers() // unlike the members of the view, these do not come from the state in question
	c := comparison{members: len(servers), voters: n.raft.View().Voters, hashes: map[string][]stateHash{}}
	for _, m := range statuses {
		if m.err == nil && hasServer(servers, m.id) {
			c.hashes[m.id] = m.Hashes
		}
	}
	c.hashes[n.ID()] = n.ownHashes()
	ids, outvoted := c.judge(n.ID())
	d := activity.Difference{Outvoted: outvoted}
	for _, id := range ids {
		d.From = append(d.From, n.nameOf(id))
	}
	slices.Sort(d.From)
	return d
}

func (n *Node) noteDifference(d activity.Difference) {
	before := n.hashes.difference.Swap(&d)
	switch {
	case d.Outvoted:
		n.cfg.Log.Error("the cluster state differs from that of the majority, so this node gives up its slots", "from", d.From)
	case len(d.From) > 0 && len(before.From) == 0:
		n.cfg.Log.Error("the cluster state differs between members, and no majority agrees", "from", d.From)
	}
}

// comparison has the hashes of the members that have answered.
type comparison struct {
	members int
	voters  []string               // IDs
	hashes  map[string][]stateHash // by ID
}

// judge returns the IDs of the members that contradict self, and whether they are a majority. It returns none if
// self agrees with a majority, because the others then find out for themselves.
func (c comparison) judge(self string) (others []string, outvoted bool) {
	confirmed, differing := false, map[string]bool{}
	for _, own := range c.hashes[self] {
		for hash, ids := range c.at(own.Index) {
			switch {
			case hash == own.Hash:
				confirmed = confirmed || c.isMajority(ids)
			case c.isMajority(ids):
				return ids, true
			default:
				for _, id := range ids {
					differing[id] = true
				}
			}
		}
	}
	if confirmed {
		return nil, false
	}
	return slices.Collect(maps.Keys(differing)), false
}

// at returns the IDs of the members that have hashed an index, grouped by their hash.
func (c comparison) at(index uint64) map[uint64][]string {
	groups := map[uint64][]string{}
	for id, hashes := range c.hashes {
		if i := slices.IndexFunc(hashes, func(h stateHash) bool { return h.Index == index }); i >= 0 {
			groups[hashes[i].Hash] = append(groups[hashes[i].Hash], id)
		}
	}
	return groups
}

// isMajority reports whether ids are most of the members. They must also be most of the voters, or they could neither
// take slots over nor keep their leases without the others.
func (c comparison) isMajority(ids []string) bool {
	votes := 0
	for _, id := range ids {
		if slices.Contains(c.voters, id) {
			votes++
		}
	}
	return len(ids) > c.members/2 && votes > len(c.voters)/2
}
