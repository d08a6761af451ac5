package decide

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// ChargeAll charges all hits if they fit into their limits, and otherwise none, as Check does. A hit
// is over if it does not fit. Hits with Subtract are always refunded, before the others. Hits with
// Shadow are charged afterwards if the call is allowed and they fit.
//
// ChargeAll waits and falls back like ChargeEach.
func (e *Engine) ChargeAll(ctx context.Context, hits []Hit, onError policy.OnError) error {
	if err := e.admit(ctx); err != nil {
		return err
	}
	wait, cancel := e.shortenWait(ctx)
	defer cancel()
	err := e.executeHits(wait, hits, onError, func(h *Hit) (op byte, peek bool) {
		if h.Subtract {
			return owner.OpSubtract, false
		}
		return opSkip, false
	})
	if err != nil {
		return err
	}
	// A limit of 0 allows no units, so its bucket is not needed.
	for i := range hits {
		if h := &hits[i]; h.Spec.Limit == 0 && !h.Subtract {
			h.setOutcome(limit.Decision{Allowed: 1, Remaining: 1}, SourceOwner, e.cfg.Clock())
		}
	}
	blocked := slices.ContainsFunc(hits, func(h Hit) bool { return h.Spec.Limit == 0 && h.denies() })
	if err := e.chargeGroups(wait, hits, blocked, onError); err != nil {
		return err
	}
	denied := slices.ContainsFunc(hits, Hit.denies)
	return e.executeHits(wait, hits, onError, func(h *Hit) (op byte, peek bool) {
		if h.Shadow && !h.Subtract && h.Spec.Limit > 0 {
			return owner.OpDecide, denied
		}
		return opSkip, false
	})
}

// denies reports whether the outcome of h denies a call of ChargeAll.
func (h Hit) denies() bool { return h.Over && !h.Shadow }

// enforced reports whether ChargeAll charges the bucket of h in its all-or-nothing step.
func (h *Hit) enforced() bool { return !h.Subtract && !h.Shadow && h.Spec.Limit > 0 }

// chargeGroups is chargeEnforced for any number of hits, although one check has at most 16 buckets
// (owner.MaxBuckets). With more hits, it peeks at all groups of 16 before it charges them. If a group
// then denies after all, the earlier groups stay charged.
func (e *Engine) chargeGroups(ctx context.Context, hits []Hit, blocked bool, onError policy.OnError) error {
	if len(hits) <= owner.MaxBuckets {
		return e.chargeEnforced(ctx, hits, blocked, onError)
	}
	for _, peek := range []bool{true, false} {
		for group := range slices.Chunk(hits, owner.MaxBuckets) {
			if err := e.chargeEnforced(ctx, group, peek || blocked, onError); err != nil {
				return err
			}
			blocked = blocked || slices.ContainsFunc(group, Hit.denies)
		}
		if blocked {
			break
		}
	}
	return nil
}

// chargeEnforced charges the buckets of all enforced hits or none, and sets the outcomes of those
// hits. If blocked is set, the call is denied anyway, so it only peeks.
func (e *Engine) chargeEnforced(ctx context.Context, hits []Hit, blocked bool, onError policy.OnError) error {
	c := e.beginCall()
	defer c.end()
	c.rule.OnError = onError
	// Every status shows the exact remainder of its bucket, which a cached denial does not have.
	req := limit.Request{Cost: 1, Peek: blocked}
	k := &c.p.beginCheck(checkOptions{req: req, charges: req.Charges(), uncached: true, separate: true}).check
	for i := range hits {
		if hits[i].enforced() {
			k.addHit(&hits[i], &c.rule)
		}
	}
	result, err := c.run(ctx, k.req,
		func(now int64) (*Result, Pending, error) { return c.p.decideCheck(k, now) },
		func(int64) (*Result, error) { return nil, ErrSlotLost })

	now := e.cfg.Clock()
	if e.cfg.Forwarding != nil && (errors.Is(err, ErrSlotLost) || ctx.Err() != nil && errors.Is(err, ctx.Err())) {
		result.Source, err = SourceFallback, c.replaceLateOwner(k, now, err)
	}
	if err != nil {
		return err
	}
	charged := !blocked && !slices.ContainsFunc(k.decisions, isDenial)
	for i := range hits {
		if h := &hits[i]; h.enforced() {
			at := k.indexOf(h.Key)
			h.setOutcome(decisionFor(h, &k.buckets[at], k.decisions[at], charged), result.Source, now)
		}
	}
	return nil
}

// addHit adds the bucket of h to the check. A check can name a bucket only once. If it has the bucket
// already, the units are added up and the smaller capacity applies.
func (k *check) addHit(h *Hit, rule *policy.Rule) {
	at := k.indexOf(h.Key)
	if at < 0 {
		at = len(k.buckets)
		k.add(rule, new(h.bucket()), 0)
	}
	bucket := &k.buckets[at]
	bucket.HasCost, bucket.Cost = true, min(bucket.Cost+h.Units, limit.MaxUnits)
	if h.Spec.Burst < bucket.Spec.Burst {
		bucket.Spec = h.Spec
	}
}

// indexOf returns the position of the bucket with the given key in k.buckets, or -1.
func (k *check) indexOf(key []byte) int {
	return slices.IndexFunc(k.buckets, func(b policy.Ask) bool { return bytes.Equal(b.Key, key) })
}

// decisionFor converts the decision d of a bucket into the decision for one of its hits. charged
// reports whether the whole call was allowed.
func decisionFor(h *Hit, bucket *policy.Ask, d limit.Decision, charged bool) limit.Decision {
	if d.Allowed > 0 && !charged {
		// The decision counts the cost as charged, but another bucket denied the call.
		d.Remaining = min(d.Remaining+bucket.Cost, d.Limit)
	}
	// Another hit for the same bucket may have had a smaller capacity.
	if more := h.Spec.Burst - bucket.Spec.Burst; more > 0 {
		if d.Remaining += more; d.Remaining >= bucket.Cost {
			d.Allowed = 1
		}
	}
	return d
}
