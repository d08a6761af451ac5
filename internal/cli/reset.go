package cli

import (
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/format/adminapi"
)

const resetHelp = `WHO is as for rlserver explain. Without further flags, all of its buckets are
refilled, also a month's quota. --policy reaches only that policy's bucket.
--tier, --endpoint and --attr reach the buckets that such a request uses, but
one with a window of a day or more only if its policy names or counts by them.

A bucket that others use too is refilled only if --policy names it. A reset does
not end a block. The reply names each bucket with the units that were used.

Examples:
  rlserver reset acme --policy rate
  rlserver reset 192.0.2.7
  rlserver reset --policy envoy:edge --bucket 'plan=free user=ada'
`

func reset(c *call) action {
	who := subjectFlags{strict: true}
	who.register(c.flags)
	who.registerRequest(c.flags)
	return c.withSubject(&who, func(ctx context.Context, about adminapi.Subject) error {
		query := about.Query()
		if who.query != "" {
			query, _ = url.ParseQuery(who.query) // as it is, so that the server refuses what it would ignore
		}
		q, err := who.withKey(postRequest(adminapi.ResetPath, query, struct{}{}), c.Stdin)
		if err != nil {
			return err
		}
		if about.Policy != "" && q.apiKey == "" {
			if err := c.checkNarrowReset(ctx, about); err != nil {
				return err
			}
		}
		return c.act(ctx, q)
	})
}

// checkNarrowReset fails if the server would reset more than the subject's policy, as release 0.3.0 does.
func (c *call) checkNarrowReset(ctx context.Context, about adminapi.Subject) error {
	var e adminapi.Explanation
	_, err := c.server.decode(ctx, getRequest(adminapi.ExplainPath, about.Query()), "verdict", &e)
	if isRefusal(err) {
		return nil // 0.3.0 refuses the reset for the same reason, and a later release may allow only the reset
	}
	if err != nil {
		return err
	}
	if !e.Reset.Possible || slices.ContainsFunc(e.Rows, func(r adminapi.ExplainedRow) bool { return r.Resets }) {
		return nil
	}
	for i := range e.Rows {
		if row := &e.Rows[i]; row.Policy != about.Policy && !row.Shared && row.Remaining < row.Limit {
			return fmt.Errorf("this server is older than 0.4.0, and would also reset %s; upgrade it, or send "+
				"RL.RESET CLIENT POLICY NAME with redis-cli\nNothing was changed", input.Visible(row.Policy))
		}
	}
	return nil
}

// act sends a block, an unblock or a reset, and prints the result.
func (c *call) act(ctx context.Context, q request) error {
	var result adminapi.ActionResult
	return c.show(ctx, q, "changed", &result, func() {
		for _, message := range result.Messages {
			printWrapped(c.Stdout, "", message)
		}
		if q.path != adminapi.BlockPath && result.After != nil {
			printRemedies(c.Stdout, result.After.Rows)
		}
	})
}
