package admin

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/rlserver/rlserver/cluster/fitness"
	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

func (s *Server) getStatus(w http.ResponseWriter, r *http.Request) error {
	report, snapshot := s.ops.Report(r.Context()), s.cfg.Node.Snapshot()
	return respond(w, newStatus(&snapshot, &report, s.limitsFor(s.caller(r)), s.ops.Now()), nil)
}

// newStatus describes and judges the cluster, for /v1/status and the status page.
func newStatus(snapshot *Snapshot, report *activity.Report, limits visibleLimits, now int64) adminapi.Status {
	c := &snapshot.Cluster
	status := adminapi.Status{
		Node: display.Readable(snapshot.Node), Mode: c.Mode, Cluster: c.ID, Leader: display.Readable(c.Leader),
		Home:  display.Readable(c.Home),
		Nodes: listNodes(c, report), Moves: []adminapi.Move{}, SlotsToMove: c.ToMove, Rebalance: c.Rebalance,
		Rates: adminapi.Rates{Allowed: report.Allowed, Denied: report.Denied, Fallbacks: report.Fallbacks},
	}
	if c.Mode == "standalone" && len(status.Nodes) == 1 {
		status.Nodes[0].Slots = snapshot.SlotsOwned // it has them all, although its Raft log assigns none
	}
	for _, m := range c.Moves {
		status.Moves = append(status.Moves, adminapi.Move{From: display.Readable(m.From), To: display.Readable(m.To), Slots: m.Slots})
	}
	at, steps := report.History(now)
	for _, step := range steps {
		status.History = append(status.History, adminapi.Point{
			At:      at,
			Allowed: float64(step.Allowed) / activity.Step.Seconds(),
			Denied:  float64(step.Denied) / activity.Step.Seconds(),
		})
		at = at.Add(activity.Step)
	}
	status.Findings = judgeCluster(&status, report, snapshot.Slots, &c.Risks, limits, now)
	status.NeedsAttention = slices.ContainsFunc(status.Findings, isRed)
	return status
}

// listNodes returns c's members in their order, and then all other nodes that the report knows of.
func listNodes(c *Cluster, report *activity.Report) []adminapi.Node {
	nodes, rest, listed := []adminapi.Node{}, slices.Clone(report.Health), map[string]bool{}
	for i := range c.Members {
		m := &c.Members[i]
		n := adminapi.Node{
			Name: display.Readable(m.Name), Addr: display.Readable(m.Addr), Role: m.Role(),
			Alive: m.Alive, Votes: m.Votes, Draining: m.Drains, Slots: m.Slots,
			Serves: m.Lease.Held || !m.Lease.Known && c.Leader != "", // a gateway does not know the leases
		}
		if at := slices.IndexFunc(rest, func(h activity.Health) bool { return h.Node == m.Name && !h.Gateway }); at >= 0 {
			n.Figures, n.Serves = figuresOf(&rest[at]), !rest[at].NoLease
			rest = slices.Delete(rest, at, at+1)
		}
		n.Serves, n.Unfit = n.Serves && n.Alive, display.Readable(fitness.WhyUnfit(report.Health, m.Name))
		nodes, listed[m.Name] = append(nodes, n), true
	}
	for i := range rest {
		n := adminapi.Node{Name: display.Readable(rest[i].Node), Role: adminapi.RoleGateway, Alive: true, Figures: figuresOf(&rest[i])}
		if !rest[i].Gateway {
			n.Role = "nonvoter" // it is still joining
		}
		nodes, listed[rest[i].Node] = append(nodes, n), true
	}
	for _, name := range slices.Concat(report.Nodes, report.Missing) {
		if !listed[name] {
			nodes, listed[name] = append(nodes, adminapi.Node{Name: display.Readable(name), Role: adminapi.RoleGateway, Alive: true}), true
		}
	}
	return nodes
}

func figuresOf(h *activity.Health) *adminapi.Figures {
	f := &adminapi.Figures{
		Version: display.Readable(h.Version), UptimeSeconds: (h.Now - h.StartedAt) / int64(time.Second),
		Keys: h.Keys, MemoryBytes: h.Memory, MemoryLimit: h.MemoryLimit, Connections: h.Connections,
		Disk: adminapi.DiskOK, Fallbacks: h.Recent.Fallbacks,
	}
	has := func(cause activity.Cause) bool {
		return slices.ContainsFunc(h.Verdicts, func(v activity.Verdict) bool { return v.Node == h.Node && v.Cause == cause })
	}
	switch {
	case h.Gateway:
		f.Disk = adminapi.DiskNone
	case h.Disk != "" || has(activity.HangingDisk):
		f.Disk = adminapi.DiskFailing
	case has(activity.SlowDisk):
		f.Disk = adminapi.DiskSlow
	}
	return f
}

// changeNode returns the handler that does the work of RL.NODE.verb.
func (s *Server) changeNode(verb string, change ops.NodeChange) apiHandler {
	return func(w http.ResponseWriter, r *http.Request) error {
		var q adminapi.NodeName
		err := s.readObject(w, r, &q, func() bool { return q.Name != "" }, `{"name": "n3"}`)
		if err := cmp.Or(err, refuseConditions(r), refuseQuery(r)); err != nil {
			return s.ops.Refuse(s.caller(r), ops.NodeAction(verb), "", err)
		}
		// A node that removes itself begins to stop, and must still send the result. The change has its own timeout.
		_, err = ops.Wait(context.WithoutCancel(r.Context()), func(done func(struct{}, error)) {
			s.ops.ChangeNode(s.caller(r), verb, q.Name, change, func(err error) { done(struct{}{}, err) })
		})
		return respond(w, q, err)
	}
}
