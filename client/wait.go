package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
)

// Wait blocks until limit allows a request for key, and charges it. It also waits out the delay of a
// LeakyBucket, so the request may start as soon as Wait returns without an error.
//
// If the wait would pass the deadline of ctx, Wait fails at once with an error that wraps
// context.DeadlineExceeded, and Decision.Wait is the least time that it would have taken. A cost
// above the bucket's capacity is ErrInvalid.
//
// While no server answers, Wait goes on waiting, whatever Options.Fallback is. Only the option
// OnError changes that. Prefetch has no effect, because prefetched units would pass during a pause.
func (c *Client) Wait(ctx context.Context, key string, limit Limit, options ...Option) (Decision, error) {
	q := decisionKey{subject: key, limit: limit}
	opts := newCallOptions(options)
	opts.prefetch = false
	opts.fallback = cmp.Or(opts.fallback, Closed)
	if err := cmp.Or(limit.validate(), q.validate(opts), ctx.Err()); err != nil {
		return Decision{}, err
	}
	for {
		d, err := c.takeTurn(ctx, &q, opts)
		if err != nil {
			return d, err
		}
		if d.Allowed && d.Wait == 0 {
			return d, nil
		}
		select {
		case <-time.After(d.Wait):
		case <-ctx.Done():
		case <-c.ctx.Done():
			return Decision{}, ErrClosed
		}
		ready := d.Allowed && !c.paused(ctx, &q)
		if err := ctx.Err(); err != nil {
			return Decision{}, errors.Join(err, d.Cause)
		}
		if ready {
			d.Wait = 0
			return d, nil
		}
	}
}

// takeTurn asks once, and returns an error if waiting is futile.
func (c *Client) takeTurn(ctx context.Context, q *decisionKey, opts callOptions) (Decision, error) {
	// A place in a queue cannot be given back. Callers that took one and left would keep the queue full.
	if _, hurried := ctx.Deadline(); hurried && q.limit.Algorithm == LeakyBucket {
		if d, err := c.tryDecide(ctx, q, Peek()(opts), c.now()); err == nil {
			if d, err = refuseFutile(ctx, q.limit, d); err != nil {
				return d, err
			}
		}
	}
	d, err := c.decide(ctx, *q, opts)
	if err != nil {
		return d, err
	}
	return refuseFutile(ctx, q.limit, d)
}

// refuseFutile returns d, or a denial and an error if d shows that the request cannot start in time.
func refuseFutile(ctx context.Context, limit Limit, d Decision) (Decision, error) {
	start := d.Wait
	if !d.Allowed && limit.Algorithm == LeakyBucket {
		start = max(start, d.Reset) // the whole queue comes first
	}
	switch {
	case d.Wait == Never:
		return d, fmt.Errorf("%w: Cost must be at most %d, the bucket's capacity", ErrInvalid, d.Limit)
	case !d.Allowed && errors.Is(d.Cause, ErrAccess):
		return d, d.Cause
	case !background.HasTime(ctx, start):
		d.Allowed = false
		d.Granted = 0
		d.Wait = start
		late := fmt.Errorf("rlserver client: no permit for %s: %w", start, context.DeadlineExceeded)
		return d, errors.Join(late, d.Cause)
	}
	return d, nil
}

// paused reports whether a leaky bucket is paused for longer than a full queue takes. A full queue has
// room after one unit's share of its length. Wait is rounded up to a millisecond.
func (c *Client) paused(ctx context.Context, q *decisionKey) bool {
	d, err := c.askServer(ctx, q, callOptions{cost: 1, peek: true}, c.now())
	return err == nil && !d.Allowed && d.Wait-time.Millisecond > d.Reset/time.Duration(max(d.Limit, 1))
}
