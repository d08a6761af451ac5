package admin

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/rlserver/rlserver/internal/ops"
	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/internal/report/display"
	"github.com/rlserver/rlserver/policy"
)

// newCore returns the operator's functions: those of Config.Ops, or else ones on the other ports.
func (s *Server) newCore() *ops.Core {
	cfg := &s.cfg
	core := ops.Core{
		Stores: ops.Stores{Records: cfg.Records, Domains: cfg.Domains},
		Now:    cfg.Now, Log: cfg.Log, Buckets: cfg.Buckets, Backups: cfg.Backups, ListUsage: cfg.Usage,
		Activity: func(done func(activity.Report)) { done(cfg.Activity.Gather(s.ctx)) },
	}
	if cfg.Policies != nil {
		core.Policies = policiesPort{cfg.Policies}
	}
	if cfg.Clients != nil {
		core.Clients = clientsPort{cfg.Clients}
	}
	if cfg.Ops != nil {
		core = *cfg.Ops
	}
	core.Ready, core.ReadOnly = cfg.Node.Ready, s.refuseOnGateway
	return &core
}

type policiesPort struct{ Policies }

// Latest implements ops.Policies. done may write, so it must not run under a lock that the store holds.
func (p policiesPort) Latest(done func(*policy.View, error)) {
	p.Policies.Latest(func(view *policy.View, err error) { go done(view, err) })
}

type clientsPort struct{ Clients }

// Explain implements ops.Clients.
func (c clientsPort) Explain(ctx context.Context, about *policy.Request) (all []ops.Explained, _ error) {
	explained, err := c.Clients.Explain(ctx, about)
	for _, e := range explained {
		all = append(all, ops.Explained{
			Rule: e.Rule, Bucket: e.Bucket, Decision: e.Decision,
			Penalized: e.Penalized, Unknown: e.Unknown, Unmatched: e.Unmatched,
		})
	}
	return all, err
}

// refuseOnGateway fails on a gateway, from which members accept no changes.
func (s *Server) refuseOnGateway() error {
	cluster := s.cfg.Node.Snapshot().Cluster
	if cluster.Mode != "gateway" {
		return nil
	}
	var members []string
	for _, m := range cluster.Members {
		members = append(members, display.Readable(strings.TrimSuffix(m.Name+" at "+m.Addr, " at ")))
	}
	return fmt.Errorf("a gateway cannot block, unblock or reset; use the --admin-addr of a member (%s)",
		cmp.Or(strings.Join(members, ", "), "none is known yet"))
}
