package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"time"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/display"
)

const historyHelp = `It lists the changes of policies, domains, records and grants, and the resets,
the latest first. Each begins with the ID that rlserver undo takes. With the
NAME of a policy, a domain or a client, it shows only what concerns that.

"history forget ID" removes the names and values of a change, such as a secret
or a deleted customer's data. It asks on a terminal. The values are gone for
good, so that change can no longer be undone.

Examples:
  rlserver history
  rlserver history acme
  rlserver history --id 17 --json
  rlserver history forget 17
`

func listHistory(c *call) action {
	count := c.flags.String("count", "20", "maximum `number` of changes")
	kind := c.flags.String("kind", "", "show only this `kind`: policy, domain, record, grant, or bucket for resets")
	from := c.flags.String("from", "", "begin with the change that has this `ID`")
	id := c.flags.String("id", "", "show only the change with this `ID`, in up to 10,000 lines; --json adds whole values")
	return func(ctx context.Context) error {
		if len(c.words) == 2 && c.words[0] == "forget" { // alone, the word is a NAME
			return forget(ctx, c)
		}
		if len(c.words) > 1 || slices.Contains(c.words, "") {
			return c.wrongArguments("at most one NAME, or forget and one ID")
		}
		query := url.Values{"name": c.words, "kind": {*kind}, "count": {*count}, "from": {*from}, "id": {*id}}
		var page adminapi.History
		return c.show(ctx, getRequest(adminapi.HistoryPath, query), "changes", &page, func() { printHistory(c.Stdout, page) })
	}
}

func forget(ctx context.Context, c *call) error {
	if slices.ContainsFunc([]string{"count", "kind", "from", "id"}, c.isSet) {
		return errors.New("forget removes all values of one change, so it takes no --count, --kind, --from or --id")
	}
	id, err := parseChangeID(c.words[1])
	if err != nil {
		return err
	}
	if c.asks() {
		var page adminapi.History
		q := getRequest(adminapi.HistoryPath, url.Values{"from": {c.words[1]}, "count": {"1"}})
		if _, err := c.server.decode(ctx, q, "changes", &page); err != nil {
			return err
		}
		if len(page.Changes) == 1 && page.Changes[0].ID == id { // or else the server says that there is none
			printHistory(c.Stderr, adminapi.History{Changes: page.Changes})
		}
	}
	if err := c.confirm(ctx, fmt.Sprintf("Remove the values of change %d for good?", id)); err != nil {
		return err
	}
	var result adminapi.Forget
	return c.show(ctx, postRequest(adminapi.ForgetPath, nil, adminapi.Forget{ID: id}), "id", &result, func() {
		fmt.Fprintf(c.Stdout, "The values of change %d are removed.\n", id)
	})
}

func parseChangeID(text string) (uint64, error) {
	id, err := input.Int(text)
	if err != nil || id < 1 {
		return 0, fmt.Errorf("ID must be a number from rlserver history, such as 17, got %q", text)
	}
	return uint64(id), nil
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
	printParagraphs(w, "", page.Notes...)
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

const undoHelp = `It shows what it will do, asks on a terminal, and makes the reverse of a change
from rlserver history, all or none. That is a new change, which can be undone
too. It restores only configuration: used units stay where they were charged.
It refuses if something has changed again since, or cannot be restored, and says
what --force would do. While slots have no copy, an undo that changes windows
needs --incomplete. The default --timeout is 1m.

Examples:
  rlserver undo 17 --dry-run
  rlserver undo 17
`

func undo(c *call) action {
	var q adminapi.Undo
	var dryRun bool
	c.boolFlag(&dryRun, "dry-run", "only show what it would do")
	c.boolFlag(&q.Force, "force", "overwrite later changes, and leave out what cannot be restored")
	return func(ctx context.Context) (err error) {
		if q.ID, err = parseChangeID(c.words[0]); err != nil {
			return err
		}
		if !c.isSet("timeout") {
			c.server.timeout = time.Minute
		}
		if err := previewUndo(ctx, c, &q, dryRun); err != nil || dryRun {
			return err
		}
		var result adminapi.Undone
		err = c.show(ctx, postRequest(adminapi.UndoPath, c.withIncomplete(url.Values{}), q), "edits", &result, func() {
			fmt.Fprintln(c.Stdout, adminapi.DescribeUndo(q.ID, result.ID))
		})
		c.warnIncomplete(result.Warning)
		return err
	}
}

// previewUndo shows the plan, and binds q to it if the user is asked. It returns an error if the undo must not follow.
func previewUndo(ctx context.Context, c *call, q *adminapi.Undo, dryRun bool) (err error) {
	preview := postRequest(adminapi.UndoPath, c.withIncomplete(url.Values{"dry_run": {"true"}}), q)
	preview.changes = false
	var plan adminapi.Undone
	if !c.json || dryRun {
		err = c.show(ctx, preview, "edits", &plan, func() { printUndo(c.Stdout, &plan) })
	} else if _, err = c.server.decode(ctx, preview, "edits", &plan); err == nil {
		printUndo(c.Stderr, &plan) // the standard output is for the result
	}
	c.warnIncomplete(plan.Warning)
	switch {
	case err != nil:
		return err
	case len(plan.Conflicts) > 0 && !q.Force:
		return errors.New("there are conflicts: undo later changes first, or add --force")
	case dryRun:
		return nil
	case c.asks():
		q.Plan = plan.Plan
	}
	return c.confirm(ctx, "Undo it?")
}

func printUndo(w io.Writer, plan *adminapi.Undone) {
	printLines(w, []string{describeOrigin(plan.Of), "An undo does this:"})
	printEdits(w, plan.EditList)
	if len(plan.Edits) == 0 {
		fmt.Fprintln(w, "  nothing")
	}
	printParagraphs(w, "Note: ", plan.Notes...)
	printParagraphs(w, "Conflict: ", plan.Conflicts...)
}
