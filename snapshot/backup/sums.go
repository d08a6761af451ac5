package backup

import (
	"cmp"
	"slices"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/state/account"
)

// addedUp returns records, which have come from one or more buckets into one, with one record for each window. A restore
// keeps the higher of two counts, so the sum must be made before it.
func addedUp(records []state.Record, now int64) (sums []state.Record) {
	slices.SortFunc(records, func(a, b state.Record) int {
		return cmp.Or(byEnd(a, b), cmp.Compare(includedBy(&b), includedBy(&a))) // the sum is billed by the highest plan
	})
	last := -1
	for _, r := range records {
		switch _, role := r.PolicyBucket(); {
		case role == account.Penalty: // the longest one stays
			sums = append(sums, r)
		case last < 0 || byEnd(sums[last], r) != 0:
			last, sums = len(sums), append(sums, r)
		case r.Spec.Algorithm == limit.FixedWindow:
			sums[last].Bucket.B = min(sums[last].Bucket.B+r.Bucket.B, limit.MaxUnits)
		default:
			sum := &sums[last]
			sum.Bucket = account.CloneBucket(sum.Spec, sum.Bucket, now)
			limit.Count(sum.Spec, &sum.Bucket, now, limit.Used(r.Spec, &r.Bucket, now))
		}
	}
	return sums
}

func includedBy(r *state.Record) int64 {
	if r.Terms != nil {
		return r.Terms.Plan.Limit
	}
	return r.Spec.Limit
}

func byEnd(a, b state.Record) int { return cmp.Compare(endOf(&a), endOf(&b)) }

// endOf returns the end of the fixed window whose units r has, without the drift of clocks, or else 0.
func endOf(r *state.Record) time.Duration {
	switch _, role := r.PolicyBucket(); {
	case role == account.Closed:
		return time.Duration(r.Bucket.A).Round(time.Minute)
	case role == account.OfPolicy && r.Spec.Algorithm == limit.FixedWindow:
		return time.Duration(r.Bucket.A + r.Spec.Window).Round(time.Minute)
	}
	return 0
}
