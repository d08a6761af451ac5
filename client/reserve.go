package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"

	"github.com/rlserver/rlserver/internal/base/background"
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

// target is the reservation.Target that sends the calls of one reservation to the servers.
type target struct {
	// These fields are constant once begin has returned.
	client *Client
	key    decisionKey
	opts   callOptions  // the reservation's request ID and estimated costs
	local  *localCharge // nil unless the Local fallback allowed the request

	sent atomic.Bool // a call was attempted, so a server may have recorded the reservation

	// Once begin has returned, only Lease and Renew use these fields.
	lease   time.Duration // how long the server keeps the reservation without a renewal
	known   bool          // lease was looked up, and no renewal has been denied since
	refused bool          // the server refused the lease lookup with ErrAccess, so it is not repeated
}

// begin decides the request, and starts renewing it if it is allowed. If it is not allowed but a
// server may have charged it, begin undoes that charge in the background.
func (t *target) begin(ctx context.Context, now time.Duration) (*Reservation, error) {
	c := t.client
	d, uncertain, err := t.send(ctx, t.opts)
	if err != nil {
		d, t.local, err = c.fallBack(ctx, &t.key, t.opts, now, err)
	}
	r := &Reservation{Decision: d, target: t}
	switch {
	case d.Allowed:
		t.opts.ownCost = t.opts.ownCost || t.opts.atMost
		t.opts.cost, t.opts.atMost = d.Granted, false
		t.lease = t.key.firstLease(d.Window)
		r.hold = reservation.Start(c.holds, t, t.opts, c.start.Add(now), t.lease)
	case uncertain:
		undo := callOptions{
			id: t.opts.id, end: true, apiKey: t.opts.apiKey, query: t.opts.query, attrCosts: t.opts.attrCosts.Zeroed(),
		}
		reservation.Undo(c.holds, t, undo)
	}
	return r, err
}

// send sends the call that begins, renews or ends the reservation, within Options.Timeout. The
// request ID prevents a double charge, so send retries once if no server answered and time remains.
// uncertain reports whether the node that owns the key may have executed an attempt without
// answering.
func (t *target) send(ctx context.Context, opts callOptions) (d Decision, uncertain bool, err error) {
	c := t.client
	if ctx.Err() != nil {
		return d, false, unavailable(ctx.Err())
	}
	if c.nodes.upCount.Load() == 0 {
		return d, false, c.nodes.lastFailure()
	}
	t.sent.Store(true)
	ctx, cancel := context.WithTimeout(ctx, c.options.Timeout)
	defer cancel()
	d, err = c.askServer(ctx, &t.key, opts, c.now())
	uncertain = retriable(err) || d.Source == FellBack
	if retriable(err) && ctx.Err() == nil {
		d, err = c.askServer(ctx, &t.key, opts, c.now())
	}
	if opts.end {
		c.denials.remove(&t.key)
	}
	return d, uncertain, err
}

// retriable reports whether a call that failed with err can succeed if it is repeated.
func retriable(err error) bool { return errors.Is(err, ErrUnavailable) }

// Settle tells the server to end the reservation with the final costs in opts, even if a fallback
// allowed the request. The server charges the cost once, whether or not it knows the request ID. If
// no server answers, Settle returns an allowed fallback decision, or an error with the Fail
// fallback.
func (t *target) Settle(ctx context.Context, opts callOptions) (Decision, error) {
	c := t.client
	if t.local != nil {
		c.local.settle(t.local, t.local.policy.costOf(&t.key, opts), c.now())
	}
	if c.ctx.Err() != nil {
		return Decision{}, ErrClosed
	}
	opts.end = true
	first := background.Now()
	d, _, err := t.send(ctx, opts)
	switch {
	case err == nil:
		return d, nil
	case !t.sent.Load():
		// No server was up during the whole reservation, so none holds its units and a retry is not
		// needed.
	case retriable(err):
		reservation.RetryEnd(c.holds, t, opts, first)
	default:
		t.Report(reservation.EndFailed, err)
	}
	if _, fallback := c.fallbackFor(&t.key, opts); fallback == Fail || !retriable(err) {
		return Decision{}, err
	}
	return Decision{Allowed: true, Granted: opts.cost, Source: FellBack, Cause: err}, nil
}

// SendEnd implements reservation.Target. opts.end is already set.
func (t *target) SendEnd(ctx context.Context, opts callOptions) error {
	_, _, err := t.send(ctx, opts)
	return err
}

// Report passes a failure to Events.ReservationFailed.
func (t *target) Report(failure reservation.Failure, cause error) {
	options := &t.client.options
	action := "renew"
	switch failure {
	case reservation.RenewFailed:
	case reservation.TooOld:
		cause = fmt.Errorf("it is older than MaxHold (%s)", options.MaxHold)
	case reservation.Abandoned:
		cause = errors.New("it was dropped without Settle or Release")
	case reservation.EndFailed:
		action = "end"
	case reservation.NoRoom:
		action, cause = "end", unavailable(cause)
	}
	options.Events.ReservationFailed(t.key.subject, fmt.Errorf("cannot %s the reservation: %w", action, cause))
}

// assumedLease is how long the client assumes that a policy keeps a reservation without renewal,
// until it has looked up the real time. Requests that end within a third of assumedLease cause
// no lookup.
const assumedLease = time.Second

var errRenewalDenied = errors.New("the server no longer holds its units, and the limit is reached")

// firstLease returns the lease to assume for a reservation until it is looked up. window is the Window
// of the decision that allowed the request.
func (q *decisionKey) firstLease(window time.Duration) time.Duration {
	switch {
	case !q.policies:
		return reservation.LeaseOf(q.limit.Algorithm == Concurrency, q.limit.Window)
	case window > 0:
		return min(assumedLease, window)
	}
	return assumedLease
}

// Lease looks up the shortest lease of the reservation's policies. It repeats the last result if the
// reservation uses no policies, the lease is already known, or the server has refused access.
func (t *target) Lease(ctx context.Context) time.Duration {
	// The lookup must end early enough for the caller to renew a lease of the assumed length.
	t.lookUpLease(ctx, reservation.RenewPause(min(t.lease, assumedLease)))
	return t.lease
}

// lookUpLease sets t.lease, unless it is known. After a failure, it is at most assumedLease.
func (t *target) lookUpLease(ctx context.Context, timeout time.Duration) {
	if !t.key.policies || t.known || t.refused {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	lease, err := t.shortestLease(ctx)
	if err != nil {
		lease = min(t.lease, assumedLease)
	}
	t.lease = lease
	t.known, t.refused = err == nil, errors.Is(err, ErrAccess)
}

// Renew implements reservation.Target.
func (t *target) Renew(ctx context.Context) error {
	d, _, err := t.send(ctx, t.opts)
	switch {
	case err != nil:
		return err
	case d.Source == FellBack:
		return d.Cause
	case !d.Allowed:
		// The reservation may have expired because a policy has a shorter lease now, so look up the
		// lease again.
		t.known = false
		return errRenewalDenied
	}
	return nil
}

// shortestLease returns the shortest lease of the reservation's policies. It uses RL.EXPLAIN,
// because a decision names only one policy.
func (t *target) shortestLease(ctx context.Context) (time.Duration, error) {
	c, q := t.client, &t.key
	entries, err := c.command(ctx, "RL.EXPLAIN", q.subject, q.appendAttributes(nil, t.opts)...).ToArray()
	if err != nil {
		return 0, err
	}
	lease := reservation.IDLease
	for _, entry := range entries {
		policy, err := c.decidingPolicy(ctx, entry)
		if err != nil {
			return 0, err
		}
		lease = min(lease, reservation.LeaseOf(policy.limit.Algorithm == Concurrency, policy.limit.Window))
	}
	return lease, nil
}

// decidingPolicy returns the policy of one entry in the reply of RL.EXPLAIN. It returns an empty
// policy if the entry has none.
func (c *Client) decidingPolicy(ctx context.Context, entry rueidis.RedisMessage) (*cachedPolicy, error) {
	var r replyReader // its errors are ignored, because they only cause the policy to be fetched again
	fields := r.fields(entry)
	if name := fields.values["policy"]; name.IsNil() {
		return &cachedPolicy{}, nil
	}
	id := policyVersion{name: fields.text("policy")}
	for _, item := range fields.array("candidates") {
		if candidate := r.fields(item); candidate.text("policy") == id.name {
			id.version = candidate.integer("version")
		}
	}
	return c.fetchPolicy(ctx, id)
}
