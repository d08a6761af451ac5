package ops

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// UsageQuery selects a page of usage.
type UsageQuery struct {
	Name       string // of a policy or a shared bucket
	From       string // "" or the Next of a page
	Previous   bool   // list the buckets that were used in their previous window
	Incomplete bool   // go ahead while slots have no copy
}

// Usage returns a page of the used buckets that the caller sees.
func (c *Core) Usage(ctx context.Context, caller Caller, q UsageQuery) (activity.UsagePage, error) {
	if err := caller.Check("rl.usage"); err != nil {
		return activity.UsagePage{}, err
	}
	page, err := c.exactness("the list", q.Incomplete).page(ctx, q.Name, q.From, q.Previous)
	switch {
	case KindOf(err) == Conflict:
		return page, err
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

// inUsePatience limits the search of InUse, because the status page repeats it with each refresh.
const inUsePatience = 250 * time.Millisecond

// InUse returns a function that reports whether the first page of a policy's usage has a bucket of that policy. All its
// calls together search for inUsePatience. It skips windows of up to a minute, whose buckets soon go.
func (c *Core) InUse(ctx context.Context) func(*policy.Rule) bool {
	end := background.Now().Add(inUsePatience)
	var names map[string]bool // one search for all policies, because most that a caller asks about have no bucket
	return func(rule *policy.Rule) bool {
		ctx, cancel := context.WithDeadline(ctx, end)
		defer cancel()
		if rule.Window <= int64(time.Minute) || ctx.Err() != nil {
			return false
		}
		if names == nil {
			names = c.Buckets.NamesInUse(ctx)
		}
		if !names[rule.BucketName()] {
			return false
		}
		page, _ := c.Buckets.ListUsage(ctx, rule.Name, "", false)
		return slices.ContainsFunc(page.Usage, func(u activity.Usage) bool { return u.Policy == rule.Name })
	}
}

// DescribePrevious returns a previous window in words, or "" if w is nil.
func DescribePrevious(w *activity.Window) string {
	if w == nil {
		return ""
	}
	return fmt.Sprintf("previous window: %s, %s to %s",
		DescribeUsed(w.Used, w.Limit, w.Over), display.Time(w.StartMS*1e6), display.Time(w.EndMS*1e6))
}

// DescribeUsed returns used and included units in words, such as "1,200 of 1,000 used, 200 over".
func DescribeUsed(used, included, over int64) string {
	text := fmt.Sprintf("%s of %s used", display.Count(used), display.Count(included))
	if over > 0 {
		text += fmt.Sprintf(", %s over", display.Count(over))
	}
	return text
}
