package cluster

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/report/activity"
)

// Member describes a cluster member from this node's point of view.
type Member struct {
	raftfsm.Member // only ID is set until the member has registered

	Leads, Votes bool
	Alive        bool // see forwarder.Alive
	Late         bool // it keeps answering this node's pings or requests late or not at all
}

// Members returns the members sorted by name, followed by voters that have never registered.
func (n *Node) Members() []Member {
	view := n.raft.View()
	var unregistered []raftfsm.Member
	for _, id := range view.Voters {
		if _, registered := view.Member(id); !registered {
			unregistered = append(unregistered, raftfsm.Member{ID: id})
		}
	}
	return n.membersIn(view, n.raft.Leader(), unregistered...)
}

// membersIn describes the members of view, and then more.
func (n *forwarder) membersIn(view *raftfsm.View, leader string, more ...raftfsm.Member) (all []Member) {
	for _, m := range append(view.Members(), more...) {
		seen := Member{Member: m, Leads: m.ID == leader, Votes: view.Votes(m.ID), Alive: n.Alive(m.ID)}
		if p := n.knownPeer(m.ID); p != nil && m.Epoch != 0 {
			seen.Late = p.presence.late.lasts() || p.breaker.late.lasts()
		}
		all = append(all, seen)
	}
	return all
}

// Size returns the number of members, including dead ones.
func (n *Node) Size() int { return n.raft.View().Size() }

// Standing returns this node's view of the cluster as values. Status has it as text.
func (n *Node) Standing() activity.Standing { return n.standingIn(n.raft.View()) }

func (n *Node) standingIn(view *raftfsm.View) activity.Standing {
	s := activity.Standing{
		Cluster: view.Cluster, Leader: n.nameOf(n.raft.Leader()), Home: n.Home(), Applied: view.Index,
		ToMove: int(n.manual.left.Load()),
	}
	for _, t := range planRebalance(view, nil) {
		s.ToMove += t.Slots
	}
	switch view.Balance {
	case raftfsm.BalancePaused:
		s.Rebalance = activity.RebalancePaused
	case raftfsm.BalanceRests:
		s.Rebalance = activity.RebalanceRests
	case raftfsm.BalanceOn, raftfsm.BalanceEven:
		s.Rebalance = activity.RebalanceOn
		if view.Even {
			s.Rebalance = activity.RebalanceEven
		}
	}
	return s
}

// Field is one name and value in the result of Status.
type Field struct{ Name, Value string }

// Status returns this node's view of the cluster, for RL.CLUSTER.STATUS.
func (n *Node) Status() []Field {
	view := n.raft.View()
	state, ready := "ok", "yes"
	s := n.standingIn(view)
	if s.Leader == "" {
		state = "no leader"
	}
	if err := n.Ready(); err != nil {
		state, ready = "starting", err.Error()
	}
	lease := "none needed"
	if n.bus != nil {
		lease = n.leaseStatus()
	}
	members := n.Members()
	alive, voters, votersAlive := 0, 0, 0
	for _, m := range members {
		if m.Alive {
			alive++
		}
		if m.Votes {
			voters++
			if m.Alive {
				votersAlive++
			}
		}
	}
	number := func(v uint64) string { return strconv.FormatUint(v, 10) }
	return []Field{
		{"state", state},
		{"ready", ready},
		{"cluster", s.Cluster},
		{"node", n.cfg.Name},
		{"id", n.raft.ID()},
		{"epoch", number(n.raft.Epoch())},
		{"leader", s.Leader},
		{"lease", lease},
		{"members", strconv.Itoa(len(members))},
		{"members_alive", strconv.Itoa(alive)},
		{"voters", strconv.Itoa(voters)},
		{"voters_alive", strconv.Itoa(votersAlive)},
		{"term", number(n.raft.Term())},
		{"applied", number(s.Applied)},
		{"policies", strconv.Itoa(view.Policies.Len())},
		{"feature_level", number(view.Level())},
		{"slots_without_replica", strconv.Itoa(n.Unfollowed())},
		{"replica_lag_ms", n.lagStatus()},
		{"replica_sent_bytes", number(n.SentToReplicas())},
		{"rebalance", string(s.Rebalance)},
		{"slots_to_move", strconv.Itoa(s.ToMove)},
		{"feature_level_used", number(view.UsedLevel())},
		{"slots_awaiting_counts", strconv.Itoa(slotsWithGaps(view))},
		{"failure_zone", view.Zone(n.raft.ID())},
		{"home", s.Home},
		{"forwarded_requests", number(n.forwarded.Load())},
	}
}

// leaseStatus describes the remaining lease time for operators.
func (n *Node) leaseStatus() string {
	l := n.leases.Load()
	if l == nil {
		return "none yet"
	}
	left, sole := l.margin()
	switch {
	case sole:
		return "held, this node is the only voter"
	case left <= 0:
		return fmt.Sprintf("none; %d lapses", l.lapses.Load())
	}
	return fmt.Sprintf("held for %s; %d lapses", left.Round(time.Millisecond), l.lapses.Load())
}

// Add allows the named node to join, even if it was removed earlier. It calls done once within a
// bounded time, from any goroutine and possibly before returning.
func (n *Node) Add(name string, done func(error)) {
	n.change(done, func(ctx context.Context) error { return n.propose(ctx, raftfsm.NodeAdd{Name: name}) })
}

// Remove removes the named member from the cluster. It calls done as Add does.
func (n *Node) Remove(name string, done func(error)) {
	n.change(done, func(ctx context.Context) error { return n.raft.Remove(ctx, name) })
}

// Promote makes the named member a Raft voter. It calls done as Add does.
func (n *Node) Promote(name string, done func(error)) {
	n.change(done, func(ctx context.Context) error { return n.raft.Promote(ctx, name) })
}

func noSuchMember(name string) error {
	return refusal("no member is named %q; RL.NODE.LIST lists them", name)
}
