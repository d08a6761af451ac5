package decide

import (
	"slices"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// A window is billed by the limit that its bucket stores, which is that of its last charge. A grant must lower the
// bill even if no charge follows, so this file stores it in the bucket.

// IncludedSetter is state.Store.SetIncluded.
type IncludedSetter func(slot uint16, key []byte, now int64, choose func(stored limit.Spec) limit.Spec)

// FollowGrants finds the grants that were set or removed between before and view, and gives their buckets the
// limit that ListUsage shows. It changes only buckets with an overage.
func (e *Engine) FollowGrants(before, view *policy.View, now int64, set IncludedSetter) {
	byBucket := map[string]*plans{}
	for _, g := range slices.Concat(grantsOnlyIn(view, before, now), grantsOnlyIn(before, view, now)) {
		if byBucket[g.Bucket] == nil {
			byBucket[g.Bucket] = newPlans(view, g.Bucket, now)
		}
		p := byBucket[g.Bucket]
		if p.first == nil {
			continue
		}
		bucket, err := e.Bucket(p.first, &policy.Request{Client: []byte(g.Client)})
		if err != nil {
			continue // no request can have charged it
		}
		set(bucket.Slot, bucket.Key, now, func(stored limit.Spec) limit.Spec {
			bucket.Spec = stored
			return p.peek(&bucket).bucket.Spec
		})
	}
}

// grantsOnlyIn returns the grants of view that other lacks, and that have not ended.
func grantsOnlyIn(view, other *policy.View, now int64) (only []policy.Grant) {
	if view.Records() == other.Records() {
		return nil
	}
	var slice yield.Slice
	for g := range view.Records().AllGrants() {
		slice.Check()
		if g.End > now && !slices.Contains(other.Records().Grants(g.Client), g) {
			only = append(only, g)
		}
	}
	return only
}
