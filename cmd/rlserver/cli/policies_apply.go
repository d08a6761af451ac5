package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/rlserver/rlserver/internal/base/input"
)

const applyHelp = `FILE is YAML or JSON; use - for standard input. It has this form:

  policies:
    - name: login
      limit: 5
      window: 1m
      endpoint: POST /login

Policies that the file does not name are DELETED, unless --keep is given.
Policies with EXPIRES, and those of rlserver block and exempt, stay as they are.
The server applies all changes or none. The output marks each policy as
added (+), changed (~) or deleted (-).

Harmful effects, such as "ends the month of 997 clients", come first, on
standard error. On a terminal, the command then asks before it changes anything.

Examples:
  rlserver policies apply --dry-run policies.yaml
  rlserver policies apply --password-file admin.secret policies.yaml
`

const policiesPath = "/v1/policies"

func applyPolicies(c *call) action {
	var opts applyOptions
	opts.flags(c, "keep the policies that the file does not name")
	return func(ctx context.Context) error {
		file, err := readPolicyFile(c.words[0], c.Stdin, anyBounds())
		if err != nil {
			return err
		}
		result, err := c.previewAndApply(ctx, file, opts)
		if err != nil {
			return fmt.Errorf("%s: %w", file.name, err)
		}
		file.printWarnings(c, result.Warnings...)
		if len(result.Changes) > 0 {
			file.printTogether(c.Stdout)
		}
		printLines(c.Stdout, result.Temporary)
		printChanges(c.Stdout, result.Changes, opts.dryRun)
		return nil
	}
}

// previewAndApply prints the harmful effects that a dry run finds, and lets a person decline them.
func (c *call) previewAndApply(ctx context.Context, file policyFile, opts applyOptions) (applyResult, error) {
	send := func(opts applyOptions) (result applyResult, err error) {
		_, err = c.server.decode(ctx, opts.request(policiesPath, file.text), "changes", &result)
		return result, err
	}
	preview, err := send(applyOptions{dryRun: true, keep: opts.keep})
	c.warn(file.name+": ", preview.Effects)
	switch {
	case opts.dryRun, isRefusal(err), err != nil && c.asks():
		return preview, err
	case err != nil: // a script's outcome must not depend on the dry run, which takes longer
		result, err := send(opts)
		if err == nil {
			c.warn(file.name+": ", []string{"its effects are unknown, because the dry run failed"})
		}
		return result, err
	case len(preview.Effects) > 0 && c.asks():
		printLines(c.Stderr, preview.Changes)
		if err := c.confirm(ctx, "Apply these changes?"); err != nil {
			return preview, err
		}
	}
	return send(opts)
}

// applyOptions holds the flags that the apply commands share.
type applyOptions struct{ dryRun, keep bool }

func (o *applyOptions) flags(c *call, keepUsage string) {
	c.boolFlag(&o.dryRun, "dry-run", "list the changes, and change nothing")
	c.boolFlag(&o.keep, "keep", keepUsage)
}

// request returns the request that replaces the set at path with body.
func (o *applyOptions) request(path string, body []byte) request {
	return request{
		method:  http.MethodPut,
		path:    path,
		query:   url.Values{"dry_run": {strconv.FormatBool(o.dryRun)}, "keep": {strconv.FormatBool(o.keep)}},
		body:    body,
		changes: !o.dryRun,
	}
}

// applyResult is the server's response to a policy file.
type applyResult struct {
	Changes   []string // the changes that the server made, or would make in a dry run
	Effects   []string // in a dry run, what the changes do to counts
	Temporary []string // notes on the policies that it left alone
	Warnings  []string // those about the file, and about conflicts with the policies that stay
}

// printChanges prints one line per change, followed by the totals.
func printChanges(w io.Writer, changes []string, dryRun bool) {
	count := map[byte]int{} // number of changes by prefix: + added, ~ changed, - deleted
	for _, line := range changes {
		if line != "" {
			count[line[0]]++
		}
		fmt.Fprintln(w, input.Visible(line))
	}
	format := "%d added, %d changed, %d deleted\n"
	switch {
	case len(changes) == 0:
		fmt.Fprintln(w, "nothing to change")
		return
	case dryRun:
		format = "a dry run: %d to add, %d to change, %d to delete\n"
	}
	fmt.Fprintf(w, format, count['+'], count['~'], count['-'])
}
