package cli

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"
	"unicode/utf16"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/report/activity"
)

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
	fmt.Fprintf(t.w, "%s\t%s\t%d\t%d\t%d%%\t%s\n", input.Visible(u.Bucket), input.Visible(cmp.Or(u.Policy, "-")),
		limit, used, used*100/max(limit, 1), t.columns.tableCells(u))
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
