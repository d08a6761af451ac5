package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/report/activity"
)

const usageHelp = `NAME is a policy or a shared bucket. If a policy shares its bucket, the clients
of all its policies are listed. The list covers the whole cluster, is not
sorted, and leaves out clients that have used nothing. If a node does not
answer, the command fails, and what it has printed is incomplete. It also fails
while slots have no copy, unless --incomplete is given.

LIMIT, SHARE and --above refer to the included units. For a fixed window, OVER
is the used units beyond them, and OVERAGE is how many the policy allows.

--previous needs fixed windows of a day or more. It lists each client's window
before the current one, with its dates in UTC. The policy, the limit and the
overage are those at the window's end.

Examples:
  rlserver usage monthly --above 80% --format csv > heavy-users.csv
  rlserver usage monthly --previous --format csv > last-month.csv
`

func listUsage(c *call) action {
	above := c.flags.String("above", "0%", "list only clients that have used at least this `percentage` of their limit")
	chosenFormat := c.formatFlags("json", "table", "csv", "json")
	var previous bool
	c.boolFlag(&previous, "previous", "list the previous window instead of the current one")
	return func(ctx context.Context) error {
		if _, err := input.Percent(*above); err != nil {
			return fmt.Errorf("--above %w, got %q", err, *above)
		}
		out := bufio.NewWriter(c.Stdout)
		path, columns := "/v1/usage/"+url.PathEscape(c.words[0]), usageColumns(currentColumns{})
		if previous {
			path, columns = path+"/previous", previousColumns{}
		}
		format, err := chosenFormat()
		if err != nil {
			return err
		}
		q := getRequest(path, c.withIncomplete(url.Values{"above": {*above}}))
		return c.server.copyUsage(ctx, q, newUsageWriter(format, columns, out), out)
	}
}

// copyUsage writes all pages to list, which writes to out. It writes nothing if the first page fails.
func (r *adminClient) copyUsage(ctx context.Context, q request, list usageWriter, out *bufio.Writer) error {
	page, err := r.usagePage(ctx, q, "")
	if err != nil {
		return err
	}
	list.begin()
	for {
		for i := range page.Usage {
			list.add(&page.Usage[i])
		}
		if err := out.Flush(); err != nil { // out keeps the first error of any write
			return err
		}
		if page.Next == "" {
			list.end(true)
			return out.Flush()
		}
		if page, err = r.usagePage(ctx, q, page.Next); err != nil {
			list.end(false)
			return errors.Join(fmt.Errorf("the list is incomplete: %w", err), out.Flush())
		}
	}
}

func (r *adminClient) usagePage(ctx context.Context, q request, from string) (page activity.UsagePage, err error) {
	q.query.Set("from", from)
	response, err := r.do(ctx, q)
	if err != nil {
		return page, err
	}
	// A cursor that does not advance would loop forever.
	if json.Unmarshal(response, &page) != nil || page.Usage == nil || page.Next != "" && page.Next == from {
		return page, r.unexpectedResponse(q)
	}
	r.call.warnIncomplete(page.Warning)
	return page, nil
}
