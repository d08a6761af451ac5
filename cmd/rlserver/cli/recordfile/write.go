package recordfile

import (
	"bufio"
	"io"
	"maps"
	"slices"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/recordjson"
)

// WriteCSV writes one row for each key of a record, or one row if it has no key.
func WriteCSV(w io.Writer, records []policy.Record) error {
	used := map[string]string{}
	for i := range records {
		maps.Copy(used, records[i].Attrs)
	}
	attrs := slices.Sorted(maps.Keys(used))
	const hashCell = 3
	row := []string{clientColumn, tierColumn, anchorColumn, hashColumn}
	for _, name := range attrs {
		row = append(row, attrPrefix+name)
	}
	out := bufio.NewWriter(w)
	_, _ = out.WriteString(input.CSVRow(row...)) // Flush reports all errors
	for _, r := range records {
		row = append(row[:0], input.SpreadsheetCell(r.Name), input.SpreadsheetCell(r.Tier), r.Anchor, "")
		for _, name := range attrs {
			row = append(row, input.SpreadsheetCell(r.Attrs[name]))
		}
		if len(r.Keys) == 0 {
			_, _ = out.WriteString(input.CSVRow(row...))
		}
		for _, key := range r.Keys {
			row[hashCell] = key.String()
			_, _ = out.WriteString(input.CSVRow(row...))
		}
	}
	return out.Flush()
}

// WriteJSONLines writes one line for each record.
func WriteJSONLines(w io.Writer, records []policy.Record) error {
	out := bufio.NewWriter(w)
	for i := range records {
		line := recordjson.AppendRecord(append(out.AvailableBuffer(), '{'), clientColumn, &records[i])
		_, _ = out.Write(append(line, "}\n"...)) // Flush reports all errors
	}
	return out.Flush()
}
