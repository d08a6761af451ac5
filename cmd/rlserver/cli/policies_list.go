package cli

import (
	"context"
	"fmt"
	"io"
	"net/url"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/display"
)

const policiesListHelp = `The counts are for the whole cluster, and each node counts from its start.
NEVER marks a policy that has applied to no request, with the reason. If there
are more than --count, blocks and clients' policies are left out first.

Examples:
  rlserver policies list
  rlserver policies list --count 1000 --json
`

func listPolicies(c *call) action {
	count := c.flags.String("count", "100", "maximum `number` of policies")
	return func(ctx context.Context) error {
		var list adminapi.PolicyList
		q := getRequest(adminapi.PolicyListPath, url.Values{"count": {*count}})
		return c.show(ctx, q, "rows", &list, func() { printPolicyList(c.Stdout, &list) })
	}
}

// printPolicyList prints a table. Each limit is below its row, because it can be long.
func printPolicyList(w io.Writer, list *adminapi.PolicyList) {
	if len(list.Rows) == 0 {
		fmt.Fprintln(w, "There are no policies. RL.POLICY.SET or rlserver policies apply adds them.")
		return
	}
	cells := [][]string{{"POLICY", "SCOPE", "DECIDED", "DENIED", "LAST APPLIED"}}
	for i := range list.Rows {
		cells = append(cells, policyCells(&list.Rows[i]))
	}
	lines := alignColumns(cells)
	fmt.Fprintln(w, lines[0])
	for i := range list.Rows {
		row := &list.Rows[i]
		fmt.Fprintln(w, lines[i+1])
		printWrapped(w, "  ", row.Rule)
		if row.HiddenBy != "" {
			printWrapped(w, "  ", "Hidden by "+row.HiddenBy+", which applies in its place.")
		}
		printParagraphs(w, "  ", row.Reason)
		printParagraphs(w, "  Warning: ", row.Warnings...)
	}
	fmt.Fprintln(w)
	if list.More > 0 {
		fmt.Fprintf(w, "Policies that are not listed: %s. Raise --count to see more.\n", display.Count(list.More))
	}
	printParagraphs(w, "", list.Notes...)
}

func policyCells(row *adminapi.PolicyRow) []string {
	name, decided, denied, last := row.Name, display.Count(row.Decided), display.Count(row.Denied), row.Last
	if row.Mode != "" {
		name += " (" + row.Mode + ")"
	}
	switch row.Last {
	case adminapi.LastUncounted:
		decided, denied = "", ""
	case adminapi.LastNever:
		last = "NEVER"
	}
	return []string{name, row.Scope, decided, denied, last}
}
