package ops

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/rlserver/rlserver/internal/backup"
	"github.com/rlserver/rlserver/policy"
)

const grantWrites = 128 // grants that are written at once; each is an entry of the Raft log

// Restore loads a backup file. After a failure, some of it may have been restored.
func (c *Core) Restore(ctx context.Context, caller Caller, file []byte, options backup.Options) (backup.Report, error) {
	x := restorer{attempt: c.begin(caller, Restore), options: options}
	x.dryRun = options.DryRun
	x.joinWrites()
	if err := cmp.Or(x.check(), c.checkBackups(caller)); err != nil {
		return x.report, x.end(err)
	}
	if err := eachContents(file, func(*backup.Contents) error { return nil }); err != nil {
		return x.report, x.end(errorf(Invalid, "the body cannot be restored: %w", err))
	}
	err := eachContents(file, func(part *backup.Contents) error { return x.restore(ctx, part) })
	total := x.report.Total()
	if err != nil {
		err = &Error{OutcomeUnknown, err}
	} else if total.Added+total.Replaced == 0 {
		return x.report, nil
	}
	x.add("force", options.Force, "added", total.Added, "replaced", total.Replaced)
	return x.report, x.end(err)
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
	*attempt

	options backup.Options
	report  backup.Report
}

func (x *restorer) restore(ctx context.Context, c *backup.Contents) error {
	for _, chunk := range c.Chunks {
		if err := x.core.Backups.Restore(ctx, chunk, x.options, &x.report); err != nil {
			return err
		}
	}
	if len(c.Chunks) > 0 { // a part has one kind of items
		return nil
	}
	view, set, err := x.core.latestSets(ctx)
	if err != nil {
		return err
	}
	plan := backup.Planner{Force: x.options.Force, Now: x.core.Now(), Bounds: x.core.Policies.Bounds(), Report: &x.report}
	policies := plan.Policies(view, c.Policies)
	domains := plan.Domains(set, c.Domains)
	clients := plan.Clients(view.Records(), c.Clients)
	grants := plan.Grants(view.Records(), c.Grants)
	switch {
	case x.options.DryRun:
		return nil
	case len(domains) > 0:
		return finish(ctx, func(done func(error)) { x.stores().Domains.Replace(domains, true, done) })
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
		_, err := Wait(ctx, func(done func(uint64, error)) { x.stores().Policies.Set(&c.New.Policy, nil, done) })
		if err != nil {
			return err
		}
	}
	if len(set) == 0 {
		return nil
	}
	return finish(ctx, func(done func(error)) { x.stores().Policies.Replace(set, true, done) })
}

func (x *restorer) writeClients(ctx context.Context, changes []policy.RecordChange) error {
	for batch := range slices.Chunk(changes, policy.MaxRecordChanges) {
		if err := x.writeRecords(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

func (x *restorer) writeGrants(ctx context.Context, grants []policy.Grant) error {
	for batch := range slices.Chunk(grants, grantWrites) {
		results := make(chan error, len(batch))
		for _, g := range batch {
			x.stores().Records.SetGrant(g, func(_ int64, err error) { results <- err })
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
