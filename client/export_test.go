package client

import (
	"context"
	"errors"
	"time"

	"github.com/rlserver/rlserver/internal/request/reservation"
)

// HasCachedPolicy reports whether a fallback would apply the named policy to request.
func (c *Client) HasCachedPolicy(request Request, policy string) bool {
	q, err := requestKey(request)
	return err == nil && c.policyCache.lookup(&q, c.now()).name == policy
}

// HasFetched reports whether the client has read the policy that made d.
func (c *Client) HasFetched(d Decision) bool {
	return c.policyCache.version(policyVersion{d.Policy, d.Version}) != nil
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
	lease, err := r.target.shortestLease(ctx)
	return lease, err == nil
}

// RenewByHand stops r's background renewals. The function that it returns renews r once, and returns
// the lease that the client now assumes.
func (r *Reservation) RenewByHand(ctx context.Context) func() (time.Duration, error) {
	r.hold.StopRenewing()
	manual := &target{client: r.target.client, key: r.target.key, opts: r.target.opts, lease: assumedLease}
	return func() (time.Duration, error) {
		manual.lookUpLease(ctx, time.Minute)
		err := manual.Renew(ctx)
		return manual.lease, err
	}
}

// FillUndoBudget starts undos that last until Close, so that the client has no room to refund another
// reservation whose reply was lost.
func (c *Client) FillUndoBudget() {
	for range reservation.MaxUndoing {
		reservation.Undo(c.holds, stuckTarget{&target{client: c}}, callOptions{})
	}
}

type stuckTarget struct{ *target }

func (t stuckTarget) SendEnd(context.Context, callOptions) error {
	<-t.client.ctx.Done()
	return nil
}

// CachedPolicyExpires reports whether a fallback would apply another policy to request after some time.
func (c *Client) CachedPolicyExpires(request Request, after time.Duration) bool {
	q, err := requestKey(request)
	return err == nil && c.policyCache.lookup(&q, c.now()) != c.policyCache.lookup(&q, c.now()+after)
}

// WaitingCalls returns the number of calls in all lines, and the number of lines.
func (c *Client) WaitingCalls() (calls, lines int) {
	c.lines.mu.Lock()
	defer c.lines.mu.Unlock()
	for _, line := range c.lines.places {
		calls += line.Len()
	}
	return calls, len(c.lines.places)
}

// IsRefusedBy reports whether the node at addr has refused the client's last connection.
func (c *Client) IsRefusedBy(addr string) bool {
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	cause := c.nodes.known[addr].cause.Load()
	return cause != nil && errors.Is(*cause, ErrAccess)
}
