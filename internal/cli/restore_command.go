package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/backup"
	"github.com/rlserver/rlserver/internal/config"
	"github.com/rlserver/rlserver/internal/input"
	"github.com/rlserver/rlserver/policy"
)

const restoreUsage = `rlserver restore: load a backup into a running node or cluster

Usage:
  rlserver restore [flags] FILE
  rlserver restore [flags] --buckets DIR...

The whole backup is checked first. What is missing is added. Policies, domains,
clients and grants that differ are named, and stay as they are. Of two copies
of a bucket, the one with less left stays. Nothing is deleted, so a restore is
safe under traffic, and can be repeated. A restored strict bucket starts empty.

Examples:
  rlserver restore --dry-run limits.backup
  rlserver restore limits.backup
  rlserver restore --buckets node1/buckets node2/buckets node3/buckets
`

const restoreExits = `
Exit codes:
  0  done
  1  refused or failed; nothing was changed
  2  incomplete: it stopped halfway, or something cannot be restored
`

const stoppedHalfway = "The restore stopped halfway. Run it again to finish it"

// partSource passes all parts of a backup to use. It can be called again.
type partSource func(use func(backup.Part) error) error

// restoreRun is one run of `rlserver restore`.
type restoreRun struct {
	retrier

	options  backup.Options
	stdout   io.Writer
	progress progress
	report   backup.Report
}

// runRestore runs `rlserver restore`.
func runRestore(ctx context.Context, args []string, p Process, now func() time.Time, tick ticker) error {
	x := restoreRun{retrier: retrier{tick: tick, stderr: p.Stderr}, stdout: p.Stdout, progress: newProgress(p.Stderr)}
	x.server.resource = resource{"/v1/restore", "backup", backupRights}
	x.server.ifUnknown = stoppedHalfway
	flags := flag.NewFlagSet("rlserver restore", flag.ContinueOnError)
	x.server.flags(flags)
	var fromDirs bool
	flags.Var((*config.Bool)(&fromDirs), "buckets", "restore only buckets, from copies of the nodes' buckets/ directories")
	flags.Var((*config.Bool)(&x.options.Force), "force", "let the backup's version win, also for buckets")
	flags.Var((*config.Bool)(&x.options.DryRun), "dry-run", "show what would change, but change nothing")
	paths, err := parseFlags(flags, args, restoreUsage, restoreExits, p.Stdout)
	if err != nil {
		return err
	}
	if len(paths) == 0 || len(paths) > 1 && !fromDirs {
		return fmt.Errorf("want one FILE, or --buckets and directories, got %q; see rlserver restore --help",
			strings.Join(paths, " "))
	}
	if err := x.server.open(flags, p.shell()); err != nil {
		return err
	}
	defer x.server.close()
	if fromDirs {
		return x.run(ctx, func(use func(backup.Part) error) error { return backup.ReadDirs(paths, now().UnixNano(), use) })
	}
	file, err := openBackup(paths[0])
	if err != nil {
		return fmt.Errorf("%w\nNothing was changed", err)
	}
	defer file.Close() //nolint:errcheck // it was only read
	return x.run(ctx, fileSource(file))
}

func openBackup(path string) (*os.File, error) {
	info, err := os.Stat(path)
	switch {
	case path == "-" || err == nil && !info.IsDir() && !info.Mode().IsRegular():
		return nil, fmt.Errorf("want a file, because the backup is checked before it is loaded; got the stream %s", path)
	case err == nil && info.IsDir():
		return nil, fmt.Errorf("%s is a directory; add --buckets to restore a copy of a node's buckets/", path)
	}
	return os.Open(path)
}

// fileSource returns the parts of a backup file.
func fileSource(file *os.File) partSource {
	return func(use func(backup.Part) error) error {
		var failed error // of use, which is not about the file
		r, err := backup.NewReader(io.NewSectionReader(file, 0, math.MaxInt64))
		if err == nil {
			err = r.Each(func(p backup.Part) error {
				failed = use(p)
				return failed
			})
		}
		if err != nil && failed == nil {
			return fmt.Errorf("%s: %s", file.Name(), input.Visible(err.Error()))
		}
		return err
	}
}

// run reads the source twice: to check it, and to send it.
func (x *restoreRun) run(ctx context.Context, source partSource) error {
	var checked, sent tally
	err := source(func(p backup.Part) error {
		defer x.progress.show("checking", &checked)
		return errors.Join(checked.add(p), ctx.Err())
	})
	if err == nil {
		err = x.send(ctx, nil) // finds out whether the server takes a restore, even if the backup is empty
	}
	if err == nil {
		err = source(func(p backup.Part) error {
			defer x.progress.show("restoring", &sent)
			return errors.Join(x.send(ctx, &p), sent.add(p))
		})
	}
	x.progress.clear()
	total := x.report.Total()
	changed := x.unknown || !x.options.DryRun && total.Added+total.Replaced > 0
	switch {
	case errors.Is(err, policy.ErrOutcomeUnknown): // it says what to do
		return err
	case err != nil && changed:
		return unfinishedError{fmt.Errorf("%w\n%s", err, stoppedHalfway)}
	case err != nil:
		return fmt.Errorf("%w\nNothing was changed", err)
	}
	x.printReport()
	if total.Refused == 0 {
		return nil
	}
	if err = fmt.Errorf("%d cannot be restored; see above", total.Refused); changed {
		return unfinishedError{err}
	}
	return err
}

// send sends a part, if any, as a backup of its own, and prints the server's notes.
func (x *restoreRun) send(ctx context.Context, p *backup.Part) error {
	var body bytes.Buffer
	w := backup.NewWriter(&body, backup.Header{})
	if p != nil {
		w.Part(*p)
	}
	if err := w.End(); err != nil {
		return err
	}
	q := request{method: http.MethodPut, body: body.Bytes(), bodyType: backup.MediaType, wantType: "application/json"}
	q.query = url.Values{"force": {strconv.FormatBool(x.options.Force)}, "dry_run": {strconv.FormatBool(x.options.DryRun)}}
	q.changes = p != nil && !x.options.DryRun
	do := x.do
	if p == nil || p.Kind == backup.KindBuckets { // the node itself waits for the owners of slots
		do = x.server.do
	}
	response, err := do(ctx, q)
	var report backup.Report
	if err == nil && json.Unmarshal(response, &report) != nil {
		err = x.server.unexpectedResponse(q.changes)
	}
	if err != nil {
		return err
	}
	x.answered = true
	x.report.Add(&report)
	x.progress.clear()
	for _, note := range report.Notes {
		fmt.Fprintln(x.stdout, input.Visible(note))
	}
	return nil
}

func (x *restoreRun) printReport() {
	r := &x.report
	row := func(kind string, c backup.Counts) []string {
		return strings.Fields(fmt.Sprintln(kind, c.Added, c.Replaced, c.Same, c.Kept, c.Ended, c.Refused))
	}
	printTable(x.stdout, [][]string{
		{"KIND", "ADDED", "REPLACED", "SAME", "KEPT", "ENDED", "REFUSED"},
		row("policies", r.Policies), row("domains", r.Domains), row("clients", r.Clients),
		row("grants", r.Grants), row("buckets", r.Buckets),
	})
	if r.Emptied > 0 {
		fmt.Fprintf(x.stdout, "%s empty.\n", amount(r.Emptied, "strict bucket starts", "strict buckets start"))
	}
	if r.Total().Kept > 0 {
		fmt.Fprintln(x.stdout, "Kept: the server's version differs, or its bucket has less left. --force replaces it.")
	}
	if x.options.DryRun {
		fmt.Fprintln(x.stdout, "This was a dry run. Nothing was changed.")
	}
}
