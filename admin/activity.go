package admin

import "github.com/rlserver/rlserver/report/activity"

// TotalsOf returns a node's health and its counters since the start, from which its rates and its
// history are made.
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
		Verdicts: s.Cluster.Verdicts, AllPolicies: true,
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
