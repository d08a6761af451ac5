package policy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/internal/base/yield"
)

// This file chooses the bucket of a policy that is written without BUCKET. The choice is stored as its BUCKET, so
// no count moves when stored policies load, and applying the Raft log does not depend on these rules.

// AssignBuckets returns set as it must be stored in v; set and keep are as for Diff. A quota without BUCKET takes
// over the bucket of the quota that it replaces, or else joins that of another plan.
func (v *View) AssignBuckets(set []*Rule, keep bool) []*Rule {
	named, placed := map[string]bool{}, map[string]*Rule{}
	for _, r := range set {
		named[r.Policy.Bucket] = true
	}
	next := v.copy() // has the quotas that stay, and those that are placed
	place := func(r *Rule) {
		placed[r.Name] = r
		if r.isQuota() {
			next.set(r)
		}
	}
	var former, open, others []*Rule
	for _, c := range paced(v.Diff(set, keep)) {
		if c.Old.isQuota() {
			next.update(next.Get(c.Name), -1)
			former = append(former, c.Old)
		}
		switch r := c.New; {
		case r == nil || !r.HasBuckets():
		case r.namesBucket || named[r.Name]:
			place(r)
		case r.isQuota():
			open = append(open, r)
		default:
			others = append(others, r)
		}
	}
	open = pairUp(former, open, signsOfSuccession(), func(old, r *Rule) bool {
		inherits := next.mayInherit(r, old)
		if inherits {
			place(r.inBucket(old.BucketName()))
		}
		return inherits
	})
	// A client's own quota comes after the plans, so that their bucket is not named after a client.
	slices.SortStableFunc(open, func(a, b *Rule) int { return len(a.list(attrClient)) - len(b.list(attrClient)) })
	meters := map[string]int{} // saves a large file one search of all policies for each quota without a plan
	if len(open) > 1 {
		for _, r := range paced(slices.AppendSeq(slices.Clone(open), next.From(""))) {
			if r.isPlan() {
				meters[r.meter()]++
			}
		}
	}
	for _, r := range paced(slices.Concat(open, others)) {
		var joined *Rule
		if r.isPlan() && meters[r.meter()] != 1 {
			joined = next.Joined(r)
		}
		place(cmp.Or(joined, next.alone(r, v.Get(r.Name))))
	}
	set = slices.Clone(set)
	for i, r := range set {
		set[i] = cmp.Or(placed[r.Name], r)
	}
	return set
}

// signsOfSuccession lists what a quota may have in common with the one that it replaces, the surest sign first.
func signsOfSuccession() []func(*Rule) string {
	return []func(*Rule) string{
		func(r *Rule) string { return r.meter() + r.audience() + r.Name },
		func(r *Rule) string { return r.meter() + r.Name },
		func(r *Rule) string { return r.meter() + r.audience() },
		func(r *Rule) string { return fmt.Sprint(r.Mode == Shadow, r.Name) },
		func(r *Rule) string { return r.counted() + r.audience() },
		func(r *Rule) string { return fmt.Sprint(r.meter(), r.ClientValues(), r.Limit) }, // its tier is renamed too
		func(r *Rule) string { return fmt.Sprint(r.meter(), r.ClientValues()) },
	}
}

// pairUp offers accept pairs of an old and a new rule with the same sign, for one kind of sign after another. A rule is
// accepted at most once. It returns the new rules that remain, and overwrites both slices.
func pairUp(olds, news []*Rule, signs []func(*Rule) string, accept func(old, next *Rule) bool) []*Rule {
	var slice yield.Slice
	for _, signOf := range signs {
		alike, paired := map[string][]*Rule{}, map[*Rule]bool{}
		for _, old := range olds {
			slice.Check()
			sign := signOf(old)
			alike[sign] = append(alike[sign], old)
		}
		news = slices.DeleteFunc(news, func(next *Rule) bool {
			slice.Check()
			if len(alike) == 0 {
				return false
			}
			sign := signOf(next)
			if len(alike[sign]) == 0 || !accept(alike[sign][0], next) {
				return false
			}
			paired[alike[sign][0]] = true
			alike[sign] = alike[sign][1:]
			return true
		})
		olds = slices.DeleteFunc(olds, func(old *Rule) bool { return paired[old] })
	}
	return news
}

// Joined returns r in the bucket of another plan, or nil if there is none or r names a BUCKET. If r is stored, only
// older plans count, so that two which were written at once do not change places.
func (v *View) Joined(r *Rule) *Rule {
	if !r.isPlan() || r.namesBucket {
		return nil
	}
	for _, plan := range v.plansFor(r) {
		isOlder := r.Version == 0 || plan.Version < r.Version
		if isOlder && !v.appliesBeside(r, plan.BucketName()) {
			return r.inBucket(plan.BucketName())
		}
	}
	return nil
}

// plansFor returns a few plans with the meter of r. Stored ones may have separate buckets, so the one that the
// clients of r have now comes first, and then the oldest.
func (v *View) plansFor(r *Rule) (plans []*Rule) {
	const enough = 16
	meter := r.meter()
	add := func(o *Rule) (more bool) {
		sameSchedule := o != nil && o.Window == r.Window && o.Anchor == r.Anchor
		mayBeAlike := sameSchedule && o.Scope == r.Scope && o.Endpoint == r.Endpoint && slices.Equal(o.Attrs, r.Attrs) && o.isPlan()
		if mayBeAlike && o.Name != r.Name && o.meter() == meter {
			plans = append(plans, o)
		}
		return len(plans) < enough
	}
	req := slices.Collect(r.combinations())[0].sampleOfClient("")
	v.Identify(req)
	for _, pick := range v.Resolve(req, nil) {
		add(pick.Rule)
	}
	current := len(plans)
	v.combinationsFor(req)(func(c *combination) bool { return add(c.rule) })
	if len(plans) == 0 {
		v.From("")(add) // only single clients may have one
	}
	slices.SortStableFunc(plans[current:], func(a, b *Rule) int { return cmp.Compare(a.Version, b.Version) })
	return plans
}

// alone returns r in a bucket that no quota of v has: that of old, which may be nil, or else one named after r.
func (v *View) alone(r, old *Rule) *Rule {
	if r.isQuota() && old.isQuota() && !v.HasSharedBucket(old) {
		return r.inBucket(old.BucketName())
	}
	name := r.Name
	for n := 2; v.sharer(name, r.Name).isQuota(); n++ {
		name = fmt.Sprintf("%.30s~%d", r.Name, n) // 30 characters fit into MaxName
	}
	return r.inBucket(name)
}

// mayInherit reports whether r may take the bucket of old, beside the policies of v that have that bucket.
func (v *View) mayInherit(r, old *Rule) bool {
	other := v.sharer(old.BucketName(), r.Name)
	switch {
	case other == nil:
		return true
	case r.inBucket(old.BucketName()).checkSharing(other) != nil:
		return false
	case r.meter()+r.audience() == old.meter()+old.audience():
		return true
	}
	own, former := r.EndpointValues(), old.EndpointValues()
	keepsEndpoint := len(own)+len(former) == 0 || len(without(own, former)) < len(own)
	return keepsEndpoint && slices.Equal(r.Attrs, old.Attrs) && !v.appliesBeside(r, old.BucketName())
}

// appliesBeside reports whether r and a policy with the bucket can match one request with the same rank, so that
// both apply.
func (v *View) appliesBeside(r *Rule, bucket string) bool {
	if r.Scope != "" || r.Mode != Enforce {
		return false
	}
	for c := range r.combinations() {
		for other := range v.combinationsFor(c.sampleOfClient("")) {
			o := other.rule
			sameBucket := o.BucketName() == bucket && o.Name != r.Name && o.Mode == Enforce
			if sameBucket && c.rank() == other.rank() && c.overlaps(other) {
				return true
			}
		}
	}
	return false
}

// sampleOfClient returns a request that meets all conditions of c. Its client is anyone, unless c names one.
func (c *combination) sampleOfClient(anyone string) *Request {
	if client := c.client(); client != nil {
		return c.sample(&Request{Client: []byte(client.text)})
	}
	return c.sample(&Request{Client: []byte(anyone)})
}

// inBucket returns r with the given BucketName.
func (r *Rule) inBucket(name string) *Rule {
	moved := *r
	moved.Policy.Bucket = name
	moved.compileKeys()
	return &moved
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

// audience describes to whom a quota applies.
func (r *Rule) audience() string {
	return fmt.Sprintf("%q%q%d%t", sorted(r.ClientValues()), sorted(r.TierValues()), r.Priority, r.Mode == Off)
}

// counted describes which units a quota counts, and for how long.
func (r *Rule) counted() string {
	return fmt.Sprintf("%q%q%q%q%v%t",
		sorted(r.EndpointValues()), r.Attrs, r.perNames(), r.Cost, r.period(), r.Mode == Shadow)
}

// meter is the same for plans that share a bucket by default. It has all that checkSharing compares for them.
func (r *Rule) meter() string {
	meter := fmt.Sprintln(r.counted(), r.Scope, r.Anchor, cmp.Or(r.Zone, "UTC"), r.Algorithm,
		r.Prefix4, r.Prefix6, r.Penalty, r.OnLoss)
	if !r.isPlan() {
		return meter + r.audience()
	}
	return meter
}
