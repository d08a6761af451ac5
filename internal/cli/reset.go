package cli

import (
	"context"

	"github.com/rlserver/rlserver/internal/adminapi"
)

const resetHelp = `rlserver reset: refill someone's buckets, and end their penalties

Usage: rlserver reset [flags] WHO

WHO is as for rlserver explain. A bucket that others use too is refilled only
if --policy and --bucket name it. A reset does not end a block.

Examples:
  rlserver reset 192.0.2.7
  rlserver reset --policy envoy:edge --bucket 'plan=free user=ada'
`

// reset runs `rlserver reset`.
func (c *remote) reset(ctx context.Context, args []string) error {
	var who subjectFlags
	who.register(c.flags)
	who.registerRequest(c.flags)
	about, err := c.parseSubject(&who, args, resetHelp, policiesExits)
	if err != nil {
		return err
	}
	return c.act(ctx, postRequest(adminapi.ResetPath, about.Query(), struct{}{}))
}

// act sends a block, an unblock or a reset, and prints the result.
func (c *remote) act(ctx context.Context, q request) error {
	var result adminapi.ActionResult
	return c.call(ctx, q, "changed", &result, func() {
		for _, message := range result.Messages {
			printWrapped(c.Stdout, "", message)
		}
		if q.path != adminapi.BlockPath && result.After != nil {
			printRemedies(c.Stdout, result.After.Rows)
		}
	})
}
