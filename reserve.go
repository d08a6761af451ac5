package rlserver

import (
	"context"
	"crypto/rand"
	"maps"
	"runtime"
	"time"

	"github.com/rlserver/rlserver/internal/decide"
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

	hold    *hold // nil if nothing was reserved
	cleanup runtime.Cleanup
}

// Reserve is like Allow for a request whose cost is known only afterwards, or that holds
// units of a concurrency limit. It charges estimate, unless a Cost option overrides it.
// If the error is nil, check Reservation.Allowed, and call Settle or Release when the
// work is done. Reserve does not work with limit.LeakyBucket.
func (s *Server) Reserve(ctx context.Context, key string, l Limit, estimate int64, options ...Option) (*Reservation, error) {
	return s.holds.reserve(ctx, keyTarget{s, key, l}, newCallOptions(estimate, options))
}

// ReserveCheck is like Reserve, but uses the policies that match r. To reserve one request
// and 4,000 tokens, pass an estimate of 1 and AttrCost("tokens", 4000).
func (s *Server) ReserveCheck(ctx context.Context, r Request, estimate int64, options ...Option) (*Reservation, error) {
	// Copy the caller's map, because renewing the reservation reads it after this call returns.
	r.Attrs = maps.Clone(r.Attrs)
	return s.holds.reserve(ctx, policyTarget{s, r}, newCallOptions(estimate, options))
}

func (g *holdGroup) reserve(ctx context.Context, t target, o callOptions) (*Reservation, error) {
	o.req.ID, _ = decide.ParseID([]byte(rand.Text())) // cannot fail: rand.Text has a valid ID length
	h := &hold{group: g, target: t, estimate: o}
	d, err := h.begin(ctx)
	if err != nil {
		return nil, err
	}
	r := &Reservation{Decision: d}
	if h.stopRenewing != nil {
		r.hold, r.cleanup = h, runtime.AddCleanup(r, (*hold).abandon, h)
	}
	return r, nil
}

// Settle ends the reservation with the request's total cost, and returns the bucket's new state. A
// lower cost than the estimate returns units. A higher cost is always charged, even if it puts the
// bucket into debt. The only option with an effect is AttrCost, which replaces the estimate for one
// attribute.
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
	r.cleanup.Stop()
	// Keep r reachable until Stop has returned. Otherwise the garbage collector could treat the
	// reservation as dropped and release it.
	runtime.KeepAlive(r)
	o := r.hold.estimate
	o.req.Cost, o.attrCosts = cost, o.with(options).attrCosts
	return r.hold.end(context.WithoutCancel(ctx), o)
}

// Release is like Settle with the estimated costs. It frees the units of concurrency
// limits, but rate limits stay charged. Defer it after Reserve, so that the reservation
// also ends after a panic.
func (r *Reservation) Release(ctx context.Context) error {
	if r.hold == nil {
		return nil
	}
	_, err := r.Settle(ctx, r.hold.estimate.req.Cost)
	return err
}

// keyTarget makes a reservation charge the bucket of one key. Reserve uses it.
type keyTarget struct {
	server *Server
	key    string
	limit  Limit
}

func (t keyTarget) decide(ctx context.Context, o callOptions) (Decision, error) {
	return t.server.allow(ctx, t.key, t.limit, o)
}

func (t keyTarget) lease(callOptions) time.Duration {
	return leaseOf(t.limit.Algorithm, t.limit.Window)
}

func (keyTarget) withCost(o callOptions, units int64) callOptions { return Cost(units)(o) }

// policyTarget makes a reservation charge the buckets of the policies that match a request.
// ReserveCheck uses it.
type policyTarget struct {
	server  *Server
	request Request
}

func (t policyTarget) decide(ctx context.Context, o callOptions) (Decision, error) {
	return t.server.check(ctx, &t.request, o)
}

func (t policyTarget) lease(o callOptions) time.Duration {
	shortest := time.Duration(limit.InFlightTTL)
	for _, rule := range t.rules(o) {
		shortest = min(shortest, leaseOf(rule.Algorithm, time.Duration(rule.Window)))
	}
	return shortest
}

func (t policyTarget) withCost(o callOptions, units int64) callOptions {
	for _, rule := range t.rules(o) {
		if _, ok := t.request.Attrs[rule.Cost]; ok || o.attrCosts.find(rule.Cost) != nil {
			o = AttrCost(rule.Cost, units)(o)
		}
	}
	return Cost(units)(o)
}

// rules returns the policies that currently apply, including shadow policies. It skips blocks, as the
// end of a reservation does.
func (t policyTarget) rules(o callOptions) (rules []*policy.Rule) {
	b := t.server.buffers.Get().(*requestBuffer)
	defer t.server.release(b)
	about := b.request(&t.request, o.attrCosts)
	about.Endpoint = policy.RequestEndpoint(about.Endpoint)
	about.Now, about.IgnoreBlocks = t.server.node.Now(), true
	for _, pick := range t.server.node.Policies().View().Resolve(about, nil) {
		for _, rule := range []*policy.Rule{pick.Rule, pick.Shadow} {
			if rule != nil {
				rules = append(rules, rule)
			}
		}
	}
	return rules
}

// leaseOf returns how long a bucket keeps a reservation that is not renewed.
func leaseOf(algorithm limit.Algorithm, window time.Duration) time.Duration {
	if algorithm == limit.Concurrency {
		return window
	}
	return time.Duration(limit.InFlightTTL)
}
