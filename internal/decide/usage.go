package decide

import (
	"context"
	"errors"

	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// ErrUsageLost replaces ErrSlotLost for a reading of usage, which cannot have charged anything.
var ErrUsageLost = errorf(ErrNotExecuted, "this node lost a bucket's slot while it read the usage; nothing was charged")

// Usage is how much of one policy's bucket is used. All counts are in units.
type Usage struct {
	Rule      *policy.Rule
	Limit     int64 // the bucket's capacity, which includes Granted; 0 for a block
	Used      int64 // rounded up; it can exceed Limit
	Remaining int64 // 0 during a penalty
	ResetMS   int64 // until the bucket is full or a block expires; for an unused fixed window, until it ends
	Granted   int64

	Previous *activity.Window // nil unless it was asked for, and the bucket has one
}

// Usage returns one element for each enforced policy that applies to about, in the order of the scopes.
// It charges and counts nothing. If an owner does not answer, it fails with ErrNotExecuted.
func (e *Engine) Usage(ctx context.Context, about *policy.Request) ([]Usage, error) {
	return e.usage(ctx, about, false)
}

// UsageWithPrevious is like Usage, and also reads the previous windows. It can fail with ErrNoPrevious.
func (e *Engine) UsageWithPrevious(ctx context.Context, about *policy.Request) ([]Usage, error) {
	return e.usage(ctx, about, true)
}

func (e *Engine) usage(ctx context.Context, about *policy.Request, previous bool) ([]Usage, error) {
	c := e.beginCall()
	defer c.end()
	view, err := c.beginClientCall(about)
	if err != nil {
		return nil, err
	}
	q, err := c.p.NewUsageQuery(view, &c.about, previous)
	if err != nil {
		return nil, err
	}
	return c.readUsage(ctx, q)
}

func (c *blockingCall) readUsage(ctx context.Context, q UsageQuery) ([]Usage, error) {
	switch err := c.runBatch(ctx, limit.Request{Peek: true}, q.Start); {
	case errors.Is(err, ErrSlotLost):
		return nil, ErrUsageLost
	case err != nil:
		return nil, err
	}
	return q.Results()
}

// UsageQuery reads the usage of buckets from their owners. Call Start, then Results.
type UsageQuery struct{ x *Explanation }

func (p *Pipeline) emptyUsageQuery() UsageQuery {
	x := p.NewExplanation(limit.Request{})
	x.readUsage = true
	return UsageQuery{x}
}

// NewUsageQuery finds the buckets that Engine.Usage reads. about must have Now and the client's
// record; see View.Identify.
func (p *Pipeline) NewUsageQuery(view *policy.View, about *policy.Request, previous bool) (UsageQuery, error) {
	q := p.emptyUsageQuery()
	q.x.readPrevious = previous
	for _, pick := range view.Resolve(about, nil) {
		switch rule := pick.Rule; {
		case rule == nil:
		case rule.Blocks():
			q.x.peeks = append(q.x.peeks, policyPeek{rule: rule})
		default:
			bucket, err := p.e.Bucket(rule, new(looseRequest).of(&pick, rule, about))
			if err != nil {
				return q, err
			}
			granted := bucket.Spec.Limit - rule.Spec.Limit
			q.x.peeks = append(q.x.peeks, policyPeek{rule: rule, bucket: bucket, granted: granted})
		}
	}
	return q, nil
}

// Start is like Explanation.Start.
func (q UsageQuery) Start(now int64) (queued bool, err error) { return q.x.Start(now) }

// appendUsageRequests appends two peeks with a cost of 0. The first shows bucket as a client finds it. Its
// Remaining stops at 0, so the second has the largest capacity, from which all used units are missing.
// The rate stays the same, because another one would refill the bucket differently.
func appendUsageRequests(all []bucketRequest, bucket *policy.Ask) []bucketRequest {
	wide := policy.Ask{Slot: bucket.Slot, Key: bucket.Key, Spec: bucket.Spec}
	wide.Spec.Burst = limit.MaxUnits
	peek := limit.Request{Peek: true}
	return append(all, bucketRequest{*bucket, peek}, bucketRequest{wide, peek})
}

// Results returns the usage of each bucket, or the error of the first owner that did not answer.
func (q UsageQuery) Results() ([]Usage, error) {
	all := make([]Usage, len(q.x.peeks))
	for i := range q.x.peeks {
		peek := &q.x.peeks[i]
		if err := peek.readReplies(); err != nil {
			return nil, forwardError(err)
		}
		previous, err := peek.previous.result()
		if err != nil {
			return nil, err
		}
		state, wide := peek.decisions[0], peek.decisions[1]
		used := wide.Limit - wide.Remaining
		if !isDenial(state) {
			// Only the first peek sees a strict bucket that a data loss has emptied, and that is not stored.
			used = max(used, state.Limit-state.Remaining)
		}
		all[i] = Usage{
			Rule:      peek.rule,
			Limit:     state.Limit,
			Used:      used,
			Remaining: min(state.Remaining, max(state.Limit-used, 0)), // a charge may come between the peeks
			ResetMS:   state.ResetMS,
			Granted:   peek.granted,
			Previous:  previous,
		}
		if spec := peek.bucket.Spec; state.ResetMS == 0 && spec.Algorithm == limit.FixedWindow {
			// A customer's billing date does not depend on whether it has used anything.
			spent := limit.Spent(spec, q.x.now)
			d, _ := limit.Decide(spec, spec, &spent, q.x.now, limit.Request{})
			all[i].ResetMS = d.ResetMS
		}
	}
	return all, nil
}
