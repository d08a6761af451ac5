package client

import (
	"context"
	"errors"
	"time"

	"github.com/redis/rueidis"

	"github.com/rlserver/rlserver/internal/request/reservation"
)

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
	reply, err := c.command(ctx, "RL.EXPLAIN", q.subject, q.appendAttributes(nil, t.opts)...)
	if err != nil {
		return 0, err
	}
	entries, err := reply.ToArray()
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
	name, err := field(entry, "policy").ToString()
	if rueidis.IsRedisNil(err) {
		return &cachedPolicy{}, nil
	}
	// Parse errors are ignored, because they only cause the policy to be fetched again.
	id := policyVersion{name: name}
	candidates, _ := field(entry, "candidates").ToArray()
	for _, candidate := range candidates {
		if other, _ := field(candidate, "policy").ToString(); other == name {
			id.version, _ = field(candidate, "version").ToInt64()
		}
	}
	return c.fetchPolicy(ctx, id)
}

// field returns a value of a map reply, or an empty message if there is none.
func field(reply rueidis.RedisMessage, name string) *rueidis.RedisMessage {
	fields, _ := reply.AsMap()
	return new(fields[name])
}
