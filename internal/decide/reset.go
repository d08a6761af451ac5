package decide

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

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
	client  []byte
	rules   []*policy.Rule
	buckets []BucketRef // one for each rule
	tickets []Ticket    // one for each rule, if another node owns the buckets
	count   int64
}

// NewClientReset finds the buckets that Engine.ResetClient resets.
func (p *Pipeline) NewClientReset(view *policy.View, about *policy.Request) *ClientReset {
	r := &ClientReset{p: p, client: slices.Clone(about.Client)}
	for _, own := range view.ClientRules(about) {
		if own.Rule.Blocks() {
			continue
		}
		// If the key is too long, no request can have used the bucket.
		if bucket, err := p.e.Bucket(own.Rule, own.Request); err == nil {
			r.rules, r.buckets = append(r.rules, own.Rule), append(r.buckets, bucket)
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
	p, slot := r.p, r.buckets[0].Slot
	_, local, err := p.Locate(slot)
	if err != nil {
		return false, err
	}
	p.AvoidDeadlock(slot)
	for i, bucket := range r.buckets {
		if local {
			r.count += int64(flagIf(p.policies.ResetPolicy(bucket, now), 1))
			continue
		}
		// Every release executes this form of RL.RESET, so it works during a rolling upgrade.
		args := [][]byte{[]byte("RL.RESET"), r.client, []byte("POLICY"), []byte(r.rules[i].Name)}
		target := Target{Slot: slot, Bucket: bucket.Key, PolicyVersion: r.rules[i].Version}
		p.e.DeleteDenials(bucket.Key)
		r.tickets = append(r.tickets, p.ForwardCommand(&Command{Proto: 2, Category: "admin", Args: args, Target: target}))
	}
	return !local, nil
}

// Result returns the number of buckets that were not full or had a penalty.
func (r *ClientReset) Result() (int64, error) {
	var cause error
	failed := 0
	for i, ticket := range r.tickets {
		r.p.e.DeleteDenials(r.buckets[i].Key) // another request may have cached one in the meantime
		switch reply, err := r.p.CommandReply(ticket); {
		case err == nil && string(reply) == ":1\r\n":
			r.count++
		case err != nil || string(reply) != ":0\r\n":
			failed++
			cause = cmp.Or(cause, err, errors.New(Quote(bytes.TrimSpace(reply))))
		}
	}
	switch {
	case failed == 0:
		return r.count, nil
	case failed < len(r.tickets):
		return r.count, errorf(ErrOutcomeUnknown, "outcome unknown: the client's owner did not confirm %d of %d buckets, and the others were reset; repeat the reset (%v)", failed, len(r.tickets), cause)
	case errors.Is(cause, ErrNotExecuted):
		return 0, errorf(ErrNotExecuted, "%v; repeat the reset", cause)
	}
	return 0, errorf(ErrOutcomeUnknown, "outcome unknown: the client's owner did not confirm the reset; repeat it (%v)", cause)
}
