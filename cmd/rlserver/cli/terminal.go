package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/mattn/go-isatty"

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

// printParagraphs prints each text that is not empty as printWrapped does.
func printParagraphs(w io.Writer, prefix string, texts ...string) {
	for _, text := range texts {
		if text != "" {
			printWrapped(w, prefix, text)
		}
	}
}

// printLines prints lines from a server, without their control characters.
func printLines(w io.Writer, lines []string) {
	for _, line := range lines {
		fmt.Fprintln(w, input.Visible(line))
	}
}

// progress keeps one line of a terminal up to date. It writes nothing to a file or a pipe.
type progress struct{ terminal io.Writer }

func (p Process) newProgress() progress {
	if p.isTerminal(p.Stderr) {
		return progress{p.Stderr}
	}
	return progress{io.Discard}
}

func (p progress) show(doing string, t *tally) {
	p.printf("%s: %d clients, %d buckets, %d%% of the slots", doing, t.clients, t.buckets, t.percent)
}

func (p progress) printf(format string, args ...any) {
	p.clear()
	fmt.Fprintf(p.terminal, format, args...)
}

func (p progress) clear() { fmt.Fprint(p.terminal, "\r\x1b[K") }

// isTerminal reports whether stream is a terminal. Other devices, such as /dev/null, are not.
func isTerminal(stream any) bool {
	file, ok := stream.(*os.File)
	return ok && isatty.IsTerminal(file.Fd())
}

var errDeclined = errors.New("not confirmed; answer yes, or add --yes")

// asks reports whether a person sees a question and can answer it, and has not given --yes.
func (c *call) asks() bool { return c.isTerminal(c.Stdin) && c.isTerminal(c.Stderr) && !c.yes }

var errHarmful = errors.New("a harmful change needs a terminal or --yes")

// confirmHarm is like confirm, but in a script it fails without --yes.
func (c *call) confirmHarm(ctx context.Context, question string) error {
	if !c.yes && !c.asks() {
		return errHarmful
	}
	return c.confirm(ctx, question)
}

// confirm asks on a terminal, and fails unless the answer is y or yes. With --yes and in a script, it
// asks nothing and succeeds.
func (c *call) confirm(ctx context.Context, question string) error {
	if !c.asks() {
		return nil
	}
	fmt.Fprintf(c.Stderr, "%s [y/N] ", question)
	answer := make(chan string, 1)
	go func() { // a signal does not end the read, but the process exits soon after it
		line, _ := bufio.NewReader(c.Stdin).ReadString('\n') // after an error, it has no line end
		answer <- line
	}()
	var line string
	select {
	case line = <-answer:
	case <-ctx.Done():
	}
	switch word := strings.ToLower(strings.TrimSpace(line)); {
	case !strings.HasSuffix(line, "\n"):
		fmt.Fprintln(c.Stderr)
	case word == "y" || word == "yes":
		return nil
	}
	return errDeclined
}
