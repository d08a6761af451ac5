package decide

import (
	"bytes"
	"math/bits"
	"sync/atomic"

	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// remoteBucket identifies a bucket that another node owns. A cached denial stops matching when the
// policy version or the slot version changes.
type remoteBucket struct {
	ref           *policy.Ask
	policyVersion uint64 // 0 for a key of Allow
	slotVersion   uint64
}

// denial is a cached "denied" reply from a bucket's owner. Until it expires, this node denies
// matching requests without forwarding them. It is immutable.
type denial struct {
	ref           policy.Ask // the denied bucket; holds its own copies of the key and the contender
	policyVersion uint64
	slotVersion   uint64
	units         int64          // how many units the denied request needed
	decision      limit.Decision // the owner's reply
	steady        bool           // the bucket's units become available at a constant rate

	sent      int64
	expires   int64
	allowedAt int64 // when the owner would allow the request; 0 for never
	fullAt    int64

	traffic *deniedTraffic
}

// deniedTraffic is the mutable state of a cached denial. A new denial of the same bucket and cost
// inherits it, so that waiting requests and unreported counts are not lost.
type deniedTraffic struct {
	gate       gate
	unreported atomic.Int64 // denials from the cache that the owner does not know of
}

// newDenial returns the denial for an owner's reply. It shares b's key.
func newDenial(b remoteBucket, req limit.Request, decision limit.Decision, sent, now int64) denial {
	d := denial{
		ref: *b.ref, policyVersion: b.policyVersion, slotVersion: b.slotVersion, units: unitsNeeded(b.ref.Request(req)),
		decision: decision, sent: sent, expires: sent + denialTime, fullAt: now + decision.ResetMS*millisecond,
	}
	if wait := decision.WaitMS * millisecond; wait >= 0 {
		d.expires, d.allowedAt = sent+min(denialTime, wait), now+wait
	}
	d.steady = b.ref.Spec.Algorithm <= limit.LeakyBucket && b.ref.Penalty == 0 && !d.showsPause(now)
	return d
}

// showsPause reports whether the owner withholds units that the time until the bucket is full says it has.
func (d *denial) showsPause(now int64) bool {
	if d.policyVersion != 0 { // only a key can be paused
		return false
	}
	waitsLonger := d.allowedAt > 0 && d.refilled(d.allowedAt-millisecond) >= d.units
	return waitsLonger || d.refilled(now) > d.decision.Remaining
}

// refilled returns the units of a token or leaky bucket that is full at d.fullAt.
func (d *denial) refilled(now int64) int64 {
	return limit.Remaining(d.ref.Spec, &limit.Bucket{A: d.fullAt}, now)
}

func (d *denial) matches(b *remoteBucket) bool {
	return d.policyVersion == b.policyVersion && d.slotVersion == b.slotVersion && d.ref.Slot == b.ref.Slot &&
		d.ref.Spec == b.ref.Spec && d.ref.Strict == b.ref.Strict && bytes.Equal(d.ref.Key, b.ref.Key) &&
		bytes.Equal(d.ref.Contender, b.ref.Contender)
}

// covers reports whether d can answer a request for the given number of units. If that is more than
// the denied request needed, the wait is known only if the bucket refills steadily or can never
// hold that many units.
func (d *denial) covers(units int64) bool {
	return units == d.units || units > d.units && (units > d.decision.Limit || d.steady)
}

// decide returns the decision that the bucket's owner would send for req now: the cached denial,
// adjusted for the elapsed time and req's cost. Unless d covers that cost, the wait is the cached one.
func (d *denial) decide(req limit.Request, now int64) limit.Decision {
	out := d.decision
	switch units := unitsNeeded(req); {
	case units > out.Limit:
		out.WaitMS = -1
	case !d.covers(units):
		out.WaitMS = max(ceilMS(d.allowedAt-now), 1)
	case d.allowedAt > 0:
		out.WaitMS = max(ceilMS(d.allowedAt+timeToEarn(d.ref.Spec, units-d.units)-now), 1)
	}
	out.ResetMS = max(ceilMS(d.fullAt-now), out.WaitMS, 0)
	// Update the remaining units only if several were requested. While a single unit is denied, the
	// bucket is empty.
	if d.units > 1 {
		out.Remaining = d.remaining(now)
	}
	return out
}

// remaining returns the units in the bucket now. For a window algorithm it is a lower bound,
// because the owner's reply does not say when each used unit becomes available again.
func (d *denial) remaining(now int64) int64 {
	switch {
	case d.ref.Contender != nil: // the client may not take all of them
		return d.decision.Remaining
	case now >= d.fullAt:
		return d.decision.Limit
	case d.steady:
		return d.refilled(now)
	}
	return d.decision.Remaining
}

// timeToEarn returns the time in which a bucket earns units, rounded up. It cannot
// overflow, because a whole bucket refills in less than 2^63 nanoseconds.
func timeToEarn(spec limit.Spec, units int64) int64 {
	if units == 0 {
		return 0
	}
	hi, lo := bits.Mul64(uint64(units), uint64(spec.Window))
	quotient, remainder := bits.Div64(hi, lo, uint64(spec.Limit))
	return int64(quotient + min(remainder, 1))
}

func ceilMS(nanos int64) int64 { return (nanos + millisecond - 1) / millisecond }

// denialReportDelay is how long a node counts the requests that its cache denies for a key, before
// it sends the count to the key's owner.
const denialReportDelay = second

// reportDenial reports to the owner of an Allow key that the cache denied a request. A lost
// report only lowers a number in the owner's RL.TOP.
func (e *Engine) reportDenial(d *denial) {
	if d.traffic.unreported.Add(1) != 1 {
		return
	}
	e.cfg.After(denialReportDelay, func() {
		report := &owner.NoteDenied{Bucket: owner.Bucket{Ref: d.ref}, Count: d.traffic.unreported.Swap(0)}
		new(ownerRequests).sendAlone(new(ownerRequest).carry(e, report, continueWith(func() {})))
	})
}
