package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/rlserver/rlserver/internal/request/reservation"
)

// Reservation is a request in flight. It holds an estimated cost, and the units of Concurrency
// limits, until Settle or Release ends it. It is safe for concurrent use.
//
// The client renews the reservation in the background for at most Options.MaxHold, and releases it
// if it is garbage collected. Canceling a context does not end it, so interrupted work can still be
// settled.
type Reservation struct {
	Decision // whether the request may start

	target *target
	hold   *reservation.Hold[callOptions, Decision] // nil if nothing was reserved
}

// Reserve is like Allow for a request whose cost is known only afterwards, or that holds units of a
// Concurrency limit. It charges estimate, unless a Cost option overrides it. If the error is nil,
// check Reservation.Allowed, and call Settle or Release when the work is done.
//
// Reserve uses neither cached denials nor prefetched units. It does not work with LeakyBucket.
func (c *Client) Reserve(ctx context.Context, key string, limit Limit, estimate int64, options ...Option) (*Reservation, error) {
	if err := limit.validate(); err != nil {
		return nil, err
	}
	if limit.Algorithm == LeakyBucket {
		return nil, fmt.Errorf("%w: Reserve works with every Algorithm except %s", ErrInvalid, LeakyBucket)
	}
	return c.reserve(ctx, decisionKey{subject: key, limit: limit}, callOptions{cost: estimate}.with(options))
}

// ReserveCheck is like Reserve, but takes the limits from the server's policies that match request.
// To reserve one request and 4,000 tokens, pass an estimate of 1 and AttrCost("tokens", 4000).
// An estimate of 1 stands for one request, so its price applies. AtMost cannot be combined with
// AttrCost or Request.Attrs.
func (c *Client) ReserveCheck(ctx context.Context, request Request, estimate int64, options ...Option) (*Reservation, error) {
	q, err := requestKey(request)
	if err != nil {
		return nil, err
	}
	return c.reserve(ctx, q, request.callOptions(estimate).with(options))
}

func (c *Client) reserve(ctx context.Context, q decisionKey, opts callOptions) (*Reservation, error) {
	if opts.peek {
		decision, err := c.decide(ctx, q, opts)
		if err != nil {
			return nil, err
		}
		return &Reservation{Decision: decision}, nil
	}
	// Refuse a partial grant (AtMost) with attributes. Any attribute may hold a cost, which a
	// renewal or Release would charge in full even if only part of it was granted.
	_, attrs := q.cutAddress()
	if opts.atMost && (opts.attrCosts != nil || attrs != "") {
		return nil, fmt.Errorf("%w: a reservation cannot combine AtMost with AttrCost or Request.Attrs", ErrInvalid)
	}
	opts.id = rand.Text()
	if err := q.validate(opts); err != nil {
		return nil, err
	}
	t := &target{client: c, key: q, opts: opts}
	began := c.now()
	r, err := t.begin(ctx, began)
	if err != nil {
		return nil, err
	}
	if c.options.Events.Decided != nil {
		c.options.Events.Decided(r.Decision, c.now()-began)
	}
	return r, nil
}

// Settle ends the reservation with the request's total cost, and returns the bucket's new state. A
// lower cost than the estimate returns units. A higher cost is always charged, even if it puts the
// bucket into debt. The only option with an effect is AttrCost, which replaces the estimate for one
// attribute. Without options, cost also replaces the request's price. With AttrCost, a cost of 1
// stands for one request, so its price still applies.
//
// Settle works even if ctx is done, and returns within Options.Timeout. If no server answers, the
// client retries in the background for five seconds. The decision's Source is then FellBack, or the
// error is ErrUnavailable with the Fail fallback. If a cost is out of range, Settle acts like Release
// and returns ErrInvalid.
//
// If no server was up during the whole request, none holds its units. The client then neither
// retries nor calls Events.ReservationFailed.
//
// Only the first Settle or Release has an effect, and later calls repeat its result. Both do nothing
// for a denied request.
func (r *Reservation) Settle(ctx context.Context, cost int64, options ...Option) (Decision, error) {
	h := r.hold
	if h == nil {
		return r.Decision, nil
	}
	opts := h.Estimate
	opts.cost, opts.attrCosts = cost, opts.with(options).attrCosts
	opts.ownCost = opts.ownCost || len(options) == 0
	if invalid := r.target.key.validate(opts); invalid != nil {
		_, err := h.End(ctx, h.Estimate)
		return Decision{}, errors.Join(invalid, err)
	}
	return h.End(ctx, opts)
}

// Release is like Settle with the estimated costs. It frees the units of Concurrency limits, but
// rate limits stay charged. Defer it after Reserve, so that the reservation also ends after a panic.
func (r *Reservation) Release(ctx context.Context) error {
	if r.hold == nil {
		return nil
	}
	_, err := r.hold.End(ctx, r.hold.Estimate)
	return err
}
