package cluster

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/rlserver/rlserver/cluster/lease"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/history"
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
		Cluster: view.Cluster, Leader: n.nameOf(n.raft.Leader()), Applied: view.Index,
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
	case raftfsm.BalanceOn:
		s.Rebalance = activity.RebalanceOn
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

func (n *Node) change(done func(error), do func(context.Context) error) {
	n.write(func(ctx context.Context) { done(do(ctx)) }, done)
}

// propose commits a command whose result does not matter.
func (n *Node) propose(ctx context.Context, c raftfsm.Command) error {
	_, err := n.raft.Propose(ctx, c)
	return err
}

func noSuchMember(name string) error {
	return refusal("no member is named %q; RL.NODE.LIST lists them", name)
}

// readLatest calls done with a part of the cluster state that includes every change committed before
// the call. It does not block.
func readLatest[T any](n *Node, part func(*raftfsm.View) *T, done func(*T, error)) {
	n.write(func(ctx context.Context) {
		view, err := n.raft.Latest(ctx)
		if err != nil {
			done(nil, err)
			return
		}
		done(part(view), nil)
	}, func(err error) { done(nil, err) })
}

// write runs do, an operation on the Raft log, on a new goroutine so that the caller does not
// block. If maxWrites are in flight or the node is closed, it calls refuse instead.
func (n *Node) write(do func(context.Context), refuse func(error)) {
	select {
	case n.writes <- struct{}{}:
	default:
		refuse(fmt.Errorf("%d writes are in flight, or the node is stopping: %w", maxWrites, policy.ErrNotWritten))
		return
	}
	go func() {
		defer func() { <-n.writes }()
		err := n.fitness.refusal(activity.RefuseChanges)
		if err == nil {
			err = n.dates.vouch()
		}
		if err != nil {
			refuse(fmt.Errorf("%w: %w", err, policy.ErrNotWritten))
			return
		}
		do(n.ctx)
	}()
}

// Policies lets commands and the admin server read and change the policies in the Raft log.
type Policies struct {
	n      *Node
	origin *history.Origin // see Node.Signed
}

// Policies returns the cluster's policies.
func (n *Node) Policies() Policies { return Policies{n: n} }

// View returns this node's copy of the policies, which may lag behind the leader.
func (p Policies) View() *policy.View { return p.n.raft.View().Policies }

// Latest reads the policies, including every change that any node committed before the call. It
// calls done once, from any goroutine.
func (p Policies) Latest(done func(*policy.View, error)) {
	readLatest(p.n, func(v *raftfsm.View) *policy.View { return v.Policies }, done)
}

// Bounds returns the bounds for policies that are set through this node.
func (p Policies) Bounds() limit.Bounds { return p.n.cfg.Bounds }

// Set creates or replaces a policy. If ifVersion is not nil, the existing policy must have that
// version; 0 means that it must not exist. Set does not block, and calls done once from any
// goroutine.
func (p Policies) Set(set *policy.Policy, ifVersion *uint64, done func(version uint64, err error)) {
	rule, err := policy.Compile(*set, p.n.cfg.Bounds)
	if err == nil {
		rule, err = rule.StartingAt(p.n.cfg.Clock.Now())
	}
	if err != nil {
		done(0, err)
		return
	}
	p.propose(raftfsm.PolicySet{Rule: rule, IfVersion: ifVersion}, func(r raftfsm.Result, err error) { done(r.Version, err) })
}

// Delete removes a policy. ifVersion and done work as in Set.
func (p Policies) Delete(name string, ifVersion *uint64, done func(existed bool, err error)) {
	p.propose(raftfsm.PolicyDelete{Name: name, IfVersion: ifVersion}, func(r raftfsm.Result, err error) { done(r.Existed, err) })
}

// ChangeList stores or deletes the policies of one list or file, as raftfsm.ChangeList describes.
func (p Policies) ChangeList(changes []policy.Change, done func(error)) {
	var rules []*policy.Rule
	for _, change := range changes {
		if change.New != nil {
			rules = append(rules, change.New)
		}
	}
	p.n.write(func(ctx context.Context) {
		// An old gateway gets the resulting policies in place of the entry.
		err := p.n.checkReaders(raftfsm.PolicyReplace{Rules: rules})
		if err == nil {
			_, err = p.n.proposeAs(ctx, p.origin, raftfsm.ChangeList(changes))
		}
		done(err)
	}, done)
}

func (p Policies) propose(c raftfsm.Command, done func(raftfsm.Result, error)) {
	p.n.write(func(ctx context.Context) {
		if err := p.n.checkReaders(c); err != nil {
			done(raftfsm.Result{}, err)
			return
		}
		done(p.n.proposeAs(ctx, p.origin, c))
	}, func(err error) { done(raftfsm.Result{}, err) })
}

// SetDrain starts or stops moving all slots away from the named member. It calls done once, when
// the setting is committed; the slots move later.
func (n *Node) SetDrain(name string, drains bool, done func(error)) {
	n.change(done, func(ctx context.Context) error {
		m, ok := n.raft.View().Named(name)
		if !ok {
			return noSuchMember(name)
		}
		if m.Slow && !drains {
			if err := n.propose(ctx, raftfsm.SetSlow{ID: m.ID}); err != nil {
				return err
			}
		}
		return n.propose(ctx, raftfsm.NodeDrain{ID: m.ID, Drains: drains, Leaves: m.Leaves})
	})
}

// ForceWithdraw reassigns a member's slots without proof that its lease has expired. The operator
// must make sure that the member is not running.
func (n *Node) ForceWithdraw(name string, done func(error)) {
	n.change(done, func(ctx context.Context) error {
		m, ok := n.raft.View().Named(name)
		l := n.leases.Load()
		if !ok || l == nil {
			return noSuchMember(name)
		}
		if m.ID == n.raft.ID() {
			return &raftfsm.RefusedError{Reason: "this node is still running: stop it and send the command to another node"}
		}
		targets := l.takeoverTargets(lease.NodeID(m.ID))
		return n.propose(ctx, raftfsm.TakeOver{Node: m.ID, Epoch: m.Epoch, Targets: targets, Forced: true})
	})
}
