package node

import (
	"crypto/rand"
	"strconv"
	"sync"

	"github.com/rlserver/rlserver/cluster"
	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
)

// openGateway sets the node up as a gateway, which owns no slots and forwards requests to the
// cluster, and subscribes to the cluster's state. The local buckets are used only if a key's owner
// is unavailable.
func (n *Node) openGateway() (r role, err error) {
	cfg := n.cfg
	if n.buckets, err = newBuckets(cfg, min(cfg.MaxMemory, maxFallbackMemory), 0); err != nil {
		return r, err
	}
	gateway, err := cluster.OpenGateway(cluster.GatewayConfig{
		Name: cfg.NodeName, Join: cfg.Cluster.Join(), Credentials: cfg.Cluster.Credentials, Dial: n.dialBus, Adopt: n.adoptBus,
		Events: busEvents(n.log), Multiplier: cfg.Cluster.RaftMultiplier, ForwardTimeout: n.opts.Platform.ForwardTimeout,
		Now: n.opts.Platform.Now, Boottime: n.opts.Platform.Boottime, Rand: rand.Reader, Log: n.log, Clock: n.clock,
	})
	if err != nil {
		return r, err
	}
	readOnly := gatewayPolicies{gateway, cfg.Bounds()}
	n.gateway, n.policies, n.records = gateway, readOnly, readOnly
	n.cluster = gateway
	n.domains = gateway.Domains()
	n.closeCluster = sync.OnceValue(func() error {
		gateway.Close()
		return nil
	})
	r.engine = decide.Config{
		Ownership:  gatewayOwnership{gateway},
		Forwarding: n.forwarding(n.buckets),
		LacksCopy:  gateway.LacksCopy,
		Safeguard:  gateway.Safeguard,
	}
	r.commands = commands.Config{
		Cluster: gatewayAdapter{gateway, cfg.NodeName},
		Gateway: true,
	}
	return r, nil
}

// gatewayPolicies gives access to the gateway's copy of the policies, which may lag behind the cluster. It refuses
// all changes.
type gatewayPolicies struct {
	gateway *cluster.Gateway
	bounds  limit.Bounds
}

// View implements ops.Policies.
func (p gatewayPolicies) View() *policy.View { return p.gateway.View().Policies }

// Latest implements ops.Policies. It always fails, because only a member can provide policies
// that are certainly up to date.
func (p gatewayPolicies) Latest(done func(*policy.View, error)) { done(nil, p.gateway.ReadOnlyError()) }

// Bounds implements ops.Policies.
func (p gatewayPolicies) Bounds() limit.Bounds { return p.bounds }

// Set implements ops.Policies.
func (p gatewayPolicies) Set(_ *policy.Policy, _ *uint64, done func(version uint64, err error)) {
	done(0, p.gateway.ReadOnlyError())
}

// Delete implements ops.Policies.
func (p gatewayPolicies) Delete(_ string, _ *uint64, done func(existed bool, err error)) {
	done(false, p.gateway.ReadOnlyError())
}

// ChangeRecords implements policy.RecordStore.
func (p gatewayPolicies) ChangeRecords(_ []policy.RecordChange, done func(policy.RecordResult, error)) {
	done(policy.RecordResult{}, p.gateway.ReadOnlyError())
}

// SetGrant implements policy.RecordStore.
func (p gatewayPolicies) SetGrant(_ policy.Grant, done func(previous int64, err error)) {
	done(0, p.gateway.ReadOnlyError())
}

// ChangeList implements ops.Policies.
func (p gatewayPolicies) ChangeList(_ []policy.Change, done func(error)) {
	done(p.gateway.ReadOnlyError())
}

// gatewayAdapter adapts cluster.Gateway to commands.Cluster. It refuses all changes.
type gatewayAdapter struct {
	gateway *cluster.Gateway
	name    string
}

// Nodes implements commands.Cluster.
func (g gatewayAdapter) Nodes() []commands.NodeInfo {
	return nodeInfos(g.gateway.Members(), g.gateway.Owned)
}

// Change implements commands.Cluster.
func (g gatewayAdapter) Change(_ commands.NodeChange, _ string, done func(error)) {
	done(g.gateway.ReadOnlyError())
}

// Slots implements commands.Cluster.
func (g gatewayAdapter) Slots() []commands.SlotRange { return slotRanges(g.gateway.Slots()) }

// Move implements commands.Cluster.
func (g gatewayAdapter) Move(_, _ uint16, _ string, done func(error)) {
	done(g.gateway.ReadOnlyError())
}

// Rebalance implements commands.Cluster.
func (g gatewayAdapter) Rebalance(_ activity.Rebalance, done func(error)) {
	done(g.gateway.ReadOnlyError())
}

// Rank implements commands.Cluster. No gateway is better than another.
func (gatewayAdapter) Rank() int { return 0 }

// Status implements commands.Cluster.
func (g gatewayAdapter) Status() []commands.Field {
	s, view := gatewaySnapshot(g.gateway), g.gateway.View()
	state, ready := "ok", "yes"
	_, alive := s.CountMembers(false)
	if g.gateway.Follows() == "" {
		state = "no member"
	}
	if err := g.gateway.Ready(); err != nil {
		state, ready = "starting", err.Error()
	}
	return []commands.Field{
		{Name: "mode", Value: s.Mode},
		{Name: "state", Value: state},
		{Name: "ready", Value: ready},
		{Name: "cluster", Value: s.ID},
		{Name: "node", Value: g.name},
		{Name: "id", Value: g.gateway.ID()},
		{Name: "follows", Value: g.gateway.Follows()},
		{Name: "leader", Value: s.Leader},
		{Name: "members", Value: strconv.Itoa(len(s.Members))},
		{Name: "members_alive", Value: strconv.FormatInt(alive, 10)},
		{Name: "sharers", Value: strconv.Itoa(g.gateway.Sharers())},
		{Name: "applied", Value: strconv.FormatUint(view.Index, 10)},
		{Name: "policies", Value: strconv.Itoa(view.Policies.Len())},
		{Name: "home", Value: s.Home},
	}
}

// gatewayOwnership implements decide.Ownership for a gateway, which owns no slot.
type gatewayOwnership struct{ *cluster.Gateway }

// MayAnswer implements decide.Ownership.
func (gatewayOwnership) MayAnswer() bool { return false }

// Holds implements decide.Ownership.
func (gatewayOwnership) Holds(uint16, uint64) bool { return false }

// Owner implements decide.Ownership.
func (o gatewayOwnership) Owner(slot uint16) string { return o.Gateway.Owner(slot).Name }
