package policy

import (
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/internal/base/input"
)

// TierWarnings compares at most maxUnknownTiers tiers of records with maxKnownTiers of policies.
const (
	maxUnknownTiers = 20
	maxKnownTiers   = 1000
)

// TierWarnings returns a warning for each tier in changes that no policy names, but that looks like a
// misspelling of one. Such a client would silently get the limits of a stranger.
func (v *View) TierWarnings(changes []RecordChange) (warnings []string) {
	if v.tiers == nil {
		return nil
	}
	var unknown, known []string
	for i := 0; i < len(changes) && len(unknown) < maxUnknownTiers; i++ {
		if tier := changes[i].Tier; tier != nil && *tier != "" && !slices.Contains(unknown, *tier) {
			if _, named := v.tiers.Get(*tier); !named {
				unknown = append(unknown, *tier)
			}
		}
	}
	v.tiers.Scan(func(tier string, _ int) bool {
		known = append(known, tier)
		return len(unknown) > 0 && len(known) < maxKnownTiers
	})
	for _, tier := range unknown {
		if near := input.Nearest(tier, known...); near != "" {
			warnings = append(warnings, fmt.Sprintf("no policy has the tier %s; did you mean %s?", quote(tier), quote(near)))
		}
	}
	return warnings
}

// countTiers updates v.tiers after r was added (sign 1) or removed (sign -1).
func (v *View) countTiers(r *Rule, sign int) {
	for _, tier := range r.TierValues() {
		if count, _ := v.tiers.Get(tier); count+sign > 0 {
			v.tiers.Set(tier, count+sign)
		} else {
			v.tiers.Delete(tier)
		}
	}
}
