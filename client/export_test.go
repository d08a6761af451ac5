package client

import (
	"context"
	"time"
)

// HasCachedPolicy reports whether a fallback would apply the named policy to request.
func (c *Client) HasCachedPolicy(request Request, policy string) bool {
	q := requestKey(request)
	return c.policyCache.lookup(&q, c.now()).name == policy
}

// HasNode reports whether the client is connected, or trying to connect, to addr.
func (c *Client) HasNode(addr string) bool {
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	return c.nodes.known[addr] != nil
}

// NodesUp returns the number of nodes that the client counts as reachable.
func (c *Client) NodesUp() int32 { return c.nodes.upCount.Load() }

// ShortestLease returns the shortest lease of r's policies, which determines how often r is renewed.
func (r *Reservation) ShortestLease(ctx context.Context) (time.Duration, bool) {
	lease, err := r.hold.shortestLease(ctx, time.Hour)
	return lease, err == nil
}

// RenewByHand stops r's background renewals. The function that it returns renews r once, and returns
// the lease that the client now assumes. It repeats a lease lookup that times out on a busy machine.
func (r *Reservation) RenewByHand(ctx context.Context) func() (time.Duration, error) {
	r.hold.stopRenewing()
	manual := renewer{hold: r.hold, lease: assumedLease}
	return func() (time.Duration, error) {
		for range 20 {
			manual.lookUpLease(ctx)
		}
		err := manual.renew(ctx)
		return manual.lease, err
	}
}

// FillUndoBudget pretends that maxUndoing reservations are being retried, so that the client has no
// room to refund another reservation whose reply was lost.
func (c *Client) FillUndoBudget() { c.ending.Store(maxUndoing) }
