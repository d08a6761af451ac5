package ops

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/policy"
)

// singleSearches is how many quotas of one write are looked for one by one. One search of all buckets serves the rest.
const singleSearches = 4

// usedCounts implements policy.Counts for one write.
type usedCounts struct {
	core     *Core
	ctx      context.Context //nolint:containedctx // it lives for one call
	written  []*policy.Rule
	used     map[string]bool // by the name of a bucket
	complete bool            // used has all that have counts
}

// assignBuckets is View.AssignBuckets with the counts of the cluster. It blocks for up to countTimeout.
func (c *Core) assignBuckets(ctx context.Context, view *policy.View, set []*policy.Rule, keep bool) ([]*policy.Rule, error) {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	set, err := view.AssignBuckets(set, keep, &usedCounts{core: c, ctx: ctx, written: set, used: map[string]bool{}})
	switch {
	case err == nil:
		return set, nil
	case errors.Is(err, policy.ErrNotWritten):
		return nil, &Error{Unavailable, err}
	}
	return nil, &Error{Invalid, err}
}

// hadBucket reports whether a former quota had the bucket of rule, which then continues its counts.
func (c *Core) hadBucket(rule *policy.Rule) bool {
	counts := usedCounts{core: c}
	return slices.ContainsFunc(counts.Former(), func(f policy.Former) bool { return f.BucketName() == rule.BucketName() })
}

// Former reads the history of this node, which is no older than the view of the write.
func (u *usedCounts) Former() []policy.Former {
	if u.core.History == nil {
		return nil
	}
	return u.core.History.View().Log.FormerQuotas(u.written)
}

// Used fails with policy.ErrNotWritten unless a count is found or all owners answer.
func (u *usedCounts) Used(quota *policy.Rule) (bool, error) {
	name := quota.BucketName()
	if used, known := u.used[name]; known || u.complete {
		return used, nil
	}
	if err := u.search(quota); err != nil {
		// The cause is only quoted, so that no entrance takes it for the outcome of the write.
		return false, fmt.Errorf("%w, because it is unknown whether the bucket %q has counts: %s", policy.ErrNotWritten, name, err.Error())
	}
	return u.used[name], nil
}

// search notes whether the bucket of quota is used.
func (u *usedCounts) search(quota *policy.Rule) error {
	name, prefix := quota.BucketName(), quota.KeyPrefix()
	if len(u.used) >= singleSearches {
		prefix = ""
	}
	_ = u.core.exactness("the search", false).await(u.ctx) // a count that is found settles the question even so
	missing := u.core.Missing()
	for key, err := range u.core.Buckets.UsedKeys(u.ctx, prefix) {
		if err != nil {
			return err
		}
		u.used[string(policy.BucketNameOf(key))] = true
		if u.used[name] {
			return nil
		}
	}
	if missing.Slots == 0 {
		missing = u.core.Missing()
	}
	if missing.Slots > 0 {
		return errors.New(describeMissing(missing))
	}
	u.used[name], u.complete = false, prefix == ""
	return nil
}
