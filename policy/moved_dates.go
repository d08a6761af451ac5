package policy

import (
	"cmp"

	"github.com/rlserver/rlserver/internal/base/calendar"
)

// MovesDate reports whether a valid change gives an existing record other billing dates in a quota that can apply to it.
func (v *View) MovesDate(c *RecordChange) bool {
	record := v.records.named([]byte(c.Name))
	if record == nil || c.Delete || c.Anchor == nil && !c.Replace {
		return false
	}
	from, to := string(record.fields().anchor), ""
	if c.Anchor != nil {
		to, _ = normalAnchor(*c.Anchor) // Check has accepted it
	}
	if from == to {
		return false
	}
	seen := map[*Rule]bool{}
	for combination := range v.combinationsFor(&Request{Client: []byte(c.Name)}) {
		r := combination.rule
		if !r.takesAnchors() || seen[r] {
			continue
		}
		seen[r] = true
		if !calendar.SameDates(r.Months, cmp.Or(from, r.Anchor), cmp.Or(to, r.Anchor)) && v.UnmetCondition(r, c.Name) == "" {
			return true
		}
	}
	return false
}
