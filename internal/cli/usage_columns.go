package cli

import (
	"cmp"
	"fmt"
	"time"

	"github.com/rlserver/rlserver/internal/report/activity"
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

func (currentColumns) tableHead() string { return "REMAINING\tRESET\tGRANTED" }
func (currentColumns) csvHead() []string { return []string{"remaining", "reset_ms", "granted"} }

func (currentColumns) tableCells(u *activity.Usage) string {
	return fmt.Sprintf("%d\t%s\t%d", u.Remaining, formatReset(u.ResetMS), u.Granted)
}

func (currentColumns) csvCells(u *activity.Usage) []any {
	return []any{u.Remaining, u.ResetMS, u.Granted}
}

func (currentColumns) object(u *activity.Usage) any { return u }

type previousColumns struct{}

func (previousColumns) tableHead() string { return "START\tEND" }
func (previousColumns) csvHead() []string { return []string{"start", "end"} }

func (c previousColumns) tableCells(u *activity.Usage) string {
	return fmt.Sprintf("%s\t%s", c.csvCells(u)...)
}

func (previousColumns) csvCells(u *activity.Usage) []any {
	date := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339Nano) }
	w := cmp.Or(u.Previous, &activity.Window{}) // only a faulty server omits it
	return []any{date(w.StartMS), date(w.EndMS)}
}

// object leaves out the current window, so that nobody bills its units by mistake.
func (previousColumns) object(u *activity.Usage) any {
	return struct {
		Client string `json:"client"`
		Policy string `json:"policy"`
		*activity.Window
	}{u.Bucket, u.Policy, u.Previous}
}
