package policy

import "github.com/rlserver/rlserver/limit"

// QuotaWindow is the shortest window of a quota: a day, in nanoseconds.
const QuotaWindow int64 = limit.QuotaTTL

// IsQuota is limit.Spec.IsQuota.
func IsQuota(spec limit.Spec) bool { return spec.IsQuota() }

// KeepsPrevious reports whether the buckets of a policy with spec keep the used units of their previous window.
func KeepsPrevious(spec limit.Spec) bool { return spec.Algorithm == limit.FixedWindow && IsQuota(spec) }

// QuotaEffect is what the change of a policy does to the used units of its quota.
type QuotaEffect uint8

// The values of QuotaEffect.
const (
	QuotaUnchanged   QuotaEffect = iota // the policy was no quota, or its units stay used for as long as before
	QuotaDeleted                        // no policy charges its buckets any more
	QuotaShortened                      // its buckets get a shorter window, or a concurrency limit
	QuotaMoved                          // the policy charges other buckets, because BUCKET, PER or a prefix differs
	QuotaRescheduled                    // its units return on other dates, by another schedule or algorithm
)

// EndsCounts reports whether the used units stop counting before their window ends.
func (e QuotaEffect) EndsCounts() bool { return e != QuotaUnchanged && e != QuotaRescheduled }

// QuotaEffect returns what c does to the buckets of c.Old. after has c and all changes that are made with it.
func (c Change) QuotaEffect(after *View) QuotaEffect {
	if c.Old == nil || !IsQuota(c.Old.Spec) {
		return QuotaUnchanged
	}
	heir := c.New
	if heir == nil || !heir.HasBuckets() {
		heir = after.sharer(c.Old.BucketName(), "")
	}
	switch {
	case heir == nil:
		return QuotaDeleted
	case heir.keyPrefix != c.Old.keyPrefix || heir.Prefix4 != c.Old.Prefix4 || heir.Prefix6 != c.Old.Prefix6:
		return QuotaMoved
	case heir.Window < c.Old.Window || !IsQuota(heir.Spec):
		return QuotaShortened
	case heir.Algorithm != c.Old.Algorithm,
		heir.Algorithm == limit.FixedWindow && !limit.SameWindows(heir.Spec, c.Old.Spec):
		return QuotaRescheduled
	}
	return QuotaUnchanged
}
