package cli

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/report/activity"
)

// usageColumns gives what a list has after the client, the policy, the limit and the used units.
type usageColumns interface {
	tableHead() string
	tableCells(u *activity.Usage) string
	csvHead() []string
	csvCells(u *activity.Usage) []any
	object(u *activity.Usage) any // the whole row in JSON
}

type currentColumns struct{}

func (currentColumns) tableHead() string { return "REMAINING\tRESET\tGRANTED\tOVER\tOVERAGE" }

func (currentColumns) csvHead() []string {
	return append([]string{"remaining", "reset_ms", "granted"}, periodHead()...)
}

func (currentColumns) tableCells(u *activity.Usage) string {
	over := "-\t-"
	if u.Period != nil {
		over = fmt.Sprintf("%d\t%s", u.Over, formatOverage(u.Overage))
	}
	return fmt.Sprintf("%d\t%s\t%d\t%s", u.Remaining, formatReset(u.ResetMS), u.Granted, over)
}

func (currentColumns) csvCells(u *activity.Usage) []any {
	return append([]any{u.Remaining, u.ResetMS, u.Granted}, periodCells(u.Period)...)
}

func (currentColumns) object(u *activity.Usage) any { return u }

type previousColumns struct{}

func (previousColumns) tableHead() string { return "START\tEND\tOVER\tOVERAGE" }
func (previousColumns) csvHead() []string { return periodHead() }

func (c previousColumns) tableCells(u *activity.Usage) string {
	return fmt.Sprintf("%s\t%s\t%d\t%s", c.csvCells(u)...)
}

func (previousColumns) csvCells(u *activity.Usage) []any {
	w := cmp.Or(u.Previous, &activity.Window{}) // only a faulty server omits it
	return periodCells(&w.Period)
}

// object leaves out the current window, so that nobody bills its units by mistake.
func (previousColumns) object(u *activity.Usage) any {
	return struct {
		Client string `json:"client"`
		Policy string `json:"policy"`
		*activity.Window
	}{u.Bucket, u.Policy, u.Previous}
}

func periodHead() []string { return []string{"start", "end", "over", "overage"} }

// periodCells returns the cells below periodHead. They are empty if p is nil.
func periodCells(p *activity.Period) []any {
	if p == nil {
		return []any{"", "", "", ""}
	}
	date := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339Nano) }
	return []any{date(p.StartMS), date(p.EndMS), p.Over, formatOverage(p.Overage)}
}

func formatOverage(units int64) string {
	if units == limit.UnlimitedOverage {
		return "unlimited"
	}
	return strconv.FormatInt(units, 10)
}
