package limit

// tokenBucket holds up to Burst units and gains Limit units per Window. At most Burst +
// Limit*T/Window units pass in any interval T. A client that sends requests continuously gets
// exactly that number, rounded down.
//
// Bucket.A and Bucket.B encode the time at which the bucket is full; see gcra.go.
var tokenBucket = algorithm{
	name:      "token-bucket",
	used:      gcraUsed,
	waitFor:   gcraWaitFor,
	fullIn:    gcraFullIn,
	take:      gcraTake,
	refund:    gcraRefund,
	release:   gcraRelease,
	add:       gcraAdd,
	giveBack:  gcraGiveBack,
	withUsage: gcraWithUsage,
}

// decideTokens is a faster decidePlain for the most common case: a token bucket with an unchanged spec
// and no IDs, and a request without AtMost.
func decideTokens(spec *Spec, b *Bucket, now, cost int64, peek bool, d *Decision) (changed bool) {
	var used wide // time until the bucket is full, in 1/Limit ns; each used unit adds Window
	fullIn := int64(0)
	d.Limit, d.Remaining = spec.Burst, spec.Burst
	if distance := b.A - now; distance >= 0 {
		used, fullIn = product(distance, spec.Limit).plus64(b.B), roundUp(distance, b.B)
		d.Remaining = max(spec.Burst-used.ceilQuo(spec.Window), 0)
	}
	switch {
	case cost == 0:
		d.Allowed = 1
	case cost <= d.Remaining:
		ns, fraction := used.plus(product(cost, spec.Window)).quoRem(spec.Limit)
		d.Allowed, d.Remaining, fullIn = 1, d.Remaining-cost, roundUp(ns, fraction)
		if changed = !peek; changed {
			b.A, b.B, b.C = now+ns, fraction, 0
		}
	case cost > spec.Burst:
		d.WaitMS = never
	default:
		d.WaitMS = toMS(used.minus(product(spec.Burst-cost, spec.Window)).ceilQuo(spec.Limit))
	}
	d.ResetMS = toMS(fullIn)
	return changed
}
