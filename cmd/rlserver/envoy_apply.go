package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/rlserver/rlserver/internal/config"
	"github.com/rlserver/rlserver/internal/input"
	"github.com/rlserver/rlserver/policy"
)

const envoyApplyUsage = `rlserver envoy apply: replace a running server's domains with files

Usage: rlserver envoy apply [flags] PATH...

A PATH is a YAML file, a directory, or - for standard input. A directory means
its *.yaml and *.yml files whose names do not begin with a dot, so it can be a
mounted ConfigMap. The files have the form of envoyproxy/ratelimit:

  domain: shop
  descriptors:
    - key: user
      rate_limit: {unit: minute, requests_per_unit: 60}

Files that name the same domain are joined. Domains that no file names are
DELETED, unless --keep is given; a file that holds only [] deletes them all.
The server applies all changes or none. The output marks each domain as
added (+), changed (~) or deleted (-).

Examples:
  rlserver envoy apply --dry-run shop.yaml
  rlserver envoy apply --watch /etc/ratelimit/config
`

// watchInterval is the time between two readings of the files with --watch.
const watchInterval = 2 * time.Second

// domainApplier holds the arguments of `rlserver envoy apply`.
type domainApplier struct {
	server adminClient
	opts   applyOptions
	paths  []string
	sh     shell
	stderr io.Writer
}

// applyDomains runs `rlserver envoy apply`.
func applyDomains(ctx context.Context, args []string, sh shell, tick ticker, stderr io.Writer) (err error) {
	a := domainApplier{server: adminClient{resource: envoyResource()}, sh: sh, stderr: stderr}
	fs := flag.NewFlagSet("rlserver envoy apply", flag.ContinueOnError)
	a.server.flags(fs)
	a.opts.flags(fs, "keep the domains that the files do not name")
	var watch bool
	fs.Var((*config.Bool)(&watch), "watch", "keep running, read the files every "+watchInterval.String()+
		" and apply them when they change; errors are only printed")
	if a.paths, err = parsePoliciesFlags(fs, args, envoyApplyUsage, sh.stdout); err != nil {
		return err
	}
	switch {
	case len(a.paths) == 0:
		err = errors.New("want at least one PATH: a file, a directory, or - for standard input")
	case watch && slices.Contains(a.paths, "-"):
		err = errors.New("--watch needs files or directories, not standard input")
	default:
		err = a.server.open(fs, sh.getenv)
	}
	if err != nil {
		return applyError(err)
	}
	defer a.server.close()
	if watch {
		return a.watch(ctx, tick(watchInterval))
	}
	if _, err := a.applyIfChanged(ctx, nil); err != nil {
		return applyError(err)
	}
	return nil
}

// watch applies the files now and, if they have changed, after every tick, until ctx ends. It
// prints an error once while it lasts. It only fails if ctx ends during a write.
func (a *domainApplier) watch(ctx context.Context, ticks <-chan time.Time) error {
	var settled []domainFile
	printed := ""
	for {
		var err error
		settled, err = a.applyIfChanged(ctx, settled)
		switch {
		case ctx.Err() != nil && errors.Is(err, policy.ErrOutcomeUnknown):
			return applyError(err)
		case err == nil || ctx.Err() != nil:
			printed = ""
		case err.Error() != printed:
			printed = err.Error()
			fmt.Fprintf(a.stderr, "rlserver envoy: %v\n", applyError(err))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticks:
		}
	}
}

// applyIfChanged reads the files, and applies them unless they equal earlier. It returns the files
// if another attempt with them is useless, because they are applied or invalid. Otherwise it returns
// nil, for example while the server is down.
func (a *domainApplier) applyIfChanged(ctx context.Context, earlier []domainFile) (settled []domainFile, err error) {
	files, err := readDomainFiles(a.paths, a.sh.stdin)
	if err != nil || slices.Equal(files, earlier) {
		return files, err
	}
	body, err := joinDomainFiles(files)
	if err != nil {
		return files, err
	}
	response, err := a.server.do(ctx, a.opts.request(body))
	if errors.Is(err, policy.ErrOutcomeUnknown) {
		return nil, err
	}
	if err != nil {
		return nil, errors.New(locateLines(err.Error(), files))
	}
	var result struct{ Added, Changed, Deleted, Warnings []string }
	if json.Unmarshal(response, &result) != nil || result.Added == nil {
		return nil, a.server.unexpectedResponse(!a.opts.dryRun)
	}
	for _, warning := range result.Warnings {
		fmt.Fprintf(a.stderr, "warning: %s\n", input.Visible(locateLines(warning, files)))
	}
	changes := slices.Concat(marked("+ ", result.Added), marked("~ ", result.Changed), marked("- ", result.Deleted))
	printChanges(a.sh.stdout, changes, a.opts.dryRun)
	return files, nil
}

// marked returns the names with mark before each one.
func marked(mark string, names []string) (lines []string) {
	for _, name := range names {
		lines = append(lines, mark+name)
	}
	return lines
}
