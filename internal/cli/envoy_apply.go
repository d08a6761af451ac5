package cli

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
	"github.com/rlserver/rlserver/policy"
)

const envoyApplyUsage = `rlserver envoy apply: replace a running server's domains with files

Usage: rlserver envoy apply [flags] PATH...

A PATH is a file, a directory, or - for standard input. A file is a Kubernetes
manifest with ConfigMaps, or has the form of envoyproxy/ratelimit:

  domain: shop
  descriptors:
    - key: user
      rate_limit: {unit: minute, requests_per_unit: 60}

A directory means all files below it whose names do not begin with a dot, so it
can be a mounted ConfigMap. Its own *.yaml and *.yml files must be valid. Any
other file is skipped with a warning if it is invalid or repeats a domain.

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

	warned []string // the last warnings of skipped files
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
		err = errNoPath
	case watch && slices.Contains(a.paths, "-"):
		err = errors.New("--watch needs files or directories, not standard input")
	default:
		err = a.server.open(fs, sh)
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
	if err != nil || earlier != nil && slices.Equal(files, earlier) {
		return files, err
	}
	chosen, skipped, err := chooseDomains(a.paths, files)
	if !slices.Equal(skipped, a.warned) { // --watch comes here again while the server is down
		printSkipped(a.stderr, skipped)
		a.warned = skipped
	}
	if err != nil {
		return files, err
	}
	if err := a.protectDamaged(ctx, chosen); err != nil {
		return nil, err
	}
	result, err := a.send(ctx, chosen.texts, a.opts)
	if err != nil {
		return nil, err
	}
	chosen.texts.printWarnings(a.stderr, result.Warnings)
	changes := slices.Concat(marked("+ ", result.Added), marked("~ ", result.Changed), marked("- ", result.Deleted))
	printChanges(a.sh.stdout, changes, a.opts.dryRun)
	return files, nil
}

// protectDamaged fails if the server would delete a domain only because its file has a mistake and
// is skipped.
func (a *domainApplier) protectDamaged(ctx context.Context, chosen *domainChoice) error {
	if len(chosen.damaged) == 0 {
		return nil
	}
	opts := a.opts
	opts.dryRun = true
	result, err := a.send(ctx, chosen.texts, opts)
	for _, name := range result.Deleted {
		if mistake := chosen.damaged[name]; mistake != nil {
			return fmt.Errorf("skipping a file would delete the domain %q; correct or remove it: %w", name, mistake)
		}
	}
	return err
}

// domainResult is the server's response to new domains.
type domainResult struct{ Added, Changed, Deleted, Warnings []string }

func (a *domainApplier) send(ctx context.Context, texts domainTexts, opts applyOptions) (result domainResult, err error) {
	response, err := a.server.do(ctx, opts.request(texts.join()))
	switch {
	case errors.Is(err, policy.ErrOutcomeUnknown):
		return result, err
	case err != nil:
		return result, errors.New(texts.locateLines(err.Error()))
	case json.Unmarshal(response, &result) != nil || result.Added == nil:
		return result, a.server.unexpectedResponse(!opts.dryRun)
	}
	return result, nil
}

// marked returns the names with mark before each one.
func marked(mark string, names []string) (lines []string) {
	for _, name := range names {
		lines = append(lines, mark+name)
	}
	return lines
}
