package policy

import (
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/limit"
)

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

// unlimited is the value of OVERAGE that stands for limit.UnlimitedOverage.
const unlimited = "unlimited"

func overageWord() Word {
	return Word{
		Name: "OVERAGE", Field: "overage", Values: 1, Number: true,
		Help: "is how many units a client may use beyond a quota's LIMIT. The value is a number or `" + unlimited + "`",
		Set: func(p *Policy, values [][]byte) error {
			if strings.EqualFold(string(values[0]), unlimited) {
				p.Overage = limit.UnlimitedOverage
				return nil
			}
			n, err := strconv.ParseInt(string(values[0]), 10, 64)
			if err != nil || n < 0 || n > limit.MaxUnits {
				return invalidf("OVERAGE", "must be an integer between 0 and %d, or %s, got %s", int64(limit.MaxUnits), unlimited, quote(values[0]))
			}
			p.Overage = n
			return nil
		},
		Get: func(p *Policy) [][]string {
			if p.Overage == limit.UnlimitedOverage {
				return [][]string{{unlimited}}
			}
			return valueIf(p.Overage != 0, strconv.FormatInt(p.Overage, 10))
		},
	}
}

// onlyOverage reports whether p is a plan without included units. Its LIMIT 0 makes no block.
func (p *Policy) onlyOverage() bool {
	return p.Limit == 0 && p.Overage != 0 && !p.Exempt && !p.HasPrice
}

// CheckWords returns an *Error if the words that were just set in p lack one that Compile would take for 0.
func (p *Policy) CheckWords() error {
	if p.onlyOverage() && !p.Block {
		return invalidf("OVERAGE", "needs a LIMIT, which may be 0 for a plan without included units")
	}
	return nil
}

// compileOverage adds OVERAGE to the spec. It refuses the word where its units could not be billed.
func compileOverage(r *Rule) error {
	switch most := limit.MaxUnits - r.Limit; {
	case r.Overage == 0:
		return nil
	case r.Algorithm != limit.FixedWindow:
		return invalidf("OVERAGE", "needs ALGO fixed-window, the only algorithm whose windows can be billed; got %s", r.Algorithm)
	case !KeepsPrevious(r.Spec):
		return invalidf("OVERAGE", "needs a WINDOW of 1d or more, because a shorter one is not kept after its end; got %s", r.WindowText())
	case r.Overage < limit.UnlimitedOverage || r.Overage > most:
		return invalidf("OVERAGE", "must be between 0 and %d with this LIMIT, or %s, got %d", most, unlimited, r.Overage)
	case r.Limit == 0 && r.Burst != 0:
		return invalidf("BURST", "cannot be used with LIMIT 0 and OVERAGE; got %d", r.Burst)
	case r.Strict():
		return invalidf("OVERAGE", "cannot be used with ONLOSS empty, which would bill units that nobody has used")
	case r.Overage == limit.UnlimitedOverage && r.Penalty != 0:
		return invalidf("OVERAGE", "cannot be %s with PENALTY, because no request would start the penalty", unlimited)
	}
	r.Spec.Limit = r.Limit
	r.Spec = r.Spec.WithOverage(r.Overage)
	return nil
}

// PerWindow returns the units per window that replies and headers report: LIMIT and OVERAGE together.
func (r *Rule) PerWindow() int64 { return r.Limit + r.Spec.Overage() }

// allowsLess reports whether r denies sooner than other, or else includes fewer units.
func (r *Rule) allowsLess(other *Rule) bool {
	return r.PerWindow() < other.PerWindow() || r.PerWindow() == other.PerWindow() && r.Limit < other.Limit
}
