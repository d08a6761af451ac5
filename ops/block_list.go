package ops

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// BlockList is the status page's table of current blocks.
type BlockList struct {
	Rows   []blockRow
	More   int  // blocks that are not shown
	Hidden bool // the caller's key patterns may hide some
}

type blockRow struct {
	Who, Link, Policy string // Link is empty unless the block is a list, or for one client or range
	Left, End         string // empty for a permanent block
	Denied            uint64 // since the nodes started
	Last              string // when it last denied; empty if it has not since then
	Version           uint64
}

// firstHalf returns the CLIENT half of a block if rule is its ATTR half and the caller sees both, and otherwise nil.
func firstHalf(rule *policy.Rule, policies *policy.View, caller Caller) *policy.Rule {
	for second, first := range map[string]string{addressBlock: clientBlock, addressListBlock: clientListBlock} {
		name, ok := strings.CutPrefix(rule.Name, second)
		if !ok {
			continue
		}
		other := policies.Get(first + name)
		if other != nil && other.Blocks() && other.Mode == rule.Mode && other.Expires == rule.Expires && caller.SeesPolicy(other) {
			return other
		}
	}
	return nil
}

// visibleBlocks returns one policy of each block that the caller may see.
func visibleBlocks(policies *policy.View, now int64, caller Caller) (blocks []*policy.Rule) {
	for rule := range policies.From("") {
		if IsBlock(rule, now) && caller.SeesPolicy(rule) && firstHalf(rule, policies, caller) == nil {
			blocks = append(blocks, rule)
		}
	}
	return blocks
}

// ListBlocks lists the topShown newest blocks that the caller may see. uses has the policies' counts by name.
func ListBlocks(policies *policy.View, uses map[string]activity.PolicyUse, now int64, caller Caller) (list BlockList) {
	secondUses := map[*policy.Rule]activity.PolicyUse{} // by the first half
	for name, use := range uses {
		if rule := policies.Get(name); rule != nil {
			secondUses[firstHalf(rule, policies, caller)] = use
		}
	}
	blocks := visibleBlocks(policies, now, caller)
	slices.SortStableFunc(blocks, func(a, b *policy.Rule) int { return cmp.Compare(b.Version, a.Version) })
	for _, rule := range blocks[:min(len(blocks), topShown)] {
		row := blockRow{Who: display.Readable(cmp.Or(display.Conditions(rule), "all requests")), Policy: display.Readable(rule.Name)}
		row.Version = rule.Version
		if subject := subjectOfBlock(rule); !subject.empty() {
			row.Who, row.Link = strings.TrimPrefix(row.Who, "CLIENT "), adminapi.Subject(subject).URL("/")
		}
		if rule.Expires != 0 {
			row.Left, row.End = display.Wait((rule.Expires-now)/1e6), display.Time(rule.Expires)
		}
		first, second := uses[rule.Name], secondUses[rule]
		if row.Denied = first.Denied + second.Denied; row.Denied > 0 {
			row.Last = display.Ago(max(first.LastAt, second.LastAt), now)
		}
		list.Rows = append(list.Rows, row)
	}
	list.More = len(blocks) - len(list.Rows)
	list.Hidden = !caller.Sees("")
	return list
}
