package policy

import "github.com/rlserver/rlserver/limit"

// earlyDivisor is the divisor of a bucket's available units that gives the most units in doubt.
const earlyDivisor = 8

// MayChargeEarly reports whether the bucket may be charged for req before the request's other buckets are known
// to allow it. available is the number of units that the bucket has before the charge. inDoubt is the number of
// units of earlier such charges that may yet be given back.
//
// The bucket must have ample room: at most an eighth of its units may be in doubt afterwards. And a give-back must
// leave no trace, which rules out a request ID, a place in a queue, and a penalty that the missing units could start.
func (a *Ask) MayChargeEarly(req limit.Request, available, inDoubt int64) bool {
	if req.ID != 0 || a.Penalty != 0 || !a.Spec.Algorithm.Refunds() {
		return false
	}
	return (inDoubt+a.Request(req).Cost)*earlyDivisor <= available+inDoubt
}

// HasSharedBucket reports whether another policy charges the buckets of r too.
func (v *View) HasSharedBucket(r *Rule) bool { return v.sharer(r.BucketName(), r.Name) != nil }
