package cli

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/rlserver/rlserver/policy"
)

const exportUsage = `rlserver policies export: print the policies of a running server

Usage: rlserver policies export [flags]

The output is a policy file for rlserver policies apply. Applying it unedited
to the same server changes nothing. Temporary policies (those with EXPIRES)
are left out, so that applying the file later cannot restore a lifted block.

Example:
  rlserver policies export > policies.yaml
`

// policyPage is the number of policies per request, which is the server's maximum.
const policyPage = 1000

// exportPolicies runs `rlserver policies export`. It prints nothing unless it has fetched all
// policies.
func exportPolicies(ctx context.Context, args []string, sh shell, stderr io.Writer) error {
	server := adminClient{resource: policiesResource()}
	fs := flag.NewFlagSet("rlserver policies export", flag.ContinueOnError)
	server.flags(fs)
	format := fs.String("format", "yaml", "`format` of the output: yaml or json")
	words, err := parseFlags(fs, args, exportUsage, readExits, sh.stdout)
	if err != nil {
		return err
	}
	write := policy.WriteYAML
	switch {
	case len(words) > 0:
		return fmt.Errorf("export: unexpected argument %q; to write a file, redirect the output: > FILE", words[0])
	case *format == "json":
		write = policy.WriteJSON
	case *format != "yaml":
		return fmt.Errorf("export: --format must be yaml or json, got %q", *format)
	}
	if err := server.open(fs, sh); err != nil {
		return fmt.Errorf("export: %w", err)
	}
	defer server.close()
	set, err := server.export(ctx)
	if err == nil {
		permanent := slices.DeleteFunc(set, (*policy.Rule).Temporary)
		if n := len(set) - len(permanent); n > 0 {
			fmt.Fprintf(stderr, "temporary policies are not exported (%d); RL.POLICY.LIST shows them\n", n)
		}
		err = write(sh.stdout, permanent)
	}
	if err != nil {
		return fmt.Errorf("export: %w", err)
	}
	return nil
}

// export reads all policies, page by page.
func (r *adminClient) export(ctx context.Context) (set []*policy.Rule, err error) {
	from := ""
	for {
		page, next, err := r.exportPage(ctx, from)
		if err != nil {
			return nil, err
		}
		set = append(set, page...)
		if next == "" {
			return set, nil
		}
		if next <= from {
			return nil, r.unexpectedResponse(false) // a cursor that does not advance would loop forever
		}
		from = next
	}
}

// exportPage fetches one page of policies, starting at the name from. next is the start of the next
// page, or "" after the last one.
func (r *adminClient) exportPage(ctx context.Context, from string) (page []*policy.Rule, next string, err error) {
	response, err := r.do(ctx, request{
		method: http.MethodGet,
		query:  url.Values{"from": {from}, "count": {strconv.Itoa(policyPage)}},
	})
	if err != nil {
		return nil, "", err
	}
	var read struct {
		Policies []json.RawMessage
		Next     string
	}
	if json.Unmarshal(response, &read) != nil || read.Policies == nil {
		return nil, "", r.unexpectedResponse(false)
	}
	for _, text := range read.Policies {
		// Drop the version, which is specific to one server, so that equal policies give equal
		// files.
		rule, err := policy.Reread(text)
		if err != nil {
			return nil, "", fmt.Errorf("%s has a policy that this program cannot read; the server may be newer: %w", r.endpoint, err)
		}
		page = append(page, rule)
	}
	return page, read.Next, nil
}
