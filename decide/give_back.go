package decide

import (
	"errors"

	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

const (
	// A give-back that was not executed is repeated for about ten seconds.
	giveBackRetries = 40
	giveBackPause   = 250 * millisecond

	// refundMargin is how long a refund may take to reach its owner.
	refundMargin = second
)

// giveBack is the return of one bucket's charge. It undoes the charge by its TakeID, which is exact and needs no reply
// to the charge. If there is none, or the owner no longer knows it, it refunds what that reply shows as charged.
//
// Only a check with a request ID or with several owners has a TakeID. The owner knows it for two seconds, unless the
// slot moves. Until the give-back arrives, the units count, and can cause the denial of other requests.
//
// The units stay charged if they would need a refund, and one of these holds:
//
//   - The request has an ID, because another call with that ID may have been allowed.
//   - The bucket is a leaky bucket, or it is strict and has no fixed window.
//   - The bucket belongs to a quota whose fixed window ends within refundMargin.
type giveBack struct {
	charge  *ownerRequest // a clone
	index   int           // of the bucket
	units   int64
	retries int
	end     func() // see beginCorrection
}

// newTakeID returns an ID under which an owner records a charge.
func (e *Engine) newTakeID() state.TakeID { return state.TakeID{By: e.node.ID, N: e.lastCharge.Add(1)} }

// nameReservation gives a TakeID to the only request of a check with a request ID. A refund cannot replace that,
// because only the owner knows whether this is the ID's first and only call.
func (r *ownerRequest) nameReservation() {
	if r.req.ID != 0 && r.charges && !r.req.End && !r.keyed {
		r.id = r.e.newTakeID()
	}
}

// giveBack returns what the completed request may have charged, because its client was not allowed. It does not wait.
func (r *ownerRequest) giveBack() {
	if !r.mayHaveCharged() {
		return
	}
	for i := range r.buckets {
		bucket, units := &r.buckets[i], r.chargedUnits(i)
		if units == 0 && r.req.ID == 0 {
			continue
		}
		if r.local && r.hasTakeID() && r.e.Serves(bucket.Slot) && r.e.cfg.Store.GiveBack(r.id, bucket.Slot, bucket.Key, r.sent) {
			r.e.counters.countGiveBack(GiveBackReturned, units)
		} else if g := r.newGiveBack(i, units); g != nil {
			g.undo()
		}
	}
	r.givenBack = true
}

// refundExcess returns some of the units that the owner's reply shows as charged to bucket i.
func (r *ownerRequest) refundExcess(i int, units int64) {
	if g := r.newGiveBack(i, units); g != nil {
		g.refund()
	}
}

// newGiveBack counts the units as lost and returns nil if there is no memory.
func (r *ownerRequest) newGiveBack(i int, units int64) *giveBack {
	end := r.beginCorrection()
	if end == nil {
		r.e.counters.countGiveBack(GiveBackLost, units)
		return nil
	}
	return &giveBack{charge: r.clone(), index: i, units: units, end: end}
}

func (g *giveBack) finish(fate GiveBackFate) {
	g.charge.e.counters.countGiveBack(fate, g.units)
	g.end()
}

func (g *giveBack) undo() {
	if !g.charge.hasTakeID() {
		g.ifCharged(g.refund)
		return
	}
	undo := &owner.GiveBack{Bucket: owner.InSlot(g.charge.buckets[g.index].Slot), Message: *g.charge.message()}
	undo.Message.Buckets = undo.Message.Buckets[g.index : g.index+1]
	undo.Message.Request.Peek = false // an early charge without a reply is still at stageEarly
	g.send(undo, func() {
		switch {
		case undo.Err != nil:
			g.ifCharged(func() { g.retry(undo.Err, g.undo) })
		case undo.Lost == 0:
			g.finish(GiveBackReturned)
		default:
			g.ifCharged(g.refund)
		}
	})
}

// ifCharged waits for the reply to the charge. It calls next, unless that shows that there is nothing to return.
func (g *giveBack) ifCharged(next func()) {
	g.charge.afterLateReply(func(final *ownerRequest) {
		if !final.mayHaveCharged() {
			g.end()
			return
		}
		g.charge, g.units = final, final.chargedUnits(g.index)
		next()
	})
}

func (g *giveBack) refund() {
	charge, bucket := g.charge, &g.charge.buckets[g.index]
	ending := charge.e.cfg.Clock()+refundMargin >= g.refundableUntil()
	switch {
	case charge.outcome == outcomeUnknown:
		g.finish(GiveBackUnknown)
	case ending && !policy.KeepsPrevious(bucket.Spec):
		g.finish(GiveBackExpired)
	case ending || charge.req.ID != 0 || !mayRefund(bucket):
		g.finish(GiveBackLost)
	default:
		refund := &owner.Refund{Bucket: owner.Bucket{Name: bucket.Key, Ref: *bucket}, Units: g.units}
		if !charge.keyed {
			refund.Name, refund.Rule = nil, noPolicy
		}
		g.send(refund, func() {
			if refund.Err != nil {
				g.retry(refund.Err, g.refund)
			} else {
				g.finish(GiveBackReturned)
			}
		})
	}
}

// mayRefund reports whether a refund can stand in for undoing a charge. Except in a fixed window, it can free a
// unit slightly too early, which a strict bucket must never do.
func mayRefund(bucket *policy.Ask) bool {
	return bucket.Spec.Algorithm == limit.FixedWindow || bucket.Spec.Algorithm.Refunds() && !bucket.Strict
}

// refundableUntil returns the earliest time at which the charge has refilled, or its window has ended. From then on,
// a refund would return the units of other requests.
func (g *giveBack) refundableUntil() int64 {
	left := min(g.charge.decisions[g.index].ResetMS, 2*limit.MaxWindow/millisecond) * millisecond
	if spec := &g.charge.buckets[g.index].Spec; spec.Algorithm == limit.SlidingWindow {
		left -= spec.Window // the bucket is full when the next window ends
	}
	return g.charge.sent + left
}

// retry repeats a step that has failed with err, but only if it certainly had no effect.
func (g *giveBack) retry(err error, step func()) {
	switch {
	case !errors.Is(err, ErrNotExecuted) && !errors.Is(err, ErrStarting):
		g.finish(GiveBackUnknown)
	case g.retries == giveBackRetries:
		g.finish(GiveBackLost)
	default:
		g.retries++
		g.charge.e.cfg.After(giveBackPause, step)
	}
}

// send sends op to the bucket's present owner, and calls done after its reply, even if that is late.
func (g *giveBack) send(op owner.Operation, done func()) {
	r := new(ownerRequest)
	r.carry(g.charge.e, op, continueWith(func() { r.afterLateReply(func(*ownerRequest) { done() }) }))
	r.returns = true
	new(ownerRequests).sendAlone(r)
}
