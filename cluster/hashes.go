package cluster

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/report/activity"
)

const (
	hashEvery  = 5 * time.Second // without the multiplier, because all members need the same interval
	keptHashes = 6
)

// stateHash is the result of raftfsm.Node.SampleHash, or for a gateway that of raftfsm.View.GatewayHash.
type stateHash struct {
	Index uint64 `json:"index"`
	Hash  uint64 `json:"hash"`
}

// hashWatch compares the node's replicated state with that of the other members.
type hashWatch struct {
	n          *Node
	own        atomic.Pointer[[]stateHash]         // the latest ones, oldest first; never nil
	difference atomic.Pointer[activity.Difference] // never nil; it no longer changes once it is Outvoted
	confirmed  atomic.Bool                         // a majority had one of the latest hashes at the last check
}

func newHashWatch(n *Node) *hashWatch {
	w := &hashWatch{n: n}
	w.own.Store(new([]stateHash))
	w.difference.Store(&activity.Difference{})
	return w
}

// Difference returns how this node's state compares with that of the other members.
func (n *Node) Difference() activity.Difference { return *n.hashes.difference.Load() }

// sampleHashes hashes the state until the node closes.
func (w *hashWatch) sampleHashes() {
	background.Every(w.n.ctx, hashEvery, func() {
		index, hash := w.n.raft.SampleHash()
		own := slices.Concat(*w.own.Load(), []stateHash{{index, hash}})
		own = own[max(len(own)-keptHashes, 0):]
		w.own.Store(&own)
	})
}

// ownHashes returns the hashes for a status reply. A damaged node sends none, so that it cannot outvote another one.
func (w *hashWatch) ownHashes() []stateHash {
	if w.difference.Load().Outvoted {
		return nil
	}
	return *w.own.Load()
}

// check compares the hashes in statuses with this node's, until a majority has contradicted it.
func (w *hashWatch) check(statuses []peerStatus) {
	if !w.difference.Load().Outvoted {
		w.noteDifference(w.compareHashes(statuses))
	}
}

func (w *hashWatch) compareHashes(statuses []peerStatus) activity.Difference {
	n := w.n
	servers := n.raft.Servers() // unlike the members of the view, these do not come from the state in question
	c := comparison{members: len(servers), voters: n.raft.View().Voters, hashes: map[string][]stateHash{}}
	for _, m := range statuses {
		if m.err == nil && hasServer(servers, m.id) {
			c.hashes[m.id] = m.Hashes
		}
	}
	c.hashes[n.ID()] = w.ownHashes()
	ids, outvoted := c.judge(n.ID())
	w.confirmed.Store(!outvoted && c.confirms(n.ID()))
	d := activity.Difference{Outvoted: outvoted}
	for _, id := range ids {
		d.From = append(d.From, n.nameOf(id))
	}
	slices.Sort(d.From)
	return d
}

// forGateway returns the hash that a gateway must have at index, or nil if this node cannot tell now.
func (w *hashWatch) forGateway(gateway bus.Hello, index uint64) *stateHash {
	view := w.n.raft.View()
	if !w.confirmed.Load() || view.Index != index || uint64(gateway.Level) < view.UsedLevel() {
		return nil
	}
	return &stateHash{index, view.GatewayHash()}
}

func (w *hashWatch) noteDifference(d activity.Difference) {
	before := w.difference.Swap(&d)
	switch {
	case d.Outvoted:
		w.n.cfg.Log.Error("the cluster state differs from that of the majority, so this node gives up its slots", "from", d.From)
	case len(d.From) > 0 && len(before.From) == 0:
		w.n.cfg.Log.Error("the cluster state differs between members, and no majority agrees", "from", d.From)
	}
}

// comparison has the hashes of the members that have answered. A majority is more than half of all members, and also
// more than half of the voters. The contents of the history are not compared.
//
// A damaged member refuses changes, callers and gateways, passes the leadership on, and counts as a failed voter. After a
// restart, it may answer callers and serve slots, even those of another owner, until it has compared its first hashes.
type comparison struct {
	members int
	voters  []string               // IDs
	hashes  map[string][]stateHash // by ID
}

// judge returns the IDs of the members that contradict self, and whether they are a majority. It returns none if
// self agrees with a majority, because the others then find out for themselves.
func (c comparison) judge(self string) (others []string, outvoted bool) {
	differing := map[string]bool{}
	for _, own := range c.hashes[self] {
		for hash, ids := range c.at(own.Index) {
			switch {
			case hash == own.Hash:
			case c.isMajority(ids):
				return ids, true
			default:
				for _, id := range ids {
					differing[id] = true
				}
			}
		}
	}
	if c.confirms(self) {
		return nil, false
	}
	return slices.Collect(maps.Keys(differing)), false
}

// confirms reports whether a majority has one of the hashes of self.
func (c comparison) confirms(self string) bool {
	return slices.ContainsFunc(c.hashes[self], func(own stateHash) bool { return c.isMajority(c.at(own.Index)[own.Hash]) })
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
