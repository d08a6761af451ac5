package decide

import (
	"slices"

	"github.com/rlserver/rlserver/internal/base/late"
	"github.com/rlserver/rlserver/limit"
)

// This file makes an owner's count agree with the answer that the client got without that owner.
//
// A slow owner may still execute a request after the fallback has answered, or after Envoy's timeout has ended the wait.
// So the node listens for the owner's reply for five more seconds. If the fallback has allowed the request and the owner
// has not charged it, the units become unpaid. If the fallback has not allowed it and the owner has charged it, they are
// given back; see giveBack. A penalty that the late owner has started stays.
//
// A node that stops waits for its corrections until --drain-timeout. A crash loses them, and no metric counts that.

const (
	maxCorrectionBytes = 32 << 20 // for all corrections that wait for an owner
	correctionBytes    = 1 << 10  // for each bucket, without its key
)

// beginCorrection reserves the memory for correcting r, and returns the function that frees it, or nil if there is none.
func (r *ownerRequest) beginCorrection() (end func()) {
	used, size := &r.e.correcting, int64(max(len(r.buckets), 1)*correctionBytes+2*len(r.data)+len(r.keys))
	if used.Add(size) > maxCorrectionBytes {
		used.Add(-size)
		return nil
	}
	return func() { used.Add(-size) }
}

// clone returns a copy of a completed request that outlasts its batch.
func (r *ownerRequest) clone() *ownerRequest {
	c := &ownerRequest{exchange: r.exchange}
	c.next, c.gate = nil, nil
	c.copyFrom(&r.check)
	copy(c.decisions, r.decisions)
	return c
}

// afterLateReply calls use with a copy of the completed request that has the owner's late reply, or its final error.
// If no such reply can come, it calls use with r at once. use must not block.
func (r *ownerRequest) afterLateReply(use func(final *ownerRequest)) {
	var end func()
	reply := late.Of(r.err)
	if reply != nil && r.outcome == outcomeUnknown {
		end = r.beginCorrection()
	}
	if end == nil {
		use(r)
		return
	}
	final := r.clone()
	if final.stage == stageFallback {
		final.stage = stageEarly // the reply is that of the first round, where a plain peek leaves no doubt
	}
	reply.Then(func(data []byte, err error) {
		defer end()
		if err == nil {
			err = final.readReply(data)
		}
		final.setOutcome(err)
		use(final)
	})
}

// chargedUnits returns the most that the owner has charged to bucket i. That is exact unless r is in doubt.
func (r *ownerRequest) chargedUnits(i int) int64 {
	switch {
	case !r.mayHaveCharged():
		return 0
	case r.req.AtMost && r.outcome == outcomeAnswered:
		return r.decisions[i].Allowed
	}
	return r.buckets[i].Request(r.req).Cost
}

// granted returns the Decision.Allowed of the whole check, or 0 if its client gets the error err.
func (k *check) granted(err error) int64 {
	if err != nil || len(k.decisions) == 0 || slices.ContainsFunc(k.decisions, isDenial) {
		return 0
	}
	return k.decisions[0].Allowed // ATMOST has only one bucket
}

// correct brings the owner's charge for the completed request to what the fallback has granted at now. The client
// must have asked for more than a peek.
func (r *ownerRequest) correct(granted, now int64) {
	if granted == 0 {
		r.giveBack()
		return
	}
	r.afterLateReply(func(final *ownerRequest) {
		counts := &final.e.counters.fallbackUnits
		for i := range final.buckets {
			allowed := allowedUnits(final.buckets[i].Request(final.req), limit.Decision{Allowed: granted})
			if final.outcome == outcomeUnknown {
				if final.req.Once && final.e.unpaidIDs.Load() < maxUnpaidIDs { // the owner can tell by the ID
					final.e.noteUnpaid(&final.check, i, allowed, now)
				} else {
					counts[UnitsUnknown].Add(uint64(allowed))
				}
				continue
			}
			charged := final.chargedUnits(i)
			if charged > allowed {
				final.lowerCharge(i, allowed, now)
				continue
			}
			counts[UnitsCharged].Add(uint64(charged))
			final.e.noteUnpaid(&final.check, i, allowed-charged, now)
		}
	})
}

// replaceLateOwner is replaceOwner for the check of a blocking call, which may have left its request in flight.
func (c *blockingCall) replaceLateOwner(k *check, now int64, cause error) error {
	m, inFlight := c.abandoned.(*remoteCheck)
	if !inFlight {
		return c.p.e.replaceOwner(k, now, cause)
	}
	return c.fallBackAndCorrect(k, now, cause, func(granted, now int64) {
		if m.parts.used == 0 {
			m.correct(granted, now)
		}
		for _, part := range m.parts.inUse() {
			part.correct(granted, now)
		}
	})
}

// fallBackAndCorrect decides k with the fallback, and calls correct when the call's requests are complete.
func (c *blockingCall) fallBackAndCorrect(k *check, now int64, cause error, correct func(granted, now int64)) error {
	c.p.e.countFallbacks(k, cause)
	err := c.p.e.fallBack(k, k.req, now, cause)
	switch granted := k.granted(err); {
	case k.req.Peek:
	case c.abandoned == nil:
		correct(granted, now)
	default:
		c.corrections = append(c.corrections, func() { correct(granted, now) })
	}
	return err
}

// wakeOrCorrect is called when the call's requests are complete, and when a call ends that has abandoned them. The
// later of the two finds woken full, and makes the corrections.
func (c *blockingCall) wakeOrCorrect() {
	select {
	case c.woken <- struct{}{}:
	default:
		<-c.woken // makes the other caller's writes visible
		for _, correct := range c.corrections {
			correct()
		}
		c.p.e.correcting.Add(-correctionBytes)
	}
}
