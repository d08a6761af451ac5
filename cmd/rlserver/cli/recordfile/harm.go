package recordfile

import (
	"cmp"
	"slices"
	"sync"

	"github.com/rlserver/rlserver/internal/base/calendar"
	"github.com/rlserver/rlserver/policy"
)

// Harm is what an import takes from existing records, apart from deleting them.
type Harm struct {
	RevokedKeys int // of deleted records, unless another record gets them
	LostTiers   int // of records that stay
	// MovedDates counts the records whose windows begin at other times under one of the rules. If no rule
	// follows the anchors of records, it counts every changed anchor.
	MovedDates int

	schedules func() map[schedule]bool // of the rules that follow anchors
}

type schedule struct {
	months int
	anchor string
}

func newHarm(rules func() []*policy.Rule) Harm {
	return Harm{schedules: sync.OnceValue(func() map[schedule]bool {
		all := map[schedule]bool{}
		for _, r := range rules() {
			if followsAnchors(r) {
				all[schedule{r.Months, r.Anchor}] = true
			}
		}
		return all
	})}
}

// count adds the harm to a record that stays.
func (h *Harm) count(before, after *policy.Record) {
	if before.Tier != "" && after.Tier == "" {
		h.LostTiers++
	}
	if before.Anchor != after.Anchor && h.moves(before.Anchor, after.Anchor) {
		h.MovedDates++
	}
}

func (h *Harm) moves(from, to string) bool {
	for s := range h.schedules() {
		if !calendar.SameDates(s.months, cmp.Or(from, s.anchor), cmp.Or(to, s.anchor)) {
			return true
		}
	}
	return len(h.schedules()) == 0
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
