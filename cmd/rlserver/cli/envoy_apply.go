package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rlserver/rlserver/policy"
)

const envoyApplyHelp = `A PATH is a file, a directory, or - for standard input. A file is a Kubernetes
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

const envoyPath = "/v1/envoy"

// watchInterval is the time between two readings of the files with --watch.
const watchInterval = 2 * time.Second

// domainApplier holds the arguments of `rlserver envoy apply`.
type domainApplier struct {
	*call

	opts   applyOptions
	warned []string // the last warnings of skipped files
}

func applyDomains(c *call) action {
	a := domainApplier{call: c}
	a.opts.flags(c, "keep the domains that the files do not name")
	var watch bool
	c.boolFlag(&watch, "watch", "keep running, read the files every "+watchInterval.String()+
		" and apply them when they change; errors are only printed")
	return func(ctx context.Context) error {
		if !watch {
			_, err := a.applyIfChanged(ctx, nil)
			return err
		}
		if slices.Contains(c.words, "-") {
			return errors.New("--watch needs files or directories, not standard input")
		}
		return a.watch(ctx, c.tick(watchInterval))
	}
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
			return err
		case err == nil || ctx.Err() != nil:
			printed = ""
		case err.Error() != printed:
			printed = err.Error()
			a.report(err)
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
	files, err := readDomainFiles(a.words, a.Stdin)
	if err != nil || earlier != nil && slices.Equal(files, earlier) {
		return files, err
	}
	chosen, skipped, err := chooseDomains(a.words, files)
	if !slices.Equal(skipped, a.warned) { // --watch comes here again while the server is down
		a.warn("skipped: ", skipped)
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
	chosen.texts.printWarnings(a.Stderr, result.Warnings)
	changes := slices.Concat(marked("+ ", result.Added), marked("~ ", result.Changed), marked("- ", result.Deleted))
	printChanges(a.Stdout, changes, a.opts.dryRun)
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
	_, err = a.server.decode(ctx, opts.request(envoyPath, texts.join()), "added", &result)
	if err != nil && !errors.Is(err, policy.ErrOutcomeUnknown) {
		err = errors.New(texts.locateLines(err.Error()))
	}
	return result, err
}

// marked returns the names with mark before each one.
func marked(mark string, names []string) (lines []string) {
	for _, name := range names {
		lines = append(lines, mark+name)
	}
	return lines
}
