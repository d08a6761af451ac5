package recordfile

import (
	"cmp"
	"slices"

	"github.com/rlserver/rlserver/internal/calendar"
	"github.com/rlserver/rlserver/policy"
)

// Harm is what an import takes from existing records, apart from deleting them.
type Harm struct {
	RevokedKeys int                  // of deleted records, unless another record gets them
	LostTiers   int                  // of records that stay
	Anchors     map[AnchorChange]int // records that stay, by the change of their anchor
}

// AnchorChange has two different anchors, of which one may be empty.
type AnchorChange struct{ Old, New string }

func findHarm(changes []*Change, before, after *policy.Records) Harm {
	h := Harm{Anchors: map[AnchorChange]int{}}
	for _, c := range changes {
		old, existed := before.Get(c.Name)
		if !existed {
			continue
		}
		for _, key := range old.Keys {
			if _, valid := after.Owner(key); !valid {
				h.RevokedKeys++
			}
		}
		now, stays := after.Get(c.Name)
		if stays && old.Tier != "" && now.Tier == "" {
			h.LostTiers++
		}
		if stays && old.Anchor != now.Anchor {
			h.Anchors[AnchorChange{old.Anchor, now.Anchor}]++
		}
	}
	return h
}

func followsAnchors(r *policy.Rule) bool { return r.Months > 0 && r.Per == nil }

// AnchorZones returns the distinct time zones in which rules read the anchors of records.
func AnchorZones(rules []*policy.Rule) (zones []string) {
	for _, r := range rules {
		if followsAnchors(r) && r.Mode != policy.Off {
			zones = append(zones, cmp.Or(r.Zone, "UTC"))
		}
	}
	slices.Sort(zones)
	return slices.Compact(zones)
}

// MovedDates counts the records whose windows begin at other times under one of the rules. If no rule
// follows the anchors of records, it counts every changed anchor.
func (h Harm) MovedDates(rules []*policy.Rule) (n int) {
	type schedule struct {
		months int
		anchor string
	}
	schedules := map[schedule]bool{}
	for _, r := range rules {
		if followsAnchors(r) {
			schedules[schedule{r.Months, r.Anchor}] = true
		}
	}
	for c, records := range h.Anchors {
		moves := len(schedules) == 0
		for s := range schedules {
			moves = moves || !calendar.SameDates(s.months, cmp.Or(c.Old, s.anchor), cmp.Or(c.New, s.anchor))
		}
		if moves {
			n += records
		}
	}
	return n
}
