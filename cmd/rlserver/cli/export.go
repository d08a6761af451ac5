package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/rlserver/rlserver/cmd/rlserver/cli/recordfile"
	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
	"github.com/rlserver/rlserver/policy/recordjson"
)

const exportHelp = `The output is a policy file for rlserver policies apply. Applying it unedited
to the same server changes nothing. It leaves out what no file owns: policies
with EXPIRES, and those of rlserver block and exempt. A backup has them.

Example:
  rlserver policies export > policies.yaml
`

// The items per request, which are the server's maximums.
const (
	policyPage = 1000
	recordPage = 10_000
)

// exportPolicies prints nothing unless it has fetched all policies.
func exportPolicies(c *call) action {
	chosenFormat := c.formatFlags("json", "yaml", "json")
	return func(ctx context.Context) error {
		format, err := chosenFormat()
		if err != nil {
			return err
		}
		set, err := c.server.policies(ctx)
		if err != nil {
			return err
		}
		owned := slices.DeleteFunc(set, func(r *policy.Rule) bool { return r.Temporary() || ops.IsIntervention(r) })
		if n := len(set) - len(owned); n > 0 {
			fmt.Fprintf(c.Stderr, "temporary policies and those of rlserver block and exempt are not exported (%d); "+
				"RL.POLICY.LIST shows them\n", n)
		}
		owned = policy.WithSeparateBuckets(owned)
		if format == "json" {
			return policy.WriteJSON(c.Stdout, owned)
		}
		return policy.WriteYAML(c.Stdout, owned)
	}
}

// policies reads all policies. It drops their versions, so that equal policies give equal files.
func (r *adminClient) policies(ctx context.Context) (set []*policy.Rule, _ error) {
	q := getRequest(policiesPath, url.Values{"count": {strconv.Itoa(policyPage)}})
	err := r.eachPage(ctx, q, func(response []byte) (string, error) {
		var page struct {
			Policies []json.RawMessage
			Next     string
		}
		if json.Unmarshal(response, &page) != nil || page.Policies == nil {
			return "", r.unexpectedResponse(q)
		}
		for _, text := range page.Policies {
			rule, err := policy.Reread(text)
			if err != nil {
				return "", fmt.Errorf("%s has a policy that this program cannot read; the server may be newer: %w",
					r.endpoint(q), err)
			}
			set = append(set, rule)
		}
		return page.Next, nil
	})
	return set, err
}

// eachPage passes the pages of a sorted list to read, which returns where the next one starts, or "".
func (r *adminClient) eachPage(ctx context.Context, q request, read func([]byte) (next string, _ error)) error {
	for {
		response, err := r.do(ctx, q)
		if err != nil {
			return err
		}
		next, err := read(response)
		if err != nil || next == "" {
			return err
		}
		if next <= q.query.Get("from") { // it would loop forever
			return r.unexpectedResponse(q)
		}
		q.query.Set("from", next)
	}
}

const clientsExportHelp = `The output is a file for rlserver clients import. It has the hashes of API
keys, and no grants. Importing it unedited to the same server changes nothing.

Example:
  rlserver clients export > customers.csv
`

// exportClients prints nothing unless it has fetched all records.
func exportClients(c *call) action {
	chosenFormat := c.formatFlags("jsonl", "csv", "jsonl")
	return func(ctx context.Context) error {
		format, err := chosenFormat()
		if err != nil {
			return err
		}
		var all []policy.Record
		if err := c.server.eachRecord(ctx, false, func(r *policy.Record) { all = append(all, *r) }); err != nil {
			return err
		}
		if format == "jsonl" {
			return recordfile.WriteJSONLines(c.Stdout, all)
		}
		return recordfile.WriteCSV(c.Stdout, all)
	}
}

// eachRecord passes all records to use, in name order and without versions. With latest, it waits for a
// leader, and the records include every earlier change through any node; a gateway refuses that.
func (r *adminClient) eachRecord(ctx context.Context, latest bool, use func(*policy.Record)) error {
	q := getRequest(clientsPath, url.Values{"count": {strconv.Itoa(recordPage)}, "latest": {fmt.Sprint(latest)}})
	q.retry = latest
	return r.eachPage(ctx, q, func(response []byte) (string, error) {
		q.query.Del("latest") // the node has caught up
		next, err := recordjson.ReadPage(response, use)
		if err != nil {
			return "", r.unexpectedResponse(q)
		}
		return next, nil
	})
}

const envoyExportHelp = `The output has the YAML documents as they were applied, with their comments,
sorted by domain. Applying it unedited to the same server changes nothing.

Example:
  rlserver envoy export > domains.yaml
`

func exportDomains(ctx context.Context, c *call) error {
	text, err := c.server.do(ctx, request{method: http.MethodGet, path: envoyPath, wantType: envoyconfig.MediaType})
	if err == nil {
		_, err = c.Stdout.Write(text)
	}
	return err
}
