package ops

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/format/adminapi"
	"github.com/rlserver/rlserver/internal/report/display"
	"github.com/rlserver/rlserver/policy"
)

// BlockList is the status page's table of current blocks.
type BlockList struct {
	Rows []blockRow
	More int // blocks that are not shown
}

type blockRow struct {
	Who, Link, Policy string // Link is empty unless the block is a list, or for one client or range
	Left, End         string // empty for a permanent block
}

// isSecondHalf reports whether rule is the ATTR half of a block whose CLIENT half is listed.
func isSecondHalf(rule *policy.Rule, policies *policy.View, caller Caller) bool {
	for second, first := range map[string]string{addressBlock: clientBlock, addressListBlock: clientListBlock} {
		if name, ok := strings.CutPrefix(rule.Name, second); ok {
			other := policies.Get(first + name)
			return other != nil && other.Blocks() && other.Mode == rule.Mode && other.Expires == rule.Expires &&
				caller.SeesPolicy(other)
		}
	}
	return false
}

// visibleBlocks returns one policy of each block that the caller may see.
func visibleBlocks(policies *policy.View, now int64, caller Caller) (blocks []*policy.Rule) {
	for rule := range policies.From("") {
		if IsBlock(rule, now) && caller.SeesPolicy(rule) && !isSecondHalf(rule, policies, caller) {
			blocks = append(blocks, rule)
		}
	}
	return blocks
}

// ListBlocks lists the topShown newest blocks that the caller may see.
func ListBlocks(policies *policy.View, now int64, caller Caller) (list BlockList) {
	blocks := visibleBlocks(policies, now, caller)
	slices.SortStableFunc(blocks, func(a, b *policy.Rule) int { return cmp.Compare(b.Version, a.Version) })
	for _, rule := range blocks[:min(len(blocks), topShown)] {
		row := blockRow{Who: display.Readable(cmp.Or(display.Conditions(rule), "all requests")), Policy: display.Readable(rule.Name)}
		if subject := subjectOfBlock(rule); !subject.empty() {
			row.Who, row.Link = strings.TrimPrefix(row.Who, "CLIENT "), adminapi.Subject(subject).URL("/")
		}
		if rule.Expires != 0 {
			row.Left, row.End = display.Wait((rule.Expires-now)/1e6), display.Time(rule.Expires)
		}
		list.Rows = append(list.Rows, row)
	}
	list.More = len(blocks) - len(list.Rows)
	return list
}
