package cli

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/rlserver/rlserver/internal/config"
	"github.com/rlserver/rlserver/internal/input"
	"github.com/rlserver/rlserver/policy"
)

const applyUsage = `rlserver policies apply: replace a running server's policies with a file

Usage: rlserver policies apply [flags] FILE

FILE is YAML or JSON; use - for standard input. It has this form:

  policies:
    - name: login
      limit: 5
      window: 1m
      endpoint: POST /login

Policies that the file does not name are DELETED, unless --keep is given.
Temporary policies (those with EXPIRES) are neither deleted nor changed.
The server applies all changes or none. The output marks each policy as
added (+), changed (~) or deleted (-).

Examples:
  rlserver policies apply --dry-run policies.yaml
  rlserver policies apply --password-file admin.secret policies.yaml
`

// applyPolicies runs `rlserver policies apply`.
func applyPolicies(ctx context.Context, args []string, sh shell, stderr io.Writer) error {
	server := adminClient{resource: policiesResource()}
	fs := flag.NewFlagSet("rlserver policies apply", flag.ContinueOnError)
	server.flags(fs)
	var opts applyOptions
	opts.flags(fs, "keep the policies that the file does not name")
	files, err := parsePoliciesFlags(fs, args, applyUsage, sh.stdout)
	if err != nil {
		return err
	}
	if len(files) != 1 {
		return fmt.Errorf("apply: want one FILE, or - for standard input, got %d", len(files))
	}
	var file policyFile
	var result applyResult
	if err = server.open(fs, sh); err == nil {
		defer server.close()
		file, err = readPolicyFile(files[0], sh.stdin, anyBounds())
	}
	if err == nil {
		result, err = server.apply(ctx, file, opts)
	}
	if err != nil {
		return applyError(err)
	}
	file.printWarnings(stderr, result.Warnings...)
	for _, note := range result.Temporary {
		fmt.Fprintln(sh.stdout, input.Visible(note))
	}
	printChanges(sh.stdout, result.Changes, opts.dryRun)
	return nil
}

// applyOptions holds the flags that the apply commands share.
type applyOptions struct{ dryRun, keep bool }

func (o *applyOptions) flags(fs *flag.FlagSet, keepUsage string) {
	fs.Var((*config.Bool)(&o.dryRun), "dry-run", "list the changes, and change nothing")
	fs.Var((*config.Bool)(&o.keep), "keep", keepUsage)
}

// request returns the request that replaces a resource with body.
func (o *applyOptions) request(body []byte) request {
	return request{
		method:  http.MethodPut,
		query:   url.Values{"dry_run": {strconv.FormatBool(o.dryRun)}, "keep": {strconv.FormatBool(o.keep)}},
		body:    body,
		changes: !o.dryRun,
	}
}

// applyError adds to the error of an apply command that nothing was changed, if that is certain.
func applyError(err error) error {
	if errors.Is(err, policy.ErrOutcomeUnknown) {
		return fmt.Errorf("apply: %w", err)
	}
	return fmt.Errorf("apply: %w\nNothing was changed", err)
}

// applyResult is the server's response to a policy file.
type applyResult struct {
	Changes   []string // the changes that the server made, or would make in a dry run
	Temporary []string // notes on the temporary policies that it left alone
	Warnings  []string // those about the file, and about conflicts with the policies that stay
}

// apply sends a policy file to the server.
func (r *adminClient) apply(ctx context.Context, file policyFile, opts applyOptions) (result applyResult, err error) {
	response, err := r.do(ctx, opts.request(file.text))
	if err != nil {
		return result, fmt.Errorf("%s: %w", file.name, err)
	}
	if json.Unmarshal(response, &result) != nil || result.Changes == nil {
		return result, r.unexpectedResponse(!opts.dryRun)
	}
	return result, nil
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
