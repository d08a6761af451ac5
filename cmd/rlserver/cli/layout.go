package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/rlserver/rlserver/internal/base/input"
)

// lineWidth is the width at which sentences are wrapped, in columns.
const lineWidth = 80

// printWrapped prints text after prefix, and indents its further lines by as much. It breaks no word.
func printWrapped(w io.Writer, prefix, text string) {
	line, gap := prefix, ""
	for word := range strings.SplitSeq(input.Visible(text), " ") {
		if gap != "" && utf8.RuneCountInString(line+gap+word) > lineWidth {
			fmt.Fprintln(w, line)
			line = strings.Repeat(" ", len(prefix))
			gap = ""
		}
		line += gap + word
		gap = " "
	}
	fmt.Fprintln(w, line)
}

// alignColumns returns one line for each row. An empty cell is shown as a dash. A very long cell shifts
// only its own row.
func alignColumns(rows [][]string) []string {
	const widest = 40
	widths := make([]int, len(rows[0]))
	for _, row := range rows {
		for i, cell := range row {
			if n := utf8.RuneCountInString(cell); n <= widest {
				widths[i] = max(widths[i], n)
			}
		}
	}
	var lines []string
	for _, row := range rows {
		var line strings.Builder
		for i, cell := range row {
			fmt.Fprintf(&line, "%-*s  ", widths[i], cmp.Or(input.Visible(cell), "-"))
		}
		lines = append(lines, strings.TrimRight(line.String(), " "))
	}
	return lines
}

func printTable(w io.Writer, rows [][]string) {
	fmt.Fprintln(w, strings.Join(alignColumns(rows), "\n"))
}

// printLines prints lines from a server, without their control characters.
func printLines(w io.Writer, lines []string) {
	for _, line := range lines {
		fmt.Fprintln(w, input.Visible(line))
	}
}
