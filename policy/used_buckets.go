package policy

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/internal/base/calendar"
)

// A quota's windows belong to its bucket. This file refuses the writes that would lose a count, or leave it in doubt.

// check returns an error unless the placed policy r may have its bucket. chosen says that its author has named that.
func (p *placement) check(r *Rule, chosen bool) error {
	holder := p.before.Get(r.Name)
	if holder == nil || !holder.HasBuckets() || holder.BucketName() != r.BucketName() {
		holder = p.holder(r.BucketName())
	}
	if holder.isQuota() {
		if r.otherLayout(holder) == "" {
			return nil
		}
		if err := p.keepsLayout(r, holder); err != nil {
			return err
		}
	}
	if err := r.checkBillingDates(); err != nil || chosen {
		return err
	}
	return p.checkPool(r)
}

// keepsLayout returns an error if r has another layout than holder, and the bucket of both is used.
func (p *placement) keepsLayout(r, holder *Rule) error {
	word := r.otherLayout(holder)
	return p.refuseIfUsed(holder, r, func() string {
		return fmt.Sprintf("%s cannot change while the bucket %s has counts, which were made with %s; got %s.",
			word, quote(r.BucketName()), holder.layoutOption(word), r.layoutOption(word))
	})
}

// layoutOption is like option, and names the defaults that decide a layout.
func (r *Rule) layoutOption(word string) string {
	switch {
	case word == "ALGO":
		return "ALGO " + r.Algorithm.String()
	case word == "PER" && r.Per == nil:
		return "PER client"
	}
	return r.option(word)
}

// sharesLike reports whether r can share a bucket with all that old, its predecessor there, could.
func (r *Rule) sharesLike(old *Rule) bool {
	sameOptions := r.Scope == old.Scope && r.Cost == old.Cost && r.Penalty == old.Penalty && r.OnLoss == old.OnLoss
	sameKind := (r.Mode == Shadow) == (old.Mode == Shadow) && r.Fair == nil && old.Fair == nil
	return sameOptions && sameKind && r.layout() == old.layout()
}

// misfit says why r cannot share the bucket of other.
func (r *Rule) misfit(other *Rule) string { return r.checkSharing(other).Error() + "." }

// refuseIfUsed returns an *Error for r if the bucket of holder, which may be nil, has a count. why returns its first
// sentences, which begin with the option.
func (p *placement) refuseIfUsed(holder, r *Rule, why func() string) error {
	if holder == nil {
		return nil
	}
	used, err := p.counts.Used(holder)
	if !used && err == nil {
		return nil
	}
	advice := fmt.Sprintf("To use another bucket, write %s; the count then begins at zero", bucketLine(p.freshName(holder)))
	if err != nil {
		return fmt.Errorf("policy %s: %w. %s", r.Name, err, advice)
	}
	word, rest, _ := strings.Cut(why(), " ")
	return fmt.Errorf("policy %s: %w", r.Name, invalidf(word, "%s %s", rest, advice))
}

// freshName returns the name of a bucket that can follow that of holder.
func (p *placement) freshName(holder *Rule) string {
	for n := 2; ; n++ {
		name := fmt.Sprintf("%.30s-%d", holder.BucketName(), n)
		if p.before.Get(name) == nil && p.before.sharer(name, "") == nil && p.holder(name) == nil {
			return name
		}
	}
}

// bucketLine shows how a command and a file name a bucket.
func bucketLine(name string) string {
	if !isAttrName(strings.NewReplacer(":", "", "~", "").Replace(name)) {
		name = strconv.Quote(name)
	}
	return fmt.Sprintf("BUCKET %s (in a file, bucket: %[1]s)", name)
}

// checkBillingDates refuses a monthly quota that counts by the client only because checks have no user. It would look like
// a customer's plan, and ignore the customer's billing date.
func (r *Rule) checkBillingDates() error {
	if r.Months == 0 || r.Anchor != "" || len(r.Per) != 1 || !isUser(r.Per[0]) {
		return nil
	}
	return fmt.Errorf("policy %s: %w", r.Name, invalidf("PER", "%s ignores the billing dates of clients. To follow them, write "+
		"PER client (in a file, per: client). To begin every window on the 1st, add ANCHOR %s (in a file, anchor: %[2]s)",
		r.Per[0], calendar.DefaultAnchor))
}

// checkPool refuses r, which begins a count in a bucket that nobody has named, if a change of plan could lead to it from
// another bucket.
func (p *placement) checkPool(r *Rule) error {
	if !r.isQuota() || !r.mayBePlan() || p.named[r.BucketName()] {
		return nil
	}
	for other := range p.after.counting(r.counted(), "") {
		if other.mayBePlan() && other.audience() != r.audience() {
			return fmt.Errorf("policy %s: %w", r.Name, invalidf("BUCKET", "is needed, because the policy %s also counts by %s. "+
				"To keep a count in a change of plan, give both %s. To count separately, give each its own, such as %s",
				quote(other.Name), strings.Join(r.Per, ","), bucketLine(other.BucketName()), bucketLine(r.BucketName())))
		}
	}
	return nil
}
