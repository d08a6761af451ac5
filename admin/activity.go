package admin

import (
	"context"
	"time"

	"github.com/rlserver/rlserver/internal/report/activity"
)

// TotalsOf returns a node's health and its counters since the start, from which its rates and its
// history are made. Its type is internal and may change.
func TotalsOf(node Node, now int64) activity.Report {
	s := node.Snapshot()
	decisions := s.decisions()
	totals := activity.Counters{
		Allowed: decisions.Allowed, Denied: decisions.Denied, NoRoom: s.NoRoom, Evicted: s.EvictedNotFull,
		Damaged: s.Disk.Damaged, Panics: s.Panics, NoAccepts: s.AcceptErrors, EvictedCustomers: s.EvictedCustomers,
	}
	for _, c := range s.Fallbacks {
		totals.Fallbacks += c.N
	}
	for _, c := range s.Proxies.Abandoned {
		totals.Abandoned += c.N
	}
	for _, c := range s.Refused {
		if c.Name == "clients" {
			totals.Refused = c.N
		}
	}
	self := s.Cluster.self()
	h := activity.Health{
		Node: s.Node, Version: s.Version, StartedAt: s.StartedAt, Now: now, Gateway: s.Cluster.Mode == "gateway",
		NotReady: errorText(node.Ready()), Stuck: errorText(node.Live()),
		NoLeader: s.Cluster.Leader == "", NoLease: self != nil && !self.Lease.Held,
		Keys: s.Keys, Memory: s.MemoryBuckets, MemoryLimit: s.MemoryLimit, Connections: s.Clients, Recent: totals,
		Verdicts: s.Cluster.Verdicts, Judged: true, AllPolicies: true,
	}
	if s.Disk.Stopped {
		h.Disk = "the disk is full or failing"
	}
	r := activity.Report{
		Health:  []activity.Health{h},
		Allowed: float64(totals.Allowed), Denied: float64(totals.Denied), Fallbacks: float64(totals.Fallbacks),
	}
	for _, c := range node.PolicyCounts() {
		r.Policies = append(r.Policies, activity.PolicyRate{
			Name: c.Name, Asked: float64(c.Decisions + c.Exempted), Denied: float64(c.Denied),
			ShadowAsked: float64(c.Shadowed), ShadowDenied: float64(c.ShadowDenied),
		})
		if decided := c.Decisions + c.Exempted + c.Shadowed; decided > 0 {
			use := activity.PolicyUse{Name: c.Name, Decided: decided, Denied: c.Denied + c.ShadowDenied}
			r.Health[0].Policies = append(r.Health[0].Policies, use)
		}
	}
	return r
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// ownActivity stands in for Config.Activity. It reports only this node, and no buckets of policies.
type ownActivity struct {
	node     Node
	now      func() int64
	meter    *activity.Meter
	recorder activity.Recorder
}

func newOwnActivity(node Node, now func() int64) *ownActivity {
	o := &ownActivity{node: node, now: now}
	o.meter = activity.NewMeter(func() activity.Report { return TotalsOf(node, now()) }, node.Snapshot().StartedAt)
	return o
}

func (o *ownActivity) health() activity.Health { return TotalsOf(o.node, o.now()).Health[0] }

func (o *ownActivity) mark(elapsed time.Duration) {
	o.recorder.Record(o.health)
	if elapsed%activity.MarkInterval == 0 {
		o.meter.Mark(o.now())
	}
}

// Gather implements activity.Source.
func (o *ownActivity) Gather(context.Context) activity.Report {
	tops := func(keys []TopKey) (all []activity.Top) {
		for _, k := range keys {
			all = append(all, activity.Top{Bucket: k.Key, Count: k.Count})
		}
		return all
	}
	r := o.meter.Rates(o.now())
	r.Health = []activity.Health{o.recorder.Record(o.health)}
	r.Nodes = []string{r.Health[0].Node}
	r.DeniedKeys, r.AskedKeys = tops(o.node.TopDenied(topFetched)), tops(o.node.TopAsked(topFetched))
	return r
}
