package policy

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/calendar"
	"github.com/rlserver/rlserver/limit"
)

// This file says when two quotas count the same thing.

// layout is what a bucket's counts mean: whose they are, and when they end. A policy with another layout would not
// find the counts, or would convert them.
type layout struct {
	per              string
	prefix4, prefix6 int
	algorithm        limit.Algorithm
	period           calendar.Period
	anchor, zone     string
}

func (r *Rule) layout() layout {
	l := layout{
		per:     strings.Join(r.perNames(), ","),
		prefix4: int(r.Prefix4), prefix6: int(r.Prefix6), algorithm: r.Algorithm, period: r.period(),
		anchor: cmp.Or(r.Anchor, calendar.DefaultAnchor), zone: cmp.Or(r.Zone, "UTC"),
	}
	if r.Spec.Calendar == nil && r.Window > QuotaWindow { // so WINDOW 7d differs from WINDOW 7d ZONE UTC
		l.anchor = "1970-01-01"
	}
	return l
}

// LayoutDifference describes an option by which r cannot read the counts of other, as in "WINDOW 1d, not WINDOW 1mo". It
// returns "" if r can read them.
func (r *Rule) LayoutDifference(other *Rule) string {
	if !r.HasBuckets() {
		return "no bucket"
	}
	word := r.otherLayout(other)
	if word == "" {
		return ""
	}
	return r.layoutOption(word) + ", not " + other.layoutOption(word)
}

// Reads reports whether r has the windows of a count that was charged with spec, under any billing date.
func (r *Rule) Reads(spec limit.Spec) bool {
	own := r.Spec
	if r.takesAnchors() && spec.Calendar != nil {
		anchor := []byte(calendar.DefaultAnchor)
		own.Calendar, spec.Calendar = calendar.WithAnchor(own.Calendar, anchor), calendar.WithAnchor(spec.Calendar, anchor)
	}
	return limit.SameWindows(own, spec)
}

// otherLayout returns the first option that gives other another layout than r, or "" if there is none.
func (r *Rule) otherLayout(other *Rule) (word string) {
	switch a, b := r.layout(), other.layout(); {
	case a == b:
		return ""
	case a.period != b.period:
		return "WINDOW"
	case a.algorithm != b.algorithm:
		return "ALGO"
	case a.per != b.per:
		return "PER"
	case a.prefix4 != b.prefix4:
		return "PREFIX4"
	case a.prefix6 != b.prefix6:
		return "PREFIX6"
	case r.Anchor != other.Anchor:
		return "ANCHOR"
	}
	return "ZONE"
}

// meter returns a text that is equal for quotas that count the same thing. Limits and penalties say what follows from a
// count, and are no part of it. A plan's count goes with its client, but a pool belongs to its audience.
func (r *Rule) meter() string {
	if r.isPlan() {
		return r.counted() + "\x00"
	}
	return r.counted() + r.audience() + "\x00"
}

// counted describes which units a quota counts, and for how long.
func (r *Rule) counted() string {
	var attrs []string
	for _, a := range r.described().Attrs {
		attrs = append(attrs, a.Name+"="+a.Pattern)
	}
	l := r.layout()
	return fmt.Sprintf("%s %d %d %d %d %d %s %s %q %s %t %q%q\x00", l.per, l.prefix4, l.prefix6, l.algorithm, l.period.Months,
		l.period.Length, l.anchor, l.zone, r.Scope, r.Cost, r.Mode == Shadow, sorted(r.EndpointValues()), sorted(attrs))
}

// meterKey sorts the quotas of a view by what they count, and then by their buckets.
func (r *Rule) meterKey() string { return r.meter() + sharerKey(r.BucketName(), r.Name) }

// counting yields the quotas whose meterKey begins with prefix, from the key prefix+from on.
func (v *View) counting(prefix, from string) iter.Seq[*Rule] {
	return func(yield func(*Rule) bool) {
		if !v.quotas.isEmpty() {
			rulesIn(v.quotas).Ascend(prefix+from, func(key string, r *Rule) bool { return strings.HasPrefix(key, prefix) && yield(r) })
		}
	}
}

// bucketsOf yields the buckets of the quotas with a meter, sorted by name.
func (v *View) bucketsOf(meter string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for from := ""; ; {
			bucket := ""
			for r := range v.counting(meter, from) {
				bucket = r.BucketName()
				break
			}
			if bucket == "" || !yield(bucket) {
				return
			}
			from = bucket + "\x01"
		}
	}
}

// described returns p with a digest in place of a packed list, as the history has it.
func (p *Policy) described() *Policy {
	if p.ranges == nil {
		return p
	}
	return p.WithValues(p.ranges.String())
}

// audience describes to whom a quota applies.
func (r *Rule) audience() string {
	return fmt.Sprintf("%q%q", sorted(r.described().ClientValues()), sorted(r.TierValues()))
}

// bucketsBeside returns the buckets of the quotas that apply to a request together with r, because neither is more specific.
func (v *View) bucketsBeside(r *Rule) map[string]bool {
	buckets := map[string]bool{}
	if !r.stacks() || r.Mode != Enforce {
		return buckets
	}
	names := func(r *Rule) [2]bool { return [2]bool{r.list(attrClient) != nil, r.list(attrTier) != nil} }
	for c := range r.combinations() {
		for _, pick := range v.Resolve(c.sampleOfClient(""), nil) {
			o := pick.Rule
			if o.isQuota() && o.Name != r.Name && o.Priority == r.Priority && names(o) == names(r) {
				buckets[o.BucketName()] = true
			}
		}
	}
	return buckets
}

func (r *Rule) isQuota() bool { return r != nil && IsQuota(r.Spec) }

// isPlan reports whether r, which may be nil, is a quota whose count belongs to one client. Other quotas are pools,
// and one tier must not drain the pool of another.
func (r *Rule) isPlan() bool {
	if !r.isQuota() || r.Mode == Shadow || r.Fair != nil {
		return false
	}
	perUser := slices.ContainsFunc(r.Per, isUser) && r.list(attrClient) == nil // two clients may both have a user 1
	return r.CountsBy(attrClient) || r.CountsBy(PerAPIKey) || perUser
}

// mayBePlan reports whether r is a pool for each value of an attribute such as org. That may be the customer who has the
// plan, or a group whose members have different plans.
func (r *Rule) mayBePlan() bool {
	if r.isPlan() || r.Mode == Shadow || r.Fair != nil || r.list(attrClient) != nil || r.CountsBy(attrTier) {
		return false
	}
	return slices.ContainsFunc(r.Per, func(name string) bool {
		return builtinName(name) == "" && name != address.Attr && !isIP(name) && !r.FromTarget(name)
	})
}
