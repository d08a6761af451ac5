package client

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/redis/rueidis"

	"github.com/rlserver/rlserver/internal/request/httprate"
)

// BoundedKey turns untrusted text into a key that the server accepts, so that bad input is rate
// limited instead of causing an error. Empty text becomes "-", and text longer than 256 bytes
// becomes its SHA-256 hash. For policies, the middleware and the proxies hash a client only above 512 bytes.
func BoundedKey(text string) string { return httprate.BoundedTo(cmp.Or(text, "-"), 256) }

// Bucket identifies a bucket on the server, either by Key or by Policy and Request.
type Bucket struct {
	Key     string  // the key passed to Allow; ignored if Policy is set
	Limit   Limit   // tells Refund which of the key's buckets is meant; by default, the one that was charged last
	Policy  string  // name of the policy that the bucket belongs to
	Request Request // the Client and any other attributes in the policy's Per
}

// bucketCommand sends a command about bucket. The bucket's options follow args.
func (c *Client) bucketCommand(ctx context.Context, name string, bucket Bucket, args ...string) rueidis.RedisResult {
	if bucket.Policy == "" {
		return c.command(ctx, name, bucket.Key, args...)
	}
	return c.requestCommand(ctx, name, bucket.Request, append(args, "POLICY", bucket.Policy)...)
}

// requestCommand sends a command about the client of request. The other fields of request follow args.
func (c *Client) requestCommand(ctx context.Context, name string, request Request, args ...string) rueidis.RedisResult {
	q, err := requestKey(request)
	if err != nil {
		return rueidis.NewErrorResult(err)
	}
	return c.command(ctx, name, q.subject, q.appendAttributes(args, request.callOptions(0))...)
}

// Refund returns units to a bucket. The result is the number refunded, which is at most the number
// in use. Refunding to a leaky bucket or a concurrency limit fails with ErrInvalid.
func (c *Client) Refund(ctx context.Context, bucket Bucket, units int64) (int64, error) {
	args := []string{strconv.FormatInt(units, 10)}
	if limit := bucket.Limit; limit != (Limit{}) {
		if err := limit.validate(); err != nil {
			return 0, err
		}
		args = append(args, strconv.FormatInt(limit.Units, 10), formatWindow(limit.Window))
	}
	refunded, _, err := readPair(c.bucketCommand(ctx, "RL.REFUND", bucket, args...), "RL.REFUND")
	return refunded, err
}

// Reset makes all units of a bucket, or of all buckets of a key, available again, and ends its penalty.
// It returns false if there was nothing to reset. It requires administrator rights.
func (c *Client) Reset(ctx context.Context, bucket Bucket) (bool, error) {
	return c.bucketCommand(ctx, "RL.RESET", bucket).AsBool()
}

// ResetClient releases a client: it resets the client's own buckets in all policies but quotas, and ends
// their penalties. It returns the number of buckets that it changed. The request needs only Client, unless
// a policy's Per has more attributes. ResetClient lifts no block, and requires administrator rights.
func (c *Client) ResetClient(ctx context.Context, request Request) (int64, error) {
	return c.bucketCommand(ctx, "RL.RESET", Bucket{Policy: "*", Request: request}).AsInt64()
}

// Usage describes the current state of a bucket.
type Usage struct {
	Limit     Limit
	Remaining int64         // whole units still available
	Reset     time.Duration // time until all units are available again
	Idle      time.Duration // approximate time since the last allowed request
	Penalty   time.Duration // time until the policy's penalty ends; 0 if none is running
	Owner     string        // name of the node that owns the bucket
	Slot      int64         // hash slot of the bucket
	Bytes     int64         // memory that the bucket uses on the server

	// Buckets is set only if the key has several limits in use. It has one entry for each, without Owner and Slot.
	// The other fields then describe the bucket that was charged last.
	Buckets []Usage
}

// Inspect returns the state of a bucket without changing it. It returns false if the server has no
// usage on record for the bucket.
func (c *Client) Inspect(ctx context.Context, bucket Bucket) (Usage, bool, error) {
	return readReply(c.bucketCommand(ctx, "RL.INSPECT", bucket), "RL.INSPECT", (*replyReader).usage)
}

func (r *replyReader) usage(reply rueidis.RedisMessage) Usage {
	fields := r.fields(reply)
	text, integer := fields.text, fields.integer
	usage := Usage{
		Limit: Limit{
			Units: integer("limit"), Window: milliseconds(integer("window_ms")),
			Burst: integer("burst"), Algorithm: Algorithm(text("algorithm")),
		},
		Remaining: integer("remaining"), Reset: milliseconds(integer("reset_ms")), Idle: milliseconds(integer("idle_ms")),
		Owner: text("owner"), Slot: integer("slot"), Bytes: integer("bytes"),
		Penalty: milliseconds(integer("penalty_ms")),
	}
	for _, bucket := range fields.array("buckets") {
		usage.Buckets = append(usage.Buckets, r.usage(bucket))
	}
	return usage
}

// command sends a command that has no fallback. If ctx has no deadline, commandTimeout applies.
func (c *Client) command(ctx context.Context, name, key string, args ...string) rueidis.RedisResult {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, commandTimeout)
		defer cancel()
	}
	reply, err := c.nodes.do(ctx, name, key, args)
	switch {
	case err == nil:
	case c.ctx.Err() != nil:
		err = ErrClosed
	case errors.Is(ctx.Err(), context.Canceled):
		err = ctx.Err()
	}
	return rueidis.NewResult(reply, err)
}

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
	usage, _, err := readReply(c.requestCommand(ctx, "RL.USAGE", request, options...), "RL.USAGE", (*replyReader).policyUsage)
	return usage, err
}

func (r *replyReader) policyUsage(reply rueidis.RedisMessage) (usage []PolicyUsage) {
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
	return usage
}
