package ops

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/internal/activity"
	"github.com/rlserver/rlserver/internal/display"
)

// Usage returns a page of the used buckets of a policy or a shared bucket that the caller sees. from is "" or
// the Next of a page. With previous, they are those that were used in their previous window.
func (c *Core) Usage(ctx context.Context, caller Caller, name, from string, previous bool) (activity.UsagePage, error) {
	if err := caller.Check("rl.usage"); err != nil {
		return activity.UsagePage{}, err
	}
	list := c.ListUsage
	if previous {
		list = c.ListPrevious
	}
	if list == nil {
		return activity.UsagePage{}, errorf(NotFound, "this server has no such list")
	}
	page, err := list(ctx, name, from)
	switch {
	case errors.Is(err, activity.ErrNoBuckets):
		return page, &Error{NotFound, err}
	case errors.Is(err, activity.ErrCursor):
		return page, &Error{Invalid, err}
	case err != nil:
		return page, &Error{Unavailable, err}
	}
	page.Usage = slices.DeleteFunc(page.Usage, func(u activity.Usage) bool { return !caller.Sees(u.Client) })
	return page, nil
}

// DescribePrevious returns a previous window in words, or "" if w is nil.
func DescribePrevious(w *activity.Window) string {
	if w == nil {
		return ""
	}
	return fmt.Sprintf("previous window: %s of %s used, %s to %s",
		display.Count(w.Used), display.Count(w.Limit), display.Time(w.StartMS*1e6), display.Time(w.EndMS*1e6))
}
