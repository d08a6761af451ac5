package ops

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/snapshot/backup"
)

const grantWrites = 128 // grants that are written at once; each is an entry of the Raft log

// Restore loads a backup file. After a failure, some of it may have been restored. Without incomplete, a file with
// a part of buckets, even an empty one, is refused as a whole while slots have no copy.
func (c *Core) Restore(
	ctx context.Context, caller Caller, file []byte, options backup.Options, incomplete bool,
) (backup.Report, error) {
	x := restorer{attempt: c.begin(caller, Restore), options: options, exact: c.exactness("a restore of buckets", incomplete)}
	x.dryRun = options.DryRun
	x.joinWrites()
	if err := cmp.Or(x.check(), c.checkBackups(caller)); err != nil {
		return x.report, x.end(err)
	}
	if err := x.checkFile(ctx, file); err != nil {
		return x.report, x.end(err)
	}
	err := eachContents(file, func(_ backup.Kind, part *backup.Contents) error { return x.restore(ctx, part) })
	x.report.Warning = x.exact.warning
	total := x.report.Total()
	if err != nil {
		err = &Error{OutcomeUnknown, err}
	} else if total.Added+total.Replaced == 0 {
		return x.report, nil
	}
	x.add("force", options.Force, "added", total.Added, "replaced", total.Replaced)
	x.addWarning(x.report.Warning)
	return x.report, x.end(err)
}

func eachContents(file []byte, use func(backup.Kind, *backup.Contents) error) error {
	r, err := backup.NewReader(bytes.NewReader(file))
	if err != nil {
		return err
	}
	return r.Each(func(p backup.Part) error {
		c, err := p.Decode()
		if err != nil {
			return err
		}
		return use(p.Kind, c)
	})
}

// restorer runs one request to restore.
type restorer struct {
	*attempt

	options backup.Options
	exact   *exactness
	report  backup.Report
}

// checkFile fails if the file is damaged, or if its buckets cannot be restored now.
func (x *restorer) checkFile(ctx context.Context, file []byte) error {
	var hasBuckets bool
	err := eachContents(file, func(kind backup.Kind, _ *backup.Contents) error {
		hasBuckets = hasBuckets || kind == backup.KindBuckets
		return nil
	})
	if err != nil {
		return errorf(Invalid, "the body cannot be restored: %w", err)
	}
	if !hasBuckets {
		return nil
	}
	if _, err := Wait(ctx, x.core.Policies.Latest); err != nil { // this node then knows every takeover
		return err
	}
	return x.exact.await(ctx)
}

func (x *restorer) restore(ctx context.Context, c *backup.Contents) error {
	for _, chunk := range c.Chunks {
		if err := x.exact.backups().Restore(ctx, chunk, x.options, &x.report); err != nil {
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
	revoked, _ := x.dropRevokedKeys(c.Clients)
	x.report.Notes = append(x.report.Notes, revoked...)
	clients := plan.Clients(view.Records(), c.Clients)
	grants := plan.Grants(view.Records(), c.Grants)
	switch {
	case x.options.DryRun:
		return nil
	case len(domains) > 0:
		return finish(ctx, func(done func(error)) { x.stores().Domains.Replace(domains, true, done) })
	}
	err = changeList(ctx, x.stores().Policies, policies)
	return errors.Join(err, x.writeClients(ctx, clients), x.writeGrants(ctx, grants))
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
