package backup

import (
	"slices"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/snapshot"
)

// Copies tells the quotas of the parts from ReadDirs. Those have no policies, but a count names the one that bills it.
// The zero value is ready to use.
type Copies struct {
	prefix  map[string]string // by policy: the key prefix of one of its counts
	several map[string]bool   // the policies with counts under more than one prefix
}

// Survey must get all contents before a Mover gets the first part.
func (c *Copies) Survey(contents *Contents) error {
	if c.prefix == nil {
		c.prefix, c.several = map[string]string{}, map[string]bool{}
	}
	return eachSection(contents.Chunks, func(s *snapshot.Slot) error {
		for _, r := range s.Records {
			key, _ := r.PolicyBucket()
			if key == nil || r.Terms == nil {
				continue
			}
			plan, prefix := r.Terms.Plan.Name, string(policy.KeyPrefixOf(key))
			if other, seen := c.prefix[plan]; seen && other != prefix {
				c.several[plan] = true
			}
			c.prefix[plan] = prefix
		}
		return nil
	})
}

// reader returns the quota of view that gets a count, or nil: the one under which it is billed, the one that has its
// bucket, or the one after which its bucket is named. spec is nil if only its previous window is left.
func (c *Copies) reader(view *policy.View, key []byte, plan string, spec *limit.Spec) *policy.Rule {
	name, prefix := string(policy.BucketNameOf(key)), string(policy.KeyPrefixOf(key))
	candidates := []*policy.Rule{view.Get(plan), view.RuleOf(key), view.Get(name)}
	if plan != "" && c.several[plan] { // it had left all but one of its buckets, and the copies do not say which
		candidates = []*policy.Rule{view.RuleOf(key)}
	}
	i := slices.IndexFunc(candidates, func(r *policy.Rule) bool {
		return r != nil && r.InBucket(name).KeyPrefix() == prefix && reads(r, spec)
	})
	if i < 0 {
		return nil
	}
	return candidates[i]
}
