package policy

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"sync"
)

// This file chooses the bucket of a policy that is written without BUCKET. The choice is stored as its BUCKET, so
// no count moves when stored policies load, and applying the Raft log does not depend on these rules.

// Counts tells AssignBuckets of the counts in the cluster. Its methods may block.
type Counts interface {
	// Former returns the quotas that have left their buckets, the latest first.
	Former() []Former
	// Used reports whether a bucket of the quota has a count, in its current window or in one that is still kept.
	Used(quota *Rule) (bool, error)
}

// placement is one run of AssignBuckets.
type placement struct {
	counts Counts
	before *View
	after  *View            // has the policies that stay, and the quotas that are placed
	placed map[string]*Rule // by name
	named  map[string]bool  // the values of BUCKET in the write
	past   func() *past
}

// AssignBuckets returns set as it must be stored in v; set and keep are as for Diff. A stored quota without BUCKET keeps
// its bucket, and a new one continues a count of the same thing. It fails with an *Error if a used bucket would change its
// meaning or lose a plan, and with the errors of counts.
func (v *View) AssignBuckets(set []*Rule, keep bool, counts Counts) ([]*Rule, error) {
	p := &placement{counts: counts, before: v, after: v.copy(), placed: map[string]*Rule{}, named: map[string]bool{}}
	changes := v.Diff(set, keep)
	p.past = sync.OnceValue(func() *past { return newPast(changes, counts.Former()) })
	written := map[string]*Rule{}
	for _, r := range set {
		written[r.Name], p.named[r.Policy.Bucket] = r, true
	}
	var stored, open, followers []*Rule
	for _, c := range paced(changes) {
		if c.Old != nil {
			p.after.update(c.Old, -1)
		}
		switch r := c.New; {
		case r == nil || !r.HasBuckets():
		case p.follows(r, written, keep):
			followers = append(followers, r)
		case r.namesBucket:
			p.place(r)
		case c.Old.isQuota():
			stored = append(stored, r.InBucket(c.Old.BucketName()))
		default:
			open = append(open, r)
		}
	}
	leaving, err := p.keepBuckets(stored)
	if err != nil {
		return nil, err
	}
	if err := p.placeNew(append(open, leaving...)); err != nil {
		return nil, err
	}
	for _, r := range followers {
		named := cmp.Or(p.placed[r.Policy.Bucket], v.Get(r.Policy.Bucket))
		p.place(r.InBucket(named.BucketName()))
	}
	set = slices.Clone(set)
	for i, r := range paced(set) {
		if placed := p.placed[r.Name]; placed != nil {
			if err := p.check(placed, r.namesBucket); err != nil {
				return nil, err
			}
			set[i] = placed
		}
	}
	return set, nil
}

func (p *placement) place(r *Rule) {
	p.placed[r.Name] = r
	if r.isQuota() {
		p.after.set(r)
	}
}

// follows reports whether the BUCKET of r is the name of no bucket, but of a policy whose bucket may have another name.
func (p *placement) follows(r *Rule, written map[string]*Rule, keep bool) bool {
	name := r.Policy.Bucket
	named := written[name]
	switch {
	case name == "" || p.before.sharer(name, "") != nil, named != nil && named.namesBucket:
		return false
	case named == nil && keep:
		named = p.before.Get(name)
	}
	return named != nil && named.HasBuckets() && named.isQuota() == r.isQuota()
}

// keepBuckets places the successors of stored quotas, which are given in the buckets of those. It returns the ones that
// do not fit there, and may leave because they have no count to lose.
func (p *placement) keepBuckets(rules []*Rule) (leaving []*Rule, _ error) {
	var changed []*Rule
	for _, r := range paced(rules) { // of the policies in a bucket, those that have not changed stay
		if old := p.before.Get(r.Name); r.sharesLike(old) {
			p.place(r)
		} else {
			changed = append(changed, r)
		}
	}
	for _, r := range paced(changed) {
		old, other := p.before.Get(r.Name), p.after.sharer(r.BucketName(), r.Name)
		var err error
		switch {
		case r.otherLayout(old) != "":
			err = p.keepsLayout(r, old)
		case old.Mode == Shadow && r.isPlan(): // a shadow's count is no bill, but that of the other plans is
		case r.checkSharing(other) != nil:
			err = p.refuseIfUsed(old, r, func() string { return r.misfit(other) })
		default:
			p.place(r)
			continue
		}
		if err != nil {
			return nil, err
		}
		leaving = append(leaving, r)
	}
	return leaving, nil
}

// placeNew places the policies that have no bucket to keep.
func (p *placement) placeNew(rules []*Rule) error {
	quotas := slices.DeleteFunc(slices.Clone(rules), func(r *Rule) bool { return !r.isQuota() })
	// The first quota of a new bucket gives it its name, so the order must depend on nothing but the set.
	turn := func(r *Rule) int {
		switch {
		case p.named[r.Name]:
			return 0
		case p.past().deleted[r.Name] != nil:
			return 1
		case r.list(attrClient) == nil:
			return 2
		}
		return 3
	}
	slices.SortFunc(quotas, func(a, b *Rule) int { return cmp.Or(turn(a)-turn(b), cmp.Compare(a.Name, b.Name)) })
	for _, r := range paced(quotas) {
		bucket, err := p.continued(r)
		if err != nil {
			return err
		}
		if bucket == "" {
			bucket = p.ownBucket(r)
		}
		p.place(r.InBucket(bucket))
	}
	for _, r := range paced(rules) {
		if !r.isQuota() {
			p.place(r.InBucket(p.ownBucket(r)))
		}
	}
	return nil
}

// continued returns the bucket whose counts the new quota r continues, or "" if there is none. It fails if only an option
// such as PENALTY keeps r from a used one.
func (p *placement) continued(r *Rule) (bucket string, err error) {
	var beside map[string]bool
	if r.isPlan() {
		beside = p.after.bucketsBeside(r)
	}
	for _, buckets := range p.candidates(r) {
		var misfit *Rule
		for bucket := range buckets {
			switch other := p.after.sharer(bucket, ""); {
			case other == nil && p.mayResume(r, bucket):
				return bucket, nil
			case other == nil, !r.isPlan(), beside[bucket]:
			case r.InBucket(bucket).checkSharing(other) == nil:
				return bucket, nil
			default:
				misfit = cmp.Or(misfit, other)
			}
		}
		if misfit != nil {
			r := r.InBucket(misfit.BucketName())
			if err := p.refuseIfUsed(p.holder(r.BucketName()), r, func() string { return r.misfit(misfit) }); err != nil {
				return "", err
			}
		}
	}
	return "", nil
}

// candidates returns the buckets that count the same thing as r: those in which its own clients have their counts, those of
// the other plans, and those of deleted quotas. They differ only if plans were given separate buckets.
func (p *placement) candidates(r *Rule) []iter.Seq[string] {
	var own []string
	meter, past := r.meter(), p.past()
	if former := past.deleted[r.Name]; former != nil && former.meter() == meter {
		own = append(own, former.BucketName())
	}
	if p.named[r.Name] {
		return []iter.Seq[string]{slices.Values(own)}
	}
	own = append(own, past.buckets[meter+r.audience()]...)
	if r.list(attrClient) != nil { // the client may have changed its plan since it last had a quota of its own
		own = append(p.before.bucketsNow(r), own...)
	} else {
		own = append(own, p.before.bucketsNow(r)...)
	}
	return []iter.Seq[string]{slices.Values(own), p.after.bucketsOf(meter), slices.Values(past.buckets[meter])}
}

// bucketsNow returns the buckets with the meter of r that v charges for a request to which r applies.
func (v *View) bucketsNow(r *Rule) (buckets []string) {
	for c := range r.combinations() {
		req := c.sampleOfClient("")
		v.Identify(req)
		for _, pick := range v.Resolve(req, nil) {
			if pick.Rule.isQuota() && pick.Rule.meter() == r.meter() {
				buckets = append(buckets, pick.Rule.BucketName())
			}
		}
		break
	}
	return buckets
}

// mayResume reports whether r may take a bucket that no policy has.
func (p *placement) mayResume(r *Rule, bucket string) bool {
	holder := p.holder(bucket)
	return holder != nil && p.past().last[bucket].Deleted && r.otherLayout(holder) == ""
}

// ownBucket returns a bucket for r in which no other quota has or had its counts.
func (p *placement) ownBucket(r *Rule) string {
	if p.named[r.Name] && (p.before.sharer(r.Name, "") != nil || p.holder(r.Name) == nil) {
		return r.Name // others have asked to share its counts
	}
	old := p.before.Get(r.Name)
	mayStay := old.isQuota() && (r.isQuota() || old.BucketName() == r.Name)
	if mayStay && p.after.sharer(old.BucketName(), r.Name) == nil {
		return old.BucketName()
	}
	name := r.Name
	for n := 2; p.after.sharer(name, r.Name).isQuota() || p.holder(name) != nil; n++ {
		name = fmt.Sprintf("%.30s~%d", r.Name, n) // 30 characters fit into MaxName
	}
	return name
}

// holder returns a quota that describes the counts in a bucket before the write, or nil if no quota has left any there.
func (p *placement) holder(bucket string) *Rule {
	r := p.before.sharer(bucket, "")
	if r == nil {
		r = p.past().last[bucket].Rule
	}
	if !r.isQuota() {
		return nil
	}
	return r
}

// Joined returns r, a plan that was just added to before, in the bucket of the first plan that another writer has added
// in between. It returns nil if there is none, or if r has joined a stored plan.
func (v *View) Joined(before *View, r *Rule) *Rule {
	if !r.isPlan() || r.namesBucket || before.Get(r.Name) != nil || before.sharer(r.BucketName(), "") != nil {
		return nil
	}
	var first *Rule
	for o := range v.counting(r.meter(), "") {
		isRival := before.Newest() < o.Version && o.Version < r.Version && before.Get(o.Name) == nil
		if isRival && (first == nil || o.Version < first.Version) {
			first = o
		}
	}
	if first == nil || first.BucketName() == r.BucketName() {
		return nil
	}
	joined := r.InBucket(first.BucketName())
	if joined.checkSharing(first) != nil || v.bucketsBeside(r)[first.BucketName()] {
		return nil
	}
	return joined
}

// WithSeparateBuckets returns stored policies as a file must have them to give the same buckets on another cluster. A quota
// in the bucket of its own name names that, if another counts the same thing separately.
func WithSeparateBuckets(set []*Rule) []*Rule {
	maySeemShared := func(r *Rule) bool { return r.isPlan() || r.isQuota() && r.mayBePlan() }
	first, separate := map[string]string{}, map[string]bool{}
	for _, r := range set {
		if maySeemShared(r) {
			key := r.counted()
			first[key] = cmp.Or(first[key], r.BucketName())
			separate[key] = separate[key] || first[key] != r.BucketName()
		}
	}
	set = slices.Clone(set)
	for i, r := range set {
		if maySeemShared(r) && separate[r.counted()] {
			named := *r
			named.Policy.Bucket = r.BucketName()
			set[i] = &named
		}
	}
	return set
}

// sampleOfClient returns a request that meets all conditions of c. Its client is anyone, unless c names one.
func (c *combination) sampleOfClient(anyone string) *Request {
	if client := c.client(); client != nil {
		return c.sample(&Request{Client: []byte(client.text)})
	}
	return c.sample(&Request{Client: []byte(anyone)})
}

// InBucket returns r with the given BucketName.
func (r *Rule) InBucket(name string) *Rule {
	moved := *r
	moved.Policy.Bucket = name
	moved.compileKeys()
	return &moved
}
