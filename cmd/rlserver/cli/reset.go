package cli

import (
	"context"
	"net/url"

	"github.com/rlserver/rlserver/ops/adminapi"
)

const resetHelp = `WHO is as for rlserver explain. --policy reaches only that policy's buckets.
--tier, --endpoint and --attr reach the buckets that such a request uses.

A quota, whose window is a day or more, and a bucket that others use too are
refilled only if --policy or --bucket names them. A reset does not end a block.
The reply names each bucket with the units that were used.

Examples:
  rlserver reset acme --policy monthly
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
		return c.act(ctx, q)
	})
}

// act sends a block, an unblock or a reset, and prints the result.
func (c *call) act(ctx context.Context, q request) error {
	var result adminapi.ActionResult
	return c.show(ctx, q, "changed", &result, func() {
		printParagraphs(c.Stdout, "", result.Messages...)
		if q.path != adminapi.BlockPath && result.After != nil {
			printRemedies(c.Stdout, result.After.Rows)
		}
	})
}
