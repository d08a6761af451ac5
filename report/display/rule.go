package display

import (
	"fmt"
	"strings"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// Rule returns a one-line summary of a policy: its limit, how it assigns buckets, and which
// requests it matches.
func Rule(r *policy.Rule) string {
	var b strings.Builder
	b.WriteString(Limit(r))
	if r.Expires != 0 {
		fmt.Fprintf(&b, ", until %s", Time(r.Expires))
	}
	if where := Conditions(r); where != "" {
		fmt.Fprintf(&b, "; for %s", where)
	}
	if r.Scope != "" && !r.Exempt {
		fmt.Fprintf(&b, "; scope %s", r.Scope)
	}
	return b.String() + Priority(r)
}

// Priority returns the end of a policy's description, which is empty for the default priority.
func Priority(r *policy.Rule) string {
	switch r.Priority {
	case 0:
		return ""
	case policy.MaxPriority:
		return "; highest priority"
	}
	return fmt.Sprintf("; priority %d", r.Priority)
}

// Limit describes a policy's limit and how it assigns buckets.
func Limit(r *policy.Rule) string {
	if !r.HasBuckets() {
		return Amount(r)
	}
	return Amount(r) + ", " + Counting(r)
}

// Amount says how much a policy allows, or what it does in place of a limit.
func Amount(r *policy.Rule) string {
	switch {
	case r.Blocks():
		return "block"
	case r.HasPrice:
		return "price " + Count(r.Price)
	case r.Exempt && r.Scope == "":
		return "exempt from all limits, not from blocks"
	case r.Exempt:
		return "exempt from scope " + r.Scope
	}
	var b strings.Builder
	if r.Algorithm == limit.Concurrency {
		fmt.Fprintf(&b, "%s at once, lease %s", Count(r.Limit), r.WindowText())
	} else {
		fmt.Fprintf(&b, "%s per %s", Count(r.Limit), r.WindowText())
	}
	if r.Anchor != "" {
		fmt.Fprintf(&b, " from %s", r.Anchor)
	}
	if r.Zone != "" {
		fmt.Fprintf(&b, " in %s", r.Zone)
	}
	if r.Cost != "" {
		fmt.Fprintf(&b, ", cost from %s", r.Cost)
	}
	switch {
	case r.Overage != 0:
		fmt.Fprintf(&b, ", overage %s", Overage(r.Overage))
	case r.Spec.Burst != r.Limit:
		fmt.Fprintf(&b, ", burst %s", Count(r.Spec.Burst))
	}
	return b.String()
}

// Counting describes the algorithm and the buckets of a policy that has buckets.
func Counting(r *policy.Rule) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %s", r.Algorithm, describePer(r.Per))
	if r.Fair != nil {
		fmt.Fprintf(&b, ", fair by %s", strings.Join(r.Fair, " and "))
	}
	if name := r.BucketName(); name != r.Name {
		fmt.Fprintf(&b, ", bucket %s", name)
	}
	if r.Prefix4 != 0 {
		fmt.Fprintf(&b, ", IPv4 by /%d", r.Prefix4)
	}
	if r.Prefix6 != 0 {
		fmt.Fprintf(&b, ", IPv6 by /%d", r.Prefix6)
	}
	if r.Penalty != 0 {
		fmt.Fprintf(&b, ", penalty %s", limit.FormatWindow(r.Penalty))
	}
	if r.Prefetch {
		b.WriteString(", prefetched")
	}
	return b.String()
}

// MaxTakeovers is how many of a scope's takeovers an explanation names.
const MaxTakeovers = 3

// Takeover describes an element of policy.Explanation.Takeovers. The text continues the word "with".
func Takeover(t policy.NearMiss, winner *policy.Rule) string {
	return fmt.Sprintf("%s, %s would apply in place of %s", t.Missed, t.Rule.Name, winner.Name)
}

// Spec describes the limit of a key of RL.ALLOW, or of a domain's rule.
func Spec(s limit.Spec) string {
	text := fmt.Sprintf("%s per %s", Count(s.Limit), limit.FormatWindow(s.Window))
	if s.Burst != s.Limit {
		text += ", burst " + Count(s.Burst)
	}
	return text + ", " + s.Algorithm.String()
}

// Overage returns the value of a policy's OVERAGE.
func Overage(units int64) string {
	if units == limit.UnlimitedOverage {
		return "unlimited"
	}
	return Count(units)
}

// Conditions lists the conditions of a policy. It returns "" if the policy matches all requests.
func Conditions(r *policy.Rule) string { return strings.Join(r.Conditions(), ", ") }

// describePer describes a policy's PER fields, which determine the requests that share a bucket.
func describePer(per []string) string {
	switch {
	case per == nil:
		return "per client"
	case len(per) == 0:
		return "one shared bucket"
	}
	return "per " + strings.Join(per, " and ")
}
