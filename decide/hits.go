package decide

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rlserver/rlserver/decide/owner"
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

// bucket returns the bucket of h.
//
// A spec needs a limit of at least 1. A limit of 0 therefore counts in a bucket of one unit, which
// is over that limit as soon as nothing remains.
func (h *Hit) bucket() policy.Ask {
	spec := h.Spec
	if spec.Limit == 0 {
		spec = limit.Spec{Algorithm: limit.FixedWindow, Window: spec.Window, Limit: 1, Burst: 1}
	}
	return policy.Ask{Slot: HitSlot(h.Key), Key: h.Key, Spec: spec}
}

// HitSlot returns the slot of a hit's bucket. It ignores hash tags, because clients choose parts of the
// key and could otherwise put all buckets into one slot. Owners are found by this slot, so the hash
// must never change.
func HitSlot(key []byte) uint16 { return uint16(xxhash.Sum64(key) % (owner.MaxSlot + 1)) }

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
			return owner.OpSubtract, false
		}
		return owner.OpOverdraw, false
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
	c.hits.used = 0
	now := e.cfg.Clock()
	for i := range hits {
		if op, peek := plan(&hits[i]); op != opSkip {
			if err := c.startHit(i, &hits[i], op, limit.Request{Cost: hits[i].Units, Peek: peek}, now); err != nil {
				return err
			}
		}
	}
	if c.p.queue.tasks > 0 {
		c.wait(ctx, queuedBatch{c.p})
		now = e.cfg.Clock()
	}
	owned := c.confirm(now)
	if !owned && e.cfg.Forwarding == nil {
		return e.SlotLost()
	}
	for _, s := range c.hits.inUse() {
		h := &hits[s.index]
		if cause := s.failure(owned); cause == nil {
			h.setOutcome(s.decisions[0], SourceOwner, now)
		} else if err := c.hitFallback(h, s, onError, now, cause); err != nil {
			return Errorf(ErrOutcomeUnknown, "outcome unknown: a descriptor's owner is unavailable; the call may have been charged (%v)", cause)
		}
	}
	return nil
}

// hitStep is the execution of one hit.
type hitStep struct {
	ownerRequest
	index int           // the position in the caller's hits
	queue *forwardQueue // nil if this node owns the bucket

	// The caller may stop waiting before an owner's reply arrives. So for a forwarded hit, it reads
	// the outcome only if answered is set.
	answered atomic.Bool
}

func (s *hitStep) advance() {
	s.answered.Store(true)
	s.queue.advance()
}

// failure returns why the hit has no decision of its owner, or nil. owned is the result of confirm.
func (s *hitStep) failure(owned bool) error {
	switch {
	case s.queue == nil && !owned:
		return ErrSlotLost
	case s.queue != nil && !s.answered.Load():
		return errNoReply
	}
	return s.err
}

// startHit executes hit number index if this node owns its bucket, and otherwise queues it for the
// owner.
func (c *blockingCall) startHit(index int, h *Hit, op byte, req limit.Request, now int64) error {
	p, bucket := c.p, h.bucket()
	_, local, err := p.locate(bucket.Slot)
	if err != nil {
		return err
	}
	s := c.hits.next()
	s.index, s.queue = index, nil
	s.exchange = exchange{e: p.e, next: s, op: op, slot: bucket.Slot, sent: now}
	s.reset(checkOptions{req: req, charges: true, uncached: true}) // a refund writes too
	s.add(noPolicy, &bucket, 0)
	if local {
		return p.e.execute(op, s.message(), now, s.decisions)
	}
	s.queue = &p.queue
	s.answered.Store(false)
	s.ownKey(&s.buckets[0]) // the request can outlast the call
	s.encode()
	p.queue.beginTask()
	p.queue.add(&s.ownerRequest)
	return nil
}

// hitFallback sets the outcome of a hit whose owner failed with cause.
func (c *blockingCall) hitFallback(h *Hit, s *hitStep, onError policy.OnError, now int64, cause error) (err error) {
	e, bucket, req := c.p.e, h.bucket(), s.req
	if h.Subtract {
		req.Cost = 0
	}
	k := c.p.beginCheck(checkOptions{req: req})
	c.rule.OnError = onError
	if h.Shadow && e.fallbackMode(&k.check, &c.rule) == policy.OnErrorError {
		c.rule.OnError = policy.OnErrorOpen // a shadow rule must not fail the call
	}
	k.add(&c.rule, &bucket, 0)
	if s.queue == nil || h.Subtract {
		err = e.replaceOwner(&k.check, now, cause)
	} else {
		err = c.fallBackAndCorrect(&k.check, now, cause, s.correct)
	}
	h.setOutcome(k.decisions[0], SourceFallback, now)
	return err
}

// CountCall adds an Envoy call to Stats as one decision, unless neither a policy nor an exemption applied
// and none of its hits charges. checked is the result of CheckCall, or empty. allowed is the answer that
// Envoy gets, which also depends on the domain's shadow and quota modes.
func (e *Engine) CountCall(checked *Result, hits []Hit, allowed bool) {
	// Any number selects a shard.
	if checked.Rule != nil && !checked.Rule.Exempt {
		e.counters.countDecision(uint64(checked.Remaining), checked.Rule.Spec.Algorithm, allowed)
	} else if i := slices.IndexFunc(hits, func(h Hit) bool { return h.Units > 0 && !h.Subtract }); i >= 0 {
		e.counters.countDecision(uint64(hits[i].Remaining), hits[i].Spec.Algorithm, allowed)
	} else if checked.Rule != nil {
		e.counters.countDecision(0, checked.Rule.Spec.Algorithm, allowed)
	}
}
