package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"

	"github.com/rlserver/rlserver/internal/backup"
	"github.com/rlserver/rlserver/policy"
)

const (
	maxRestoreBody = backup.MaxPart + 1<<10 // the largest part, with a header and an end
	grantWrites    = 128                    // grants that are written at once; each is an entry of the Raft log
)

// restore loads the backup in the request's body, and responds with a backup.Report. `rlserver restore`
// sends each part of a file as a backup of its own. After a failure, some of it may have been restored.
func (s *Server) restore(w http.ResponseWriter, r *http.Request) error {
	dryRun, err1 := boolParameter(r, "dry_run")
	force, err2 := boolParameter(r, "force")
	if err := cmp.Or(err1, err2); err != nil {
		return err
	}
	body, err := policyHandlers{now: s.cfg.Now}.readBody(w, r, maxRestoreBody)
	if err != nil {
		return err
	}
	if err := eachContents(body, func(*backup.Contents) error { return nil }); err != nil {
		return problemf(http.StatusBadRequest, "the body cannot be restored: %w", err)
	}
	run := restorer{cfg: &s.cfg, options: backup.Options{Force: force, DryRun: dryRun}}
	err = eachContents(body, func(c *backup.Contents) error { return run.restore(r.Context(), c) })
	if total := run.report.Total(); !dryRun && (err != nil || total.Added+total.Replaced > 0) {
		s.audit(r, "restore", err, "force", force, "added", total.Added, "replaced", total.Replaced)
	}
	if err != nil {
		return &problem{http.StatusGatewayTimeout, err} // as for any write whose outcome is unknown
	}
	text, _ := json.Marshal(run.report) // strings and integers cannot fail
	writeJSON(w, http.StatusOK, text)
	return nil
}

func eachContents(file []byte, use func(*backup.Contents) error) error {
	r, err := backup.NewReader(bytes.NewReader(file))
	if err != nil {
		return err
	}
	return r.Each(func(p backup.Part) error {
		c, err := p.Decode()
		if err != nil {
			return err
		}
		return use(c)
	})
}

// restorer runs one request to restore.
type restorer struct {
	cfg     *Config
	options backup.Options
	report  backup.Report
}

func (x *restorer) restore(ctx context.Context, c *backup.Contents) error {
	for _, chunk := range c.Chunks {
		if err := x.cfg.Backups.Restore(ctx, chunk, x.options, &x.report); err != nil {
			return err
		}
	}
	if len(c.Chunks) > 0 { // a part has one kind of items
		return nil
	}
	view, set, err := latestSets(ctx, x.cfg)
	if err != nil {
		return err
	}
	plan := backup.Planner{Force: x.options.Force, Now: x.cfg.Now(), Bounds: x.cfg.Policies.Bounds(), Report: &x.report}
	policies := plan.Policies(view, c.Policies)
	domains := plan.Domains(set, c.Domains)
	clients := plan.Clients(view.Records(), c.Clients)
	grants := plan.Grants(view.Records(), c.Grants)
	switch {
	case x.options.DryRun:
		return nil
	case len(domains) > 0:
		return finish(ctx, func(done func(error)) { x.cfg.Domains.Replace(domains, true, done) })
	}
	return errors.Join(x.writePolicies(ctx, policies), x.writeClients(ctx, clients), x.writeGrants(ctx, grants))
}

func (x *restorer) writePolicies(ctx context.Context, changes []policy.Change) error {
	var set []*policy.Rule
	for _, c := range changes {
		if c.Old == nil || !c.Old.Temporary() {
			set = append(set, c.New)
			continue
		}
		// Replace would leave a temporary policy alone.
		_, err := wait(ctx, func(done func(uint64, error)) { x.cfg.Policies.Set(&c.New.Policy, nil, done) })
		if err != nil {
			return err
		}
	}
	if len(set) == 0 {
		return nil
	}
	return finish(ctx, func(done func(error)) { x.cfg.Policies.Replace(set, true, done) })
}

func (x *restorer) writeClients(ctx context.Context, changes []policy.RecordChange) error {
	for batch := range slices.Chunk(changes, policy.MaxRecordChanges) {
		if _, err := (recordHandlers{store: x.cfg.Records}).write(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

func (x *restorer) writeGrants(ctx context.Context, grants []policy.Grant) error {
	for batch := range slices.Chunk(grants, grantWrites) {
		results := make(chan error, len(batch))
		for _, g := range batch {
			x.cfg.Records.SetGrant(g, func(_ int64, err error) { results <- err })
		}
		err := ctx.Err()
		for range batch {
			err = cmp.Or(err, <-results)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
