package cli

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/ops/adminapi"
)

const topHelp = `The counts are for the whole cluster and the last one to two minutes. They may
be too low, but never too high.
The column WHO is quoted for a shell: pass it to rlserver explain or reset.

Examples:
  rlserver top
  rlserver top --by asked --policy login --count 5
`

func top(c *call) action {
	by := c.flags.String("by", "denied", "`requests` to count: denied or asked")
	policy := c.flags.String("policy", "", "list only the buckets of this `policy`, or of envoy:DOMAIN")
	count := c.flags.String("count", "10", "maximum `number` of rows")
	return func(ctx context.Context) error {
		query := url.Values{"by": {strings.ToLower(*by)}, "count": {*count}}
		if *policy != "" {
			query.Set("policy", *policy)
		}
		var top adminapi.Top
		q := getRequest("/v1/top", query)
		return c.show(ctx, q, "rows", &top, func() { printTop(c.Stdout, &top, query.Get("by")) })
	}
}

func printTop(w io.Writer, top *adminapi.Top, by string) {
	rows := [][]string{{strings.ToUpper(by), "POLICY", "WHO"}}
	for _, row := range top.Rows {
		if row.Shadow {
			row.Policy += " (shadow)"
		}
		rows = append(rows, []string{strconv.FormatInt(row.Count, 10), row.Policy, argumentsFor(row.Query)})
	}
	switch {
	case len(top.Rows) > 0:
		printTable(w, rows)
	case by == "denied":
		fmt.Fprintln(w, "Nobody was denied in the last minute.")
	default:
		fmt.Fprintln(w, "Nobody asked in the last minute.")
	}
	if len(top.Missing) > 0 {
		printWrapped(w, "", "The list is incomplete. These nodes did not report: "+strings.Join(top.Missing, ", ")+".")
	}
}
