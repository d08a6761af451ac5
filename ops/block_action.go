package ops

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/display"
)

// This file reads the request for a block, and says what the block has done.

const maxBlock = 365 * 24 * time.Hour // longest block with a duration

const howToShorten = `To shorten it, add --shorten, send shorten=true, or tick "Shorten" on the status page.`

func (q *inquiry) blockAction(
	ctx context.Context, a *attempt, view *policy.View, body *adminapi.BlockRequest,
) (int64, error) {
	var end int64
	if body.For != "" {
		length, err := input.Duration(body.For)
		if err != nil || length < time.Second || length > maxBlock {
			return 0, errorf(Invalid, "the duration must be 1s to 365d, such as 15m or 2h; got %q",
				strings.TrimSpace(body.For))
		}
		end = time.Unix(0, q.now).Add(length).Truncate(time.Millisecond).UnixNano()
		a.add("until", display.Time(end))
	}
	if body.AllowWide {
		q.tooWide = nil
	}
	rules, err := q.newRules(a, view, body, end)
	if err != nil {
		return 0, err
	}
	stored, err := q.store(ctx, a, view, body, rules)
	a.addNames("stored", stored)
	if q.blocked.Kept {
		a.add("kept_longer", true)
	}
	if list := q.blocked.List; list != nil && err == nil {
		a.add("added", list.Added, "removed", list.Removed)
	}
	return int64(len(stored)), err
}

// blockResult returns the sentences about a block that has stored n policies. After a form's redirect,
// q.blocked is empty.
func (q *inquiry) blockResult(n int64) []string {
	all := []string{"The block was stored."}
	if n == 0 {
		all = []string{"A longer block stays, so nothing was changed."}
	}
	own := slices.DeleteFunc(q.ownBlocks(q.view), func(rule *policy.Rule) bool { return !isFromRoute(rule) })
	if len(own) == 0 && q.byForm { // the page stays open after the block has ended
		return nil
	}
	if len(own) == 0 { // this node's policies are behind, or the block has ended
		return append(all, q.describeOutcome(n, "block", howToShorten)...)
	}
	newest := slices.MaxFunc(own, func(a, b *policy.Rule) int { return cmp.Compare(a.Version, b.Version) })
	all[0] += " It denies every request " + display.Readable(blockedBy(newest)) + "."
	if newest.Temporary() {
		all = append(all, "It ends at "+display.Time(newest.Expires)+".")
	} else {
		all = append(all, "It lasts until it is unblocked.")
	}
	all = append(all, q.describeOutcome(n, "block", howToShorten)...)
	for _, other := range q.blocking() {
		if outlasts(other.rule.Expires, newest.Expires) {
			rule := display.Readable(q.describeRule(&other))
			all = append(all, fmt.Sprintf("The policy %s blocks it for longer (%s).", other.policyName(), rule))
		}
	}
	if why := q.offerBlock().Why; why != "" {
		all = append(all, why)
	}
	return append(all, q.notes...)
}

// blockedBy says whose requests a block of these routes denies. Of a block's two halves, it needs the later one.
func blockedBy(rule *policy.Rule) string {
	switch list := listOf(rule); {
	case list != "" && rule.Attrs != nil:
		return "from the addresses of the list " + list
	case list != "":
		return "of the clients in the list " + list
	case rule.Attrs != nil:
		return "from " + rule.Attrs[0].Pattern
	}
	return "of the client " + strings.Join(rule.ClientValues(), ", ")
}

// describeOutcome says what has become of the earlier block or list. advice is how to shorten it.
func (q *inquiry) describeOutcome(n int64, what, advice string) (all []string) {
	switch {
	case n == 0:
		all = append(all, advice)
	case q.blocked.Kept:
		all = append(all, "The earlier "+what+" was longer, so its end stays. "+advice)
	}
	switch list := q.blocked.List; {
	case list == nil:
	case list.Replaced:
		all = append(all, fmt.Sprintf("The list %s was replaced: %d added, %d removed, %d unchanged.",
			q.name, list.Added, list.Removed, list.Entries-list.Added))
	default:
		all = append(all, "The list "+q.name+" is new.")
	}
	return append(all, q.blocked.Overlaps...)
}

func (q *inquiry) dryRunResult() []string {
	list := q.blocked.List
	all := []string{fmt.Sprintf("A dry run: %d to add, %d to remove, %d unchanged.",
		list.Added, list.Removed, list.Entries-list.Added)}
	if q.blocked.Kept {
		all = append(all, "The earlier list lasts longer, so its end would stay.")
	}
	return append(all, q.blocked.Overlaps...)
}
