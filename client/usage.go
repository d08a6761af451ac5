package client

import (
	"context"
	"time"
)

// PolicyUsage is how much of one policy's limit a client has used.
type PolicyUsage struct {
	Policy    string
	Limit     int64 // includes Granted
	Used      int64
	Remaining int64
	Reset     time.Duration // time until all units are available again, or until an unused fixed window ends
	Granted   int64         // the units of the client's grant
}

// Usage lists the policies that apply to request, without charging them. It has no fallback.
func (c *Client) Usage(ctx context.Context, request Request) ([]PolicyUsage, error) {
	reply, err := c.requestCommand(ctx, "RL.USAGE", request)
	if err != nil {
		return nil, err
	}
	var r replyReader
	var usage []PolicyUsage
	for _, row := range r.array(reply) {
		fields := r.fields(row)
		usage = append(usage, PolicyUsage{
			Policy: fields.text("policy"), Limit: fields.integer("limit"), Granted: fields.integer("granted"),
			Used: fields.integer("used"), Remaining: fields.integer("remaining"),
			Reset: milliseconds(fields.integer("reset_ms")),
		})
	}
	if err := r.err("RL.USAGE"); err != nil {
		return nil, err
	}
	return usage, nil
}
