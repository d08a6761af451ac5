package cli

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"slices"

	"github.com/rlserver/rlserver/internal/format/adminapi"
	"github.com/rlserver/rlserver/internal/report/display"
)

const historyHelp = `It lists the changes of policies, domains, records and grants, and the resets,
the latest first. Each begins with the ID that rlserver undo takes. With the
NAME of a policy, a domain or a client, it shows only what concerns that.

Examples:
  rlserver history
  rlserver history acme
  rlserver history --id 17 --json
`

func listHistory(c *call) action {
	count := c.flags.String("count", "20", "maximum `number` of changes")
	kind := c.flags.String("kind", "", "show only this `kind`: policy, domain, record, grant, or bucket for resets")
	from := c.flags.String("from", "", "begin with the change that has this `ID`")
	id := c.flags.String("id", "", "show only the change with this `ID`, in up to 10,000 lines; --json adds whole values")
	return func(ctx context.Context) error {
		if len(c.words) > 1 || slices.Contains(c.words, "") {
			return c.wrongArguments("at most one NAME")
		}
		query := url.Values{"name": c.words, "kind": {*kind}, "count": {*count}, "from": {*from}, "id": {*id}}
		var page adminapi.History
		return c.show(ctx, getRequest(adminapi.HistoryPath, query), "changes", &page, func() { printHistory(c.Stdout, page) })
	}
}

func printHistory(w io.Writer, page adminapi.History) {
	for _, change := range page.Changes {
		printLines(w, []string{describeOrigin(change)})
		printEdits(w, change.EditList)
		if change.Irreversible != "" {
			printWrapped(w, "  ", "("+change.Irreversible+")")
		}
	}
	if len(page.Changes) == 0 {
		fmt.Fprintln(w, "No changes.")
	}
	if page.Next != 0 {
		fmt.Fprintf(w, "For earlier changes, use --from %d.\n", page.Next)
	}
	for _, note := range page.Notes {
		printWrapped(w, "", note)
	}
}

func describeOrigin(change adminapi.Change) string {
	text := fmt.Sprintf("%d  %s  %s", change.ID, display.Time(change.TimeMS*1e6), change.Action)
	if change.User != "" {
		text += " by " + change.User
	}
	if change.Entrance != "" {
		text += " (" + change.Entrance + ")"
	}
	return text
}

func printEdits(w io.Writer, list adminapi.EditList) {
	for _, edit := range list.Edits {
		printLines(w, []string{"  " + edit.Text})
	}
	if list.More > 0 {
		fmt.Fprintf(w, "  and %d more\n", list.More)
	}
}
