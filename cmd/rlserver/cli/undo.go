package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"time"

	"github.com/rlserver/rlserver/ops/adminapi"
)

const undoHelp = `It shows what it will do, asks on a terminal, and makes the reverse of a change
from rlserver history, all or none. That is a new change, which can be undone
too. Within 24 hours, the counts of quotas and the billing dates also return.
It refuses if something has changed again since, or cannot be restored, and says
what --force would do. While slots have no copy, an undo that moves counts needs
--incomplete. The default --timeout is 1m.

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
	for _, note := range plan.Notes {
		printWrapped(w, "Note: ", note)
	}
	for _, conflict := range plan.Conflicts {
		printWrapped(w, "Conflict: ", conflict)
	}
}
