package decide

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// Hit is one descriptor of an Envoy call: the units to add to a bucket, and the outcome.
type Hit struct {
	Key      []byte     // must begin with a 0 byte, which separates it from the buckets of policies
	Spec     limit.Spec // Limit and Burst may be 0
	Units    int64      // 0 to limit.MaxUnits; 0 only reads the bucket
	Subtract bool       // refund Units instead of charging them
	Shadow   bool       // the hit is counted, but never denies the call

	// The engine sets the remaining fields.

	Over      bool  // the bucket is over its limit; never set with Subtract
	Remaining int64 // the units left after the call
	ResetMS   int64 // until the bucket is full or its fixed window ends; after a denial, until a retry passes
	Source    Source
}

// bucket returns the bucket of h. Its slot ignores hash tags, because clients choose parts of the
// key and could otherwise put all buckets into one slot. Owners are found by this slot, so the hash
// must never change.
//
// A spec needs a limit of at least 1. A limit of 0 therefore counts in a bucket of one unit, which
// is over that limit as soon as nothing remains.
func (h *Hit) bucket() BucketRef {
	spec := h.Spec
	if spec.Limit == 0 {
		spec = limit.Spec{Algorithm: limit.FixedWindow, Window: spec.Window, Limit: 1, Burst: 1}
	}
	return BucketRef{Slot: uint16(xxhash.Sum64(h.Key) % (MaxSlot + 1)), Key: h.Key, Spec: spec}
}

// setOutcome fills in the outcome of h from the decision d of its bucket.
func (h *Hit) setOutcome(d limit.Decision, source Source, now int64) {
	h.Over, h.Remaining, h.ResetMS, h.Source = d.Allowed == 0, d.Remaining, d.ResetMS, source
	if h.Over && d.WaitMS > 0 {
		h.ResetMS = d.WaitMS
	}
	if h.Spec.Limit == 0 {
		h.Over, h.Remaining = h.Over || h.Units > 0 || d.Remaining == 0, 0
	}
	h.Over = h.Over && !h.Subtract
	if h.ResetMS == 0 && (h.Spec.Algorithm == limit.FixedWindow || h.Spec.Limit == 0) {
		h.ResetMS = (h.Spec.Window - now%h.Spec.Window + millisecond - 1) / millisecond
	}
}

// ChargeEach charges every hit by itself and in order, even beyond its limit. A hit is over if its
// bucket has used more than the limit afterwards. All specs must be fixed windows.
//
// ChargeEach asks all owners at the same time. It waits for at most three quarters of the time until
// ctx's deadline. If an owner has not answered by then, onError decides, or by default --on-error.
// After an error, some hits may have been charged. The caller adds the call to Stats with CountCall.
func (e *Engine) ChargeEach(ctx context.Context, hits []Hit, onError policy.OnError) error {
	if err := e.admit(ctx); err != nil {
		return err
	}
	ctx, cancel := e.shortenWait(ctx)
	defer cancel()
	return e.executeHits(ctx, hits, onError, func(h *Hit) (op byte, peek bool) {
		if h.Subtract {
			return opSubtract, false
		}
		return opOverdraw, false
	})
}

// shortenWait returns a context that ends after three quarters of the time until ctx's deadline. The
// last quarter is left for the fallback decision to reach the caller.
func (e *Engine) shortenWait(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok || e.cfg.Forwarding == nil {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, time.Until(deadline)/4*3) //nolint:forbidigo // contexts run on the process's clock, not on Config.Clock
}

// opSkip is returned instead of an operation for a hit that executeHits must leave alone.
const opSkip byte = 0

// executeHits executes hits independently of each other, and sets their outcomes. plan returns the
// operation for a hit, and whether it must not charge.
func (e *Engine) executeHits(ctx context.Context, hits []Hit, onError policy.OnError, plan func(*Hit) (op byte, peek bool)) error {
	c := e.beginCall()
	defer c.end()
	b, now := &c.hits, e.cfg.Clock()
	b.steps.used, b.remote = 0, b.remote[:0]
	for i := range hits {
		if op, peek := plan(&hits[i]); op != opSkip {
			if err := c.startHit(i, &hits[i], op, limit.Request{Cost: hits[i].Units, Peek: peek}, now); err != nil {
				return err
			}
		}
	}
	if len(b.remote) > 0 {
		c.forwardHits(ctx)
		now = e.cfg.Clock()
	}
	owned := c.confirm(now)
	if !owned && e.cfg.Forwarding == nil {
		return e.SlotLost()
	}
	for _, s := range b.steps.inUse() {
		var cause error
		switch {
		case s.local && !owned:
			cause = ErrSlotLost
		case s.local:
		case !s.answered.Load():
			cause = errNoReply
		default:
			cause = s.err
		}
		h := &hits[s.index]
		if cause == nil {
			h.setOutcome(s.decision[0], SourceOwner, now)
		} else if err := e.hitFallback(h, s.wire.req.Peek, onError, now, cause); err != nil {
			return errorf(ErrOutcomeUnknown, "outcome unknown: a descriptor's owner is unavailable; the call may have been charged (%v)", cause)
		}
	}
	return nil
}

// startHit executes hit number index if this node owns its bucket, and otherwise queues it for the
// owner.
func (c *blockingCall) startHit(index int, h *Hit, op byte, req limit.Request, now int64) error {
	e, b := c.p.e, &c.hits
	s := b.steps.next()
	s.index, s.wire.policies, s.wire.req, s.wire.buckets = index, true, req, append(s.wire.buckets[:0], h.bucket())
	slot := s.wire.buckets[0].Slot
	// If an earlier hit for the slot is queued, queue this one too. Otherwise it could overtake that
	// hit if this node has gained the slot since.
	queued := slices.ContainsFunc(b.remote, func(earlier *hitStep) bool { return earlier.wire.buckets[0].Slot == slot })
	s.local = !queued && c.usedSlots.add(e.cfg.Ownership, slot)
	switch {
	case s.local:
		return e.executeHit(op, s.wire.buckets, req, now, s.decision[:])
	case e.cfg.Forwarding == nil:
		return NotServed(slot)
	}
	s.data = s.wire.append(s.data[:0], op)
	s.answered.Store(false)
	b.remote = append(b.remote, s)
	return nil
}

// executeHit executes opDecide, opOverdraw or opSubtract on one bucket that this node owns. bucket and
// out have one element each.
func (e *Engine) executeHit(op byte, bucket []BucketRef, req limit.Request, now int64, out []limit.Decision) error {
	if op == opSubtract {
		if _, _, _, err := e.cfg.PolicyBuckets.RefundPolicy(bucket[0].Slot, bucket[0].Key, req.Cost, now); err != nil {
			return err
		}
		req.Cost = 0
	}
	req.Overdraw = op == opOverdraw
	_, err := e.cfg.PolicyBuckets.DecideAll(bucket, req, now, out)
	return err
}

// hitFallback sets the outcome of a hit whose owner failed with cause.
func (e *Engine) hitFallback(h *Hit, peek bool, onError policy.OnError, now int64, cause error) error {
	mode, bucket, req := cmp.Or(onError, e.cfg.Forwarding.OnError), h.bucket(), limit.Request{Cost: h.Units, Peek: peek}
	if h.Subtract {
		req.Cost = 0
	}
	if h.Shadow && mode == policy.OnErrorError {
		mode = policy.OnErrorOpen // a shadow rule must not fail the call
	}
	e.countFallback(mode, cause)
	d, err := e.fallback(mode, &bucket, req, now, cause)
	h.setOutcome(d, SourceFallback, now)
	return err
}

// CountCall adds an Envoy call to Stats as one decision, unless none of its hits charges. allowed is
// the answer that Envoy gets, which also depends on the domain's shadow and quota modes.
func (e *Engine) CountCall(hits []Hit, allowed bool) {
	if i := slices.IndexFunc(hits, func(h Hit) bool { return h.Units > 0 && !h.Subtract }); i >= 0 {
		e.counters.countDecision(uint64(hits[i].Remaining), hits[i].Spec.Algorithm, allowed) // any number selects a shard
	}
}
