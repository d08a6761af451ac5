package decide

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// ErrNoCopy is the ErrNotExecuted with which an owner refuses a refund while the bucket's slot has no copy.
var ErrNoCopy = errorf(ErrNotExecuted, "the slot has no copy")

// Refunded is the result of a refund.
type Refunded struct {
	Units     int64 // the units that the bucket got back
	Remaining int64 // the units available afterwards; valid if Found is set
	Found     bool  // false for an unknown or full bucket
}

// Refund returns up to units to the bucket of key, as RL.REFUND does. It waits and confirms like
// Allow, but has no fallback: if the key's owner does not answer, it returns an error.
func (e *Engine) Refund(ctx context.Context, key []byte, units int64) (Refunded, error) {
	if err := ValidateKey("key", key, e.cfg.MaxKey); err != nil {
		e.CountError(err)
		return Refunded{}, err
	}
	c := e.beginCall()
	defer c.end()
	return c.refund(ctx, e.KeyBucket(key), units)
}

// RefundPolicy is like Refund, for the bucket that the named policy charges for the request about.
func (e *Engine) RefundPolicy(ctx context.Context, name string, about *policy.Request, units int64) (Refunded, error) {
	c := e.beginCall()
	defer c.end()
	if err := cmp.Or(ValidateKey("key", about.Client, e.cfg.MaxKey), e.validateCheck(&c.about, about, limit.Request{})); err != nil {
		e.CountError(err)
		return Refunded{}, err
	}
	// A starting node may not know the policy yet, which must not look like a mistake of the client.
	if err := e.Ready(); err != nil {
		return Refunded{}, err
	}
	c.about.Now = e.cfg.Clock()
	bucket, err := e.PolicyBucket([]byte(name), &c.about)
	if err != nil {
		return Refunded{}, err
	}
	return c.refund(ctx, bucket, units)
}

func (c *blockingCall) refund(ctx context.Context, bucket NamedBucket, units int64) (Refunded, error) {
	if units < 1 || units > limit.MaxUnits {
		return Refunded{}, errorf(ErrInvalid, "units must be between 1 and %d, got %d", int64(limit.MaxUnits), units)
	}
	var result Refunded
	var reply *CommandReply
	err := c.runBatch(ctx, limit.Request{Cost: units}, func(now int64) (queued bool, err error) {
		result, reply, err = c.p.Refund(&bucket, units, now)
		return reply != nil, err
	})
	switch {
	case err != nil:
		return Refunded{}, err
	case reply != nil:
		return reply.Refunded()
	}
	return result, nil
}

// Refund returns up to units to a bucket. If another node owns it, Refund queues the request, and the
// result is that of the reply's method Refunded.
func (p *Pipeline) Refund(b *NamedBucket, units, now int64) (out Refunded, _ *CommandReply, err error) {
	local, err := p.locateNamed(b)
	switch {
	case err != nil:
		return out, nil, err
	case !local:
		return out, p.forwardChange(b, "decide", []byte("RL.REFUND"), b.Name, strconv.AppendInt(nil, units, 10)), nil
	case p.e.slotLacksCopy(b.Ref.Slot): // the returning count would undo the refund
		return out, nil, errorf(ErrNoCopy, "slot %d has no copy of its earlier counts; nothing was changed; "+
			"repeat the refund when the failed nodes are back, which rlserver status names", b.Ref.Slot)
	case b.Rule == nil:
		out.Units, out.Remaining, out.Found, err = p.keys.Refund(b.Name, units, now)
	default:
		out.Units, out.Remaining, out.Found, err = p.policies.RefundPolicy(b.Ref.Slot, b.Ref.Key, units, now)
	}
	if err != nil {
		return Refunded{}, nil, &kindError{ErrInvalid, err} // the bucket's algorithm has no refunds
	}
	return out, nil, nil
}

func (e *Engine) slotLacksCopy(slot uint16) bool {
	return e.cfg.LacksCopy != nil && e.cfg.LacksCopy(slot)
}

// Refunded decodes the reply to RL.REFUND.
func (r *CommandReply) Refunded() (out Refunded, err error) {
	// The second number is null for an unknown or full bucket.
	n, _ := fmt.Sscanf(string(r.reply), "*2\r\n:%d\r\n:%d\r\n", &out.Units, &out.Remaining)
	if n == 0 {
		return Refunded{}, r.failure()
	}
	out.Found = n == 2
	return out, nil
}
