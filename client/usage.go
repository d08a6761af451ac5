package client

import (
	"context"
	"time"
)

// PolicyUsage is how much of one policy's limit a client has used.
type PolicyUsage struct {
	Policy    string
	Limit     int64 // includes Granted, but not Overage
	Used      int64
	Remaining int64         // of Limit
	Reset     time.Duration // time until all units are available again, or until an unused fixed window ends
	Granted   int64         // the units of the client's grant

	// These are zero unless the policy has fixed windows.
	Start, End time.Time
	Over       int64 // the used units that are not included
	Overage    int64 // as in Policy

	// Per has the values other than the client that select the bucket, such as "model=small". Only AllUsage sets it.
	Per string
}

// Usage lists the policies that apply to request, without charging them. It has no fallback.
func (c *Client) Usage(ctx context.Context, request Request) ([]PolicyUsage, error) {
	return c.usage(ctx, request)
}

// AllUsage is like Usage, but lists the blocks of request and each of the client's own buckets, whatever the
// endpoint.
func (c *Client) AllUsage(ctx context.Context, request Request) ([]PolicyUsage, error) {
	return c.usage(ctx, request, "ALL")
}

func (c *Client) usage(ctx context.Context, request Request, options ...string) ([]PolicyUsage, error) {
	reply, err := c.requestCommand(ctx, "RL.USAGE", request, options...)
	if err != nil {
		return nil, err
	}
	var r replyReader
	var usage []PolicyUsage
	for _, row := range r.array(reply) {
		fields := r.fields(row)
		u := PolicyUsage{
			Policy: fields.text("policy"), Limit: fields.integer("limit"), Granted: fields.integer("granted"),
			Used: fields.integer("used"), Remaining: fields.integer("remaining"),
			Reset: milliseconds(fields.integer("reset_ms")), Per: fields.text("per"),
			Over: fields.integer("over"), Overage: fields.integer("overage"),
		}
		if end := fields.integer("end_ms"); end != 0 {
			u.Start, u.End = time.UnixMilli(fields.integer("start_ms")), time.UnixMilli(end)
		}
		usage = append(usage, u)
	}
	if err := r.err("RL.USAGE"); err != nil {
		return nil, err
	}
	return usage, nil
}
