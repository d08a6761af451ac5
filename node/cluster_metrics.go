package node

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/admin"
	"github.com/rlserver/rlserver/cluster"
)

// clusterSnapshot describes a member's cluster for the admin server.
func clusterSnapshot(n *cluster.Node, mode string) admin.Cluster {
	s := n.Standing()
	c := admin.Cluster{
		Mode: mode, ID: s.Cluster, Leader: s.Leader, Applied: s.Applied,
		Rebalance: string(s.Rebalance), ToMove: int64(s.ToMove), Difference: n.Difference(), Verdicts: n.Verdicts(),
	}
	for _, m := range n.Members() {
		member := adminMember(m, n.Owned(m.ID))
		member.This, member.Lease = m.ID == n.ID(), leaseInfo(n.LeaseOf(m.ID), m.Alive)
		c.Leads = c.Leads || member.This && m.Leads
		c.Members = append(c.Members, member)
	}
	if n.BusAddr() != "" {
		c.Slots, c.Lapses, c.Drift = adminSlotRanges(n.Slots()), n.Lease().Lapses, n.ClockDrift()
		c.Unfollowed = int64(n.Unfollowed())
		for _, t := range n.Transfers() {
			c.Moves = append(c.Moves, admin.Move{From: t.From, To: t.To, Slots: int64(t.Slots)})
		}
	}
	for _, f := range n.Followers() {
		c.Followers = append(c.Followers, admin.Follower{Node: f.Node, Lag: f.Lag.Seconds()})
	}
	c.Sent = n.SentToReplicas()
	losses := n.Losses()
	c.TakenOver, c.Forgotten, c.LostUnits = losses.TakenOver, losses.Forgotten, losses.Units
	return c
}

// gatewaySnapshot describes a gateway's cluster for the admin server.
func gatewaySnapshot(g *cluster.Gateway) admin.Cluster {
	view := g.View()
	c := admin.Cluster{Mode: "gateway", ID: view.Cluster, Applied: view.Index, Verdicts: g.Verdicts()}
	for _, m := range g.Members() {
		if m.Leads {
			c.Leader = m.Name
		}
		c.Members = append(c.Members, adminMember(m, g.Owned(m.ID)))
	}
	c.Slots = adminSlotRanges(g.Slots())
	return c
}

func adminMember(m cluster.Member, slots int) admin.Member {
	return admin.Member{
		Name: cmp.Or(m.Name, m.ID), Addr: m.Addr, Leads: m.Leads, Votes: m.Votes,
		Alive: m.Alive, Late: m.Late, Slow: m.Slow, Drains: m.Draining(), Slots: int64(slots),
	}
}

func leaseInfo(l cluster.LeaseInfo, known bool) admin.Lease {
	return admin.Lease{Known: known, Held: l.Held, Sole: l.Sole, Least: l.Least.Seconds()}
}

func adminSlotRanges(all []cluster.SlotRange) (ranges []admin.SlotRange) {
	for _, r := range all {
		ranges = append(ranges, admin.SlotRange{First: r.First, Last: r.Last, Owner: r.Owner.Name})
	}
	return ranges
}

// handoverStats counts, for the metrics, the planned transfers of slots from this node to others.
type handoverStats struct {
	waited        admin.Latency
	slots, failed atomic.Uint64
}

// observe implements cluster.Config.Moved. It records one handover: how many slots went to the new
// owner (0 on failure), and how long their requests had to wait.
func (h *handoverStats) observe(slots int, waited time.Duration) {
	h.waited.Observe(0, waited.Nanoseconds(), 1)
	h.slots.Add(uint64(slots))
	if slots == 0 {
		h.failed.Add(1)
	}
}

func (h *handoverStats) metrics() admin.Handovers {
	return admin.Handovers{Waited: h.waited.Histogram(), Slots: h.slots.Load(), Failed: h.failed.Load()}
}
