package client

import "time"

// localCharge records what the Local fallback charged for a reservation.
type localCharge struct {
	policy   cachedPolicy
	bucket   decisionKey
	holder   *localBucket // of a Concurrency limit
	units    int64
	refilled time.Duration // earliest Client.now at which a rate limit can have refilled these units
}

// charge decides q with the Local fallback, which enforces the policy's limit divided by the fleet
// size, and stores the result in d. For an allowed reservation, it returns the record that settle
// needs to correct the charge. Otherwise it returns nil.
func (s *localLimiter) charge(d *Decision, q *decisionKey, policy *cachedPolicy, opts callOptions, now time.Duration) *localCharge {
	bucket, callCost := policy.bucketKey(q), opts.cost
	opts.cost = policy.costOf(q, opts)
	var holder *localBucket
	if policy.limit.Algorithm == Concurrency {
		holder = s.acquire(d, bucket, policy.limit, opts, now)
	} else {
		s.decide(d, bucket, policy.limit, opts, now)
	}
	units := d.Granted
	if d.Allowed && !opts.atMost {
		// Like the server, report the call's own cost as granted, even if the policy charged the
		// value of a cost attribute.
		d.Granted = callCost
	}
	if !d.Allowed || opts.id == "" {
		return nil
	}
	// settle must not refund units that the bucket has already refilled. Assume that this
	// reservation's units refill first, because earlier reservations may still be refunded in full.
	refilled := now + nanoseconds(float64(units)*s.refillTime(policy.limit))
	return &localCharge{policy: *policy, bucket: bucket, holder: holder, units: units, refilled: refilled}
}

// acquire is like decide for a Concurrency limit. It needs no leases, because the holders are in
// this process. A call without an ID takes no units, because it would never release them.
func (s *localLimiter) acquire(d *Decision, bucket decisionKey, limit Limit, opts callOptions, now time.Duration) *localBucket {
	s.mu.Lock()
	defer s.mu.Unlock()
	key, b := s.bucket(bucket, limit, now)
	d.Limit = max(1, limit.Units/s.fleetSize)
	d.Remaining = max(0, d.Limit-b.held)
	switch {
	case opts.minCost() > limit.Units:
		d.Wait = Never
	case now < key.pausedUntil && opts.minCost() > 0:
		d.Wait = roundUp(key.pausedUntil - now)
		d.Reset, d.Remaining = d.Wait, 0
	case opts.minCost() > d.Remaining:
		d.Wait, d.Reset = closedWait, closedWait
	default:
		d.Allowed, d.Granted = true, min(opts.cost, d.Remaining)
		d.Remaining -= d.Granted
		if opts.id != "" && d.Granted > 0 {
			b.held += d.Granted
		}
	}
	return b
}

// settle ends a reservation that the Local fallback allowed. For a Concurrency limit, it releases
// the units. For a rate limit, it changes the charge to cost, but refunds only the units that cannot
// have been refilled yet.
func (s *localLimiter) settle(charge *localCharge, cost int64, now time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if charge.holder != nil {
		charge.holder.held -= charge.units
		return
	}
	limit := charge.policy.limit
	change := max(float64(cost-charge.units)*s.refillTime(limit), -float64(max(0, charge.refilled-now)))
	_, b := s.bucket(charge.bucket, limit, now)
	b.fullAt = now + nanoseconds(float64(max(0, b.fullAt-now))+change)
}
