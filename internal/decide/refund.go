package decide

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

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
	return c.refund(ctx, &refund{key: key, units: units, target: Target{Slot: e.cfg.Ownership.Slot(key)}})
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
	rule, bucket, err := e.PolicyBucket([]byte(name), &c.about)
	if err != nil {
		return Refunded{}, err
	}
	target := Target{Slot: bucket.Slot, Bucket: bucket.Key, PolicyVersion: rule.Version}
	return c.refund(ctx, &refund{key: about.Client, policy: name, units: units, target: target})
}

// refund is a running refund.
type refund struct {
	key    []byte // the key, or the client if policy is set
	policy string
	units  int64
	target Target

	p         *Pipeline
	forwarded bool
	ticket    Ticket // valid if forwarded is set
	result    Refunded
}

func (c *blockingCall) refund(ctx context.Context, r *refund) (Refunded, error) {
	if r.units < 1 || r.units > limit.MaxUnits {
		return Refunded{}, errorf(ErrInvalid, "units must be between 1 and %d, got %d", int64(limit.MaxUnits), r.units)
	}
	r.p = c.p
	err := c.runBatch(ctx, limit.Request{Cost: r.units}, r.start)
	if err == nil && r.forwarded {
		err = r.readReply()
	}
	if err != nil {
		return Refunded{}, err
	}
	return r.result, nil
}

// start refunds to a local bucket, or queues the refund for the bucket's owner.
func (r *refund) start(now int64) (queued bool, err error) {
	p, out := r.p, &r.result
	_, local, err := p.Locate(r.target.Slot)
	switch {
	case err != nil:
		return false, err
	case !local:
		// Every release executes RL.REFUND for other nodes, so this works during a rolling upgrade.
		args := [][]byte{[]byte("RL.REFUND"), r.key, strconv.AppendInt(nil, r.units, 10)}
		if r.policy != "" {
			args = append(args, []byte("POLICY"), []byte(r.policy))
		}
		r.deleteDenials()
		r.forwarded, r.ticket = true, p.ForwardCommand(&Command{Proto: 2, Category: "decide", Args: args, Target: r.target})
		return true, nil
	case r.policy == "":
		out.Units, out.Remaining, out.Found, err = p.e.cfg.Keys.Refund(r.key, r.units, now)
	default:
		out.Units, out.Remaining, out.Found, err = p.e.cfg.PolicyBuckets.RefundPolicy(r.target.Slot, r.target.Bucket, r.units, now)
	}
	if err != nil {
		return false, &kindError{ErrInvalid, err} // the bucket's algorithm has no refunds
	}
	return false, nil
}

// deleteDenials deletes this node's cached denials of the bucket, which the refund makes wrong.
func (r *refund) deleteDenials() {
	if r.policy == "" {
		r.p.e.DeleteDenials(r.key)
	} else {
		r.p.e.DeleteDenials(r.target.Bucket)
	}
}

// readReply decodes the owner's RESP reply into r.result.
func (r *refund) readReply() error {
	r.deleteDenials() // another request may have cached a denial while the refund was in flight
	reply, err := r.p.CommandReply(r.ticket)
	if err != nil {
		return ForwardError(err, true)
	}
	if text, refused := bytes.CutPrefix(reply, []byte("-ERR ")); refused {
		return errorf(ErrInvalid, "%s", bytes.TrimSpace(text))
	}
	// The second number is null for an unknown or full bucket.
	n, _ := fmt.Sscanf(string(reply), "*2\r\n:%d\r\n:%d\r\n", &r.result.Units, &r.result.Remaining)
	if n == 0 {
		return errorf(ErrOutcomeUnknown, "outcome unknown: the key's owner replied %s", Quote(bytes.TrimSpace(reply)))
	}
	r.result.Found = n == 2
	return nil
}
