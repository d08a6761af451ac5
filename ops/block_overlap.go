package ops

import (
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/rangeset"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/display"
)

// overlaps says which addresses are both blocked and exempt, and which policy wins. It names at most topShown pairs.
func overlaps(blocks, exemptions []*policy.Rule) (all []string) {
	const named = 4
	sets := map[*policy.Rule]*rangeset.Set{}
	setOf := func(rule *policy.Rule) *rangeset.Set {
		if _, ok := sets[rule]; !ok {
			sets[rule] = rangesOf(rule)
		}
		return sets[rule]
	}
	for _, exemption := range exemptions {
		for i := 0; i < len(blocks) && setOf(exemption) != nil; i++ {
			var both []string
			for _, network := range setOf(exemption).Intersect(setOf(blocks[i])) {
				both = append(both, address.FormatRange(network))
			}
			winner := "block"
			switch {
			case both == nil:
				continue
			case len(all) == topShown:
				return append(all, "More blocks cover exempt addresses.")
			case exemption.Lifts(blocks[i]):
				winner = "exemption"
			}
			all = append(all, fmt.Sprintf("The policy %s covers addresses that %s exempts: %s. The %s wins.",
				display.Readable(blocks[i].Name), display.Readable(exemption.Name), display.List(both, named), winner))
		}
	}
	return all
}

// listOverlaps compares the policy of a new blocklist or allow list with those of the other kind.
func (q *inquiry) listOverlaps(view *policy.View, list *policy.Rule) []string {
	if list.Exempt {
		return overlaps(visibleBlocks(view, q.now, q.caller), []*policy.Rule{list})
	}
	return overlaps([]*policy.Rule{list}, exemptionsAmong(slices.Collect(view.From("")), q.now))
}

// blocklistWarnings compares the exemptions among new policies with the blocklists that none of changes touches.
func (c *Core) blocklistWarnings(caller Caller, view *policy.View, changes ...policy.Change) []string {
	var added, lists []*policy.Rule
	touched := map[string]bool{}
	for _, change := range changes {
		added = append(added, change.New)
		touched[change.Name] = true
	}
	for rule := range view.From(clientListBlock) {
		if listOf(rule) == "" {
			break
		}
		if IsBlock(rule, c.Now()) && !touched[rule.Name] && caller.Sees("") {
			lists = append(lists, rule)
		}
	}
	return overlaps(lists, exemptionsAmong(added, c.Now()))
}

func exemptionsAmong(rules []*policy.Rule, now int64) []*policy.Rule {
	return slices.DeleteFunc(rules, func(r *policy.Rule) bool { return r == nil || !r.Exempt || !inForce(r, now) })
}
