package policy

import "github.com/rlserver/rlserver/internal/base/yield"

// unusedDateWarnings returns a warning for each tier in which valid changes give a client a billing date that none of
// its policies follows. The warnings name no client, so an import gets the same ones for each part of its file.
func (v *View) unusedDateWarnings(changes []RecordChange) (warnings []string) {
	if v.Len() == 0 { // the records of a new cluster may come before its policies
		return nil
	}
	var slice yield.Slice
	judged := map[string]bool{} // the tiers that have a warning, or a policy for all their clients
	for i := 0; i < len(changes) && len(warnings) < maxUnknownTiers; i++ {
		c := &changes[i]
		if c.Anchor == nil || *c.Anchor == "" {
			continue
		}
		slice.Check()
		old, _ := v.records.Get(c.Name)
		next, err := c.appliedTo(old, 0)
		if err != nil || judged[next.Tier] {
			continue
		}
		if r := v.followerOf(&next); r != nil {
			judged[next.Tier] = r.ClientValues() == nil && len(r.Attrs) == 0
			continue
		}
		judged[next.Tier] = true
		whose := "without a tier"
		if next.Tier != "" {
			whose = "of tier " + quote(next.Tier)
		}
		warnings = append(warnings, "no policy uses the billing date of a client "+whose+
			"; only a quota with a WINDOW in months or years and a bucket for each client follows it")
	}
	return warnings
}

// followerOf returns a policy that can apply to the client of a record and follows its billing date, or nil.
func (v *View) followerOf(record *Record) *Rule {
	var about Request
	pack(record).applyTo(&about)
	for combination := range v.combinationsFor(&about) {
		if r := combination.rule; r.takesAnchors() && v.unmetBy(r, &about) == "" {
			return r
		}
	}
	return nil
}
