package ops

import (
	"context"
	"errors"
	"slices"

	"github.com/rlserver/rlserver/internal/activity"
)

// Usage returns a page of the used buckets of a policy or a shared bucket that the caller sees. from is "" or
// the Next of a page.
func (c *Core) Usage(ctx context.Context, caller Caller, name, from string) (activity.UsagePage, error) {
	if err := caller.Check("rl.usage"); err != nil {
		return activity.UsagePage{}, err
	}
	page, err := c.ListUsage(ctx, name, from)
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
