package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/rlserver/rlserver/internal/activity"
	"github.com/rlserver/rlserver/internal/input"
)

const usageHelp = `rlserver usage: list how much each client has used of a limit

Usage: rlserver usage [flags] NAME

NAME is a policy or a shared bucket. If a policy shares its bucket, the clients
of all its policies are listed. The list covers the whole cluster, is not
sorted, and leaves out clients that have used nothing. If a node does not
answer, the command fails, and what it has printed is incomplete.

Example:
  rlserver usage monthly --above 80% --format csv > heavy-users.csv
`

// runUsage runs `rlserver usage`.
func runUsage(ctx context.Context, args []string, sh shell) error {
	var server adminClient
	fs := flag.NewFlagSet("rlserver usage", flag.ContinueOnError)
	server.flags(fs)
	above := fs.String("above", "0%", "list only clients that have used at least this `percentage` of their limit")
	format := fs.String("format", "table", "`format` of the output: table, csv or json")
	words, err := parseFlags(fs, args, usageHelp, readExits, sh.stdout)
	if err != nil {
		return err
	}
	if len(words) != 1 || words[0] == "" {
		return fmt.Errorf("want the name of one policy or shared bucket, got %q; see rlserver usage --help",
			strings.Join(words, " "))
	}
	if _, err := input.Percent(*above); err != nil {
		return fmt.Errorf("--above %w, got %q", err, *above)
	}
	out := bufio.NewWriter(sh.stdout)
	list, err := newUsageWriter(*format, out)
	if err != nil {
		return err
	}
	server.resource = resource{"/v1/usage/" + url.PathEscape(words[0]), "buckets", "usage needs the ACL category @read"}
	if err := server.open(fs, sh); err != nil {
		return err
	}
	defer server.close()
	return server.copyUsage(ctx, *above, list, out)
}

// copyUsage writes all pages to list, which writes to out. It writes nothing if the first page fails.
func (r *adminClient) copyUsage(ctx context.Context, above string, list usageWriter, out *bufio.Writer) error {
	page, err := r.usagePage(ctx, above, "")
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
		if page, err = r.usagePage(ctx, above, page.Next); err != nil {
			list.end(false)
			return errors.Join(fmt.Errorf("the list is incomplete: %w", err), out.Flush())
		}
	}
}

func (r *adminClient) usagePage(ctx context.Context, above, from string) (page activity.UsagePage, err error) {
	response, err := r.do(ctx, request{method: http.MethodGet, query: url.Values{"above": {above}, "from": {from}}})
	if err != nil {
		return page, err
	}
	// A cursor that does not advance would loop forever.
	if json.Unmarshal(response, &page) != nil || page.Usage == nil || page.Next != "" && page.Next == from {
		return page, r.unexpectedResponse(false)
	}
	return page, nil
}
