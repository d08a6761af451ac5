package decide

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// Reset fills a bucket and ends its penalty, and reports whether that changed anything. If another node
// owns the bucket, Reset queues the request, and the result is that of the reply's method Bool.
func (p *Pipeline) Reset(b *NamedBucket, now int64) (changed bool, _ *CommandReply, err error) {
	local, err := p.locateNamed(b)
	if err != nil {
		return false, nil, err
	}
	changed, reply := p.reset(b, local, now)
	return changed, reply, nil
}

func (p *Pipeline) reset(b *NamedBucket, local bool, now int64) (changed bool, _ *CommandReply) {
	if !local {
		return false, p.forwardChange(b, "admin", []byte("RL.RESET"), b.Name)
	}
	p.e.forget(&b.Ref, true)
	if b.Rule == nil {
		return p.keys.Reset(b.Name, now), nil
	}
	return p.policies.ResetPolicy(b.Ref, now), nil
}

// ResetClient fills the buckets that belong to the client of about alone, and ends their penalties;
// see policy.View.ClientRules. It returns the number of buckets that were not full or had a penalty.
// It lifts no block. On a gateway it fails, because owners accept resets only from members.
func (e *Engine) ResetClient(ctx context.Context, about *policy.Request) (int64, error) {
	c := e.beginCall()
	defer c.end()
	view, err := c.beginClientCall(about)
	if err != nil {
		return 0, err
	}
	r := c.p.NewClientReset(view, &c.about)
	if err := c.runBatch(ctx, limit.Request{Cost: 1}, r.Start); err != nil {
		return 0, err
	}
	return r.Result()
}

// ClientReset is a running reset of one client's buckets. They are all in the client's slot, so one
// node owns them. Call Start, then Result.
type ClientReset struct {
	p       *Pipeline
	buckets []NamedBucket
	replies []*CommandReply // one for each bucket, if another node owns them
	count   int64
}

// NewClientReset finds the buckets that Engine.ResetClient resets.
func (p *Pipeline) NewClientReset(view *policy.View, about *policy.Request) *ClientReset {
	r := &ClientReset{p: p}
	for _, own := range view.ClientRules(about) {
		if own.Rule.Blocks() {
			continue
		}
		// If the key is too long, only CheckCall can have used the bucket, under another key.
		if bucket, err := p.e.Bucket(own.Rule, own.Request); err == nil {
			r.buckets = append(r.buckets, NamedBucket{Name: about.Client, Rule: own.Rule, Ref: bucket})
		}
	}
	return r
}

// Start resets the buckets if this node owns them. Otherwise it queues requests for their owner, and
// the caller must complete Pipeline.Send before it calls Result.
func (r *ClientReset) Start(now int64) (queued bool, err error) {
	if len(r.buckets) == 0 {
		return false, nil
	}
	local, err := r.p.locateNamed(&r.buckets[0])
	if err != nil {
		return false, err
	}
	for i := range r.buckets {
		changed, reply := r.p.reset(&r.buckets[i], local, now)
		r.count += int64(flagIf(changed, 1))
		if reply != nil {
			r.replies = append(r.replies, reply)
		}
	}
	return !local, nil
}

// Result returns the number of buckets that were not full or had a penalty.
func (r *ClientReset) Result() (int64, error) {
	var cause error
	failed := 0
	for _, reply := range r.replies {
		changed, err := reply.Bool()
		r.count += int64(flagIf(changed, 1))
		if err != nil {
			failed++
			cause = cmp.Or(cause, reply.err, errors.New(Quote(bytes.TrimSpace(reply.reply))))
		}
	}
	switch {
	case failed == 0:
		return r.count, nil
	case failed < len(r.replies):
		return r.count, errorf(ErrOutcomeUnknown, "outcome unknown: the client's owner did not confirm %d of %d buckets, and the others were reset; repeat the reset (%v)", failed, len(r.replies), cause)
	case errors.Is(cause, ErrNotExecuted):
		return 0, errorf(ErrNotExecuted, "%v; repeat the reset", cause)
	}
	return 0, errorf(ErrOutcomeUnknown, "outcome unknown: the client's owner did not confirm the reset; repeat it (%v)", cause)
}
