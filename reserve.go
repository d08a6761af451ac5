package rlserver

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"time"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/request/reservation"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// Reservation is a request in flight. It holds an estimated cost, and the units of
// concurrency limits, until Settle or Release ends it. It is safe for concurrent use.
//
// The server renews the reservation in the background for at most Options.MaxHold, and
// releases it if it is garbage collected. Canceling a context does not end it, so
// interrupted work can still be settled. A failed renewal is logged.
type Reservation struct {
	Decision // whether the request may start

	hold *reservation.Hold[callOptions, Decision] // nil if nothing was reserved
}

// Reserve is like Allow for a request whose cost is known only afterwards, or that holds
// units of a concurrency limit. It charges estimate, unless a Cost option overrides it.
// If the error is nil, check Reservation.Allowed, and call Settle or Release when the
// work is done. Reserve does not work with limit.LeakyBucket.
func (s *Server) Reserve(ctx context.Context, key string, l Limit, estimate int64, options ...Option) (*Reservation, error) {
	t := &target{server: s, limit: l, estimate: newCallOptions(estimate, options)}
	t.decide = func(ctx context.Context, o callOptions) (Decision, error) { return s.allow(ctx, key, l, o) }
	return t.begin(ctx)
}

// ReserveCheck is like Reserve, but uses the policies that match r. To reserve one request
// and 4,000 tokens, pass an estimate of 1 and AttrCost("tokens", 4000). An estimate of 1 stands for
// one request, so its price applies. The reservation stays with the client that r.APIKey selects
// now, even if the key is revoked meanwhile.
func (s *Server) ReserveCheck(ctx context.Context, r Request, estimate int64, options ...Option) (*Reservation, error) {
	// Copy the caller's map, because renewing the reservation reads it after this call returns.
	r.Attrs = maps.Clone(r.Attrs)
	s.resolveKey(&r)
	t := &target{server: s, request: &r, estimate: newCallOptions(estimate, options)}
	t.decide = func(ctx context.Context, o callOptions) (Decision, error) { return s.check(ctx, &r, o) }
	return t.begin(ctx)
}

// resolveKey replaces r.APIKey by its hash and its client. It leaves an invalid r for check to refuse.
func (s *Server) resolveKey(r *Request) {
	if r.APIKey == "" || len(r.APIKey) > policy.MaxAPIKey || r.Client == "" {
		return
	}
	about := policy.Request{APIKey: []byte(r.APIKey), UnverifiedClient: true}
	found, err := s.node.Ops().View().Recognize(&about)
	if err != nil {
		return
	}
	if found {
		r.Client, r.keyHash = string(about.Client), about.KeyHash
	}
	r.APIKey = ""
}

// Settle ends the reservation with the request's total cost, and returns the bucket's new state. A
// lower cost than the estimate returns units. A higher cost is always charged, even if it puts the
// bucket into debt. The only option with an effect is AttrCost, which replaces the estimate for one
// attribute. Without options, cost also replaces the request's price. With AttrCost, a cost of 1
// stands for one request, so its price still applies.
//
// Settle works even if ctx has ended. If the owner does not answer, Settle returns
// ErrOutcomeUnknown or ErrNotExecuted, and the server retries in the background for five
// seconds. If a cost is out of range, Settle acts like Release and returns ErrInvalid.
//
// Only the first Settle or Release has an effect, and later calls repeat its result. Both
// do nothing for a denied request.
func (r *Reservation) Settle(ctx context.Context, cost int64, options ...Option) (Decision, error) {
	if r.hold == nil {
		return r.Decision, nil
	}
	o := r.hold.Estimate
	o.req.Cost, o.attrCosts = cost, o.with(options).attrCosts
	o.ownCost = o.ownCost || len(options) == 0
	return r.hold.End(ctx, o)
}

// Release is like Settle with the estimated costs. It frees the units of concurrency
// limits, but rate limits stay charged. Defer it after Reserve, so that the reservation
// also ends after a panic.
func (r *Reservation) Release(ctx context.Context) error {
	if r.hold == nil {
		return nil
	}
	_, err := r.hold.End(ctx, r.hold.Estimate)
	return err
}

// retryPause is the pause before a failed call to renew or end a reservation is repeated.
const retryPause = 500 * time.Millisecond

func newHoldGroup(maxHold time.Duration) *reservation.Group {
	return &reservation.Group{
		Tasks:           background.NewGroup(),
		MaxHold:         cmp.Or(maxHold, reservation.DefaultMaxHold),
		ReportAtMaxHold: true,
		RenewRetryPause: retryPause,
		EndRetryPause:   func() time.Duration { return retryPause },
		Retriable:       retriable,
	}
}

func retriable(err error) bool {
	return errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrNotExecuted)
}

// target is the reservation.Target that charges the bucket of one key, or the buckets of the policies
// that match a request. It is constant once begin has returned.
type target struct {
	server   *Server
	decide   func(context.Context, callOptions) (Decision, error)
	limit    Limit       // set by Reserve
	request  *Request    // set by ReserveCheck
	estimate callOptions // the ID and the reserved costs
}

// begin decides the reservation's request. If it is allowed, begin starts renewing the reservation.
// If it is not allowed, but a node that did not answer may have charged it, begin undoes that
// charge in the background by ending the request with cost 0.
func (t *target) begin(ctx context.Context) (*Reservation, error) {
	t.estimate.req.ID, _ = decide.ParseID([]byte(rand.Text())) // cannot fail: rand.Text has a valid ID length
	began := background.Now()
	d, err := t.decide(ctx, t.estimate)
	atMost := t.estimate.req.AtMost
	t.estimate.req.AtMost = false
	r := &Reservation{Decision: d}
	switch {
	case t.estimate.req.Peek:
	case d.Allowed:
		if atMost {
			t.estimate = t.withCost(d.Granted)
		}
		r.hold = reservation.Start(t.server.holds, t, t.estimate, began, 0) // Lease is cheap, so assume none
	case d.Source == SourceFallback || errors.Is(err, ErrOutcomeUnknown):
		reservation.Undo(t.server.holds, t, t.withCost(0))
	}
	if err != nil {
		return nil, err
	}
	return r, nil
}

// Renew implements reservation.Target.
func (t *target) Renew(ctx context.Context) error {
	d, err := t.decide(ctx, t.estimate)
	switch {
	case d.Source == SourceFallback:
		return errors.New("the owner did not answer")
	case err == nil && !d.Allowed:
		return errors.New("the bucket no longer holds its units, and the limit is reached")
	}
	return err
}

// Settle ends the reservation with the final costs in o. If they are invalid, it uses the estimated
// costs and returns ErrInvalid.
func (t *target) Settle(ctx context.Context, o callOptions) (Decision, error) {
	d, err := t.end(ctx, o)
	if errors.Is(err, ErrInvalid) {
		_, _ = t.end(ctx, t.estimate)
	}
	return d, err
}

func (t *target) end(ctx context.Context, o callOptions) (Decision, error) {
	o.req.End = true
	first := background.Now()
	ctx, cancel := context.WithTimeout(ctx, reservation.EndRetryTime)
	defer cancel()
	d, err := t.decide(ctx, o)
	if retriable(err) {
		reservation.RetryEnd(t.server.holds, t, o, first)
	}
	return d, err
}

// SendEnd implements reservation.Target.
func (t *target) SendEnd(ctx context.Context, o callOptions) error {
	o.req.End = true
	_, err := t.decide(ctx, o)
	return err
}

// Report logs a failure.
func (t *target) Report(failure reservation.Failure, cause error) {
	s := t.server
	switch failure {
	case reservation.RenewFailed:
		s.log.Warn("cannot renew a reservation", "err", cause)
	case reservation.TooOld:
		s.log.Warn("stopped renewing a reservation that is older than MaxHold", "max-hold", s.holds.MaxHold)
	case reservation.Abandoned:
		s.log.Warn("releasing a reservation that was dropped without Settle or Release")
	case reservation.NoRoom:
		// Every request can fail this way during an outage, so log only one per second.
		if second := background.Now().Unix(); s.noRoomLogged.Swap(second) == second {
			return
		}
		fallthrough
	case reservation.EndFailed:
		s.log.Warn("cannot end a reservation; its estimate may stay charged", "err", cause)
	}
}

// Lease implements reservation.Target.
func (t *target) Lease(context.Context) time.Duration {
	if t.request == nil {
		return reservation.LeaseOf(t.limit.Algorithm == limit.Concurrency, t.limit.Window)
	}
	shortest := reservation.IDLease
	for _, rule := range t.rules() {
		shortest = min(shortest, reservation.LeaseOf(rule.Algorithm == limit.Concurrency, time.Duration(rule.Window)))
	}
	return shortest
}

// withCost returns the estimate with the cost for every bucket set to units.
func (t *target) withCost(units int64) callOptions {
	o := Cost(units)(t.estimate)
	for _, rule := range t.rules() {
		if _, ok := t.request.Attrs[rule.Cost]; ok || o.attrCosts.Find(rule.Cost) != nil {
			o = AttrCost(rule.Cost, units)(o)
		}
	}
	return o
}

// rules returns the policies that currently apply, including shadow policies. It skips blocks, as the
// end of a reservation does.
func (t *target) rules() (rules []*policy.Rule) {
	if t.request == nil {
		return nil
	}
	b := t.server.buffers.Get().(*requestBuffer)
	defer t.server.release(b)
	if b.fill(t.request, t.estimate.attrCosts) != nil {
		return nil // no policy has seen such a request
	}
	about := &b.request.About
	about.Endpoint = policy.RequestEndpoint(about.Endpoint)
	about.Now, about.IgnoreBlocks = t.server.node.Now(), true
	view := t.server.node.Ops().View()
	view.Identify(about)
	for _, pick := range view.Resolve(about, nil) {
		for _, rule := range []*policy.Rule{pick.Rule, pick.Shadow} {
			if rule != nil {
				rules = append(rules, rule)
			}
		}
	}
	return rules
}
