package ops

import (
	"cmp"
	"context"
	"io"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
	"github.com/rlserver/rlserver/report/display"
	"github.com/rlserver/rlserver/snapshot/backup"
)

// Backup returns the function that writes a backup file of the named node's cluster. If that fails, the file
// ends with the reason. With incomplete, it goes ahead while slots have no copy, and returns a warning.
func (c *Core) Backup(
	ctx context.Context, caller Caller, node string, incomplete bool,
) (write func(io.Writer) (warning string), _ error) {
	if err := cmp.Or(caller.Check("rl.policy.list", "rl.client.list"), c.checkBackups(caller)); err != nil {
		return nil, err
	}
	view, domains, err := c.latestSets(ctx)
	if err != nil {
		return nil, err
	}
	log := c.Log.With("user", display.Readable(caller.User), "addr", caller.Addr)
	exact := c.exactness("the backup", incomplete)
	if err := exact.await(ctx); err != nil {
		log.Warn("a backup failed", "err", err, "audit", true)
		return nil, err
	}
	return func(w io.Writer) string {
		file := backup.NewWriter(w, backup.Header{Written: c.Now(), Node: node})
		file.Replicated(view, domains)
		err := exact.backups().Read(ctx, file.Buckets)
		if err == nil {
			err = file.End()
		}
		switch {
		case err != nil:
			file.Fail(err)
			log.Warn("a backup failed", "err", err, "audit", true)
		case exact.warning != "":
			log.Warn("an incomplete backup was sent", "why", exact.warning, "audit", true)
		default:
			log.Info("a backup was sent", "audit", true)
		}
		return exact.warning
	}, nil
}

// BackupSaved notes that the caller has stored a complete backup, which only the caller can know.
func (c *Core) BackupSaved(caller Caller) error {
	if err := cmp.Or(caller.Check("rl.policy.list", "rl.client.list"), caller.checkSeesAll()); err != nil {
		return err
	}
	c.NoteBackup()
	c.Log.Info("a backup was saved", "user", display.Readable(caller.User), "addr", caller.Addr, "audit", true)
	return nil
}

// checkBackups fails unless the caller and the node can read and write everything.
func (c *Core) checkBackups(caller Caller) error {
	if err := caller.checkSeesAll(); err != nil {
		return err
	}
	if err := c.Backups.Check(); err != nil {
		return &Error{Conflict, err}
	}
	if err := c.Ready(); err != nil {
		return errorf(Unavailable, "this node is not ready: %w", err)
	}
	return nil
}

// latestSets returns the policies and domains, with every change made through any node.
func (c *Core) latestSets(ctx context.Context) (*policy.View, *envoyconfig.Set, error) {
	view, err := Wait(ctx, c.Policies.Latest)
	if err != nil {
		return nil, nil, err
	}
	domains, err := Wait(ctx, c.Domains.Latest)
	return view, domains, err
}
