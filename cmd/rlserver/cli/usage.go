package cli

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"
	"unicode/utf16"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/report/activity"
)

const usageHelp = `NAME is a policy or a shared bucket. If a policy shares its bucket, the clients
of all its policies are listed. The list covers the whole cluster, is not
sorted, and leaves out clients that have used nothing. If a node does not
answer, the command fails, and what it has printed is incomplete. It also fails
while slots have no copy, unless --incomplete is given.

LIMIT, SHARE and --above refer to the included units. For a fixed window, OVER
is the used units beyond them, and OVERAGE is how many the policy allows.

--previous needs fixed windows of a day or more. It lists each client's window
before the current one, with its dates in UTC. The policy, the limit and the
overage are those at the window's end.

Examples:
  rlserver usage monthly --above 80% --format csv > heavy-users.csv
  rlserver usage monthly --previous --format csv > last-month.csv
`

func listUsage(c *call) action {
	above := c.flags.String("above", "0%", "list only clients that have used at least this `percentage` of their limit")
	chosenFormat := c.formatFlags("json", "table", "csv", "json")
	var previous bool
	c.boolFlag(&previous, "previous", "list the previous window instead of the current one")
	return func(ctx context.Context) error {
		if _, err := input.Percent(*above); err != nil {
			return fmt.Errorf("--above %w, got %q", err, *above)
		}
		out := bufio.NewWriter(c.Stdout)
		path, columns := "/v1/usage/"+url.PathEscape(c.words[0]), usageColumns(currentColumns{})
		if previous {
			path, columns = path+"/previous", previousColumns{}
		}
		format, err := chosenFormat()
		if err != nil {
			return err
		}
		q := getRequest(path, c.withIncomplete(url.Values{"above": {*above}}))
		return c.server.copyUsage(ctx, q, newUsageWriter(format, columns, out), out)
	}
}

// copyUsage writes all pages to list, which writes to out. It writes nothing if the first page fails.
func (r *adminClient) copyUsage(ctx context.Context, q request, list usageWriter, out *bufio.Writer) error {
	page, err := r.usagePage(ctx, q, "")
	if err != nil {
		return err
	}
	list.begin()
	for {
		for i := range page.Usage {
			list.add(&page.Usage[i])
		}
		if err := out.Flush(); err != nil { // out keeps the first error of any write
			return err
		}
		if page.Next == "" {
			list.end(true)
			return out.Flush()
		}
		if page, err = r.usagePage(ctx, q, page.Next); err != nil {
			list.end(false)
			return errors.Join(fmt.Errorf("the list is incomplete: %w", err), out.Flush())
		}
	}
}

func (r *adminClient) usagePage(ctx context.Context, q request, from string) (page activity.UsagePage, err error) {
	q.query.Set("from", from)
	response, err := r.do(ctx, q)
	if err != nil {
		return page, err
	}
	// A cursor that does not advance would loop forever.
	if json.Unmarshal(response, &page) != nil || page.Usage == nil || page.Next != "" && page.Next == from {
		return page, r.unexpectedResponse(q)
	}
	r.call.warnIncomplete(page.Warning)
	return page, nil
}

// usageWriter writes a list in bounded memory, and keeps control characters out of it. It ignores the
// errors of its io.Writer.
type usageWriter interface {
	begin()
	add(u *activity.Usage)
	end(complete bool)
}

func newUsageWriter(format string, columns usageColumns, w io.Writer) usageWriter {
	switch format {
	case "csv":
		return usageCSV{columns, bufio.NewWriter(w)}
	case "json":
		return &usageJSON{columns: columns, w: w}
	}
	return &usageTable{columns: columns, w: tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)}
}

type usageTable struct {
	columns usageColumns
	w       *tabwriter.Writer
	rows    int
}

// alignedRows is how many rows a table keeps in memory to align their columns.
const alignedRows = 10_000

func (t *usageTable) begin() {
	fmt.Fprintln(t.w, "CLIENT\tPOLICY\tLIMIT\tUSED\tSHARE\t"+t.columns.tableHead())
}

func (t *usageTable) add(u *activity.Usage) {
	used, limit := u.Listed()
	share := "-" // of a quota without included units
	if limit > 0 {
		share = fmt.Sprint(used*100/limit, "%")
	}
	fmt.Fprintf(t.w, "%s\t%s\t%d\t%d\t%s\t%s\n", input.Visible(u.Bucket), input.Visible(cmp.Or(u.Policy, "-")),
		limit, used, share, t.columns.tableCells(u))
	if t.rows++; t.rows%alignedRows == 0 {
		_ = t.w.Flush()
	}
}

func (t *usageTable) end(bool) { _ = t.w.Flush() }

// formatReset formats milliseconds as in 12d4h or 1h5m30s. It rounds up to seconds.
func formatReset(ms int64) string {
	const hour, day = 3600, 24 * 3600
	seconds := (ms + 999) / 1000
	if seconds >= day {
		return fmt.Sprintf("%dd%dh", seconds/day, seconds%day/hour)
	}
	return (time.Duration(seconds) * time.Second).String()
}

type usageCSV struct {
	columns usageColumns
	w       *bufio.Writer
}

func (c usageCSV) begin() {
	head := append([]string{"client", "policy", "limit", "used"}, c.columns.csvHead()...)
	_, _ = c.w.WriteString(input.CSVRow(head...))
}

func (c usageCSV) add(u *activity.Usage) {
	cells := []string{input.SpreadsheetCell(input.Visible(u.Bucket)), input.SpreadsheetCell(input.Visible(u.Policy))}
	used, limit := u.Listed()
	for _, value := range append([]any{limit, used}, c.columns.csvCells(u)...) {
		cells = append(cells, fmt.Sprint(value))
	}
	_, _ = c.w.WriteString(input.CSVRow(cells...))
}

func (c usageCSV) end(bool) { _ = c.w.Flush() }

type usageJSON struct {
	columns usageColumns
	w       io.Writer
	comma   string
}

func (j *usageJSON) begin() { fmt.Fprint(j.w, `{"usage": [`) }

func (j *usageJSON) add(u *activity.Usage) {
	text, _ := json.Marshal(j.columns.object(u)) // strings and integers cannot fail
	fmt.Fprintf(j.w, "%s\n  %s", j.comma, escapeUnprintable(string(text)))
	j.comma = ","
}

// end leaves an incomplete list open, so that no parser accepts it.
func (j *usageJSON) end(complete bool) {
	fmt.Fprintln(j.w)
	if complete {
		fmt.Fprintln(j.w, "]}")
	}
}

// escapeUnprintable escapes the characters that encoding/json leaves in a string, but that can control a terminal.
func escapeUnprintable(text string) string {
	var b strings.Builder
	for _, c := range text {
		if unicode.IsPrint(c) {
			b.WriteRune(c)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, c) {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	return b.String()
}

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
