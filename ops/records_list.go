package ops

import (
	"context"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/policy"
)

// RecordPage is a part of the records that a caller sees and a filter matches.
type RecordPage struct {
	Records         []policy.Record
	Next            string // the first name of the next page; empty on the last
	Matching, Total int64  // on all pages; Total ignores the filter
}

// ListRecords returns up to count of this node's records, beginning at the name from. Each word of filter
// must occur in the name, the tier or an attribute's name=value, in any case.
func (c *Core) ListRecords(ctx context.Context, caller Caller, filter, from string, count int) (p RecordPage, _ error) {
	if err := caller.Check("rl.client.list"); err != nil {
		return p, err
	}
	records, words := c.View().Records(), strings.Fields(strings.ToLower(filter))
	start, all := "", len(words) == 0 && caller.Sees("")
	if all { // nothing needs counting
		start = from
	}
	var slice yield.Slice
	for record := range records.From(start) {
		slice.Check()
		if all && p.Next != "" || ctx.Err() != nil {
			break
		}
		if !caller.Sees(record.Name) {
			continue
		}
		p.Total++
		if len(words) > 0 && !hasWords(&record, words) {
			continue
		}
		p.Matching++
		switch {
		case record.Name < from:
		case len(p.Records) < count:
			p.Records = append(p.Records, record)
		case p.Next == "":
			p.Next = record.Name
		}
	}
	if all {
		p.Total = int64(records.Len())
		p.Matching = p.Total
	}
	if ctx.Err() != nil {
		return RecordPage{}, errorf(Unavailable, "searching the records took too long; rlserver clients export prints them all")
	}
	return p, nil
}

func hasWords(record *policy.Record, words []string) bool {
	fields := []string{record.Name, record.Tier}
	for name, value := range record.Attrs {
		fields = append(fields, name+"="+value)
	}
	text := strings.ToLower(strings.Join(fields, " "))
	return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) })
}
