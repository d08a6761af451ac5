package cli

import (
	"fmt"
	"io"
	"io/fs"
)

// progress keeps one line of a terminal up to date. It writes nothing to a file or a pipe.
type progress struct{ terminal io.Writer }

func newProgress(stderr io.Writer) progress {
	if isTerminal(stderr) {
		return progress{stderr}
	}
	return progress{io.Discard}
}

func isTerminal(stream any) bool {
	file, ok := stream.(interface{ Stat() (fs.FileInfo, error) })
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode()&fs.ModeCharDevice != 0
}

func (p progress) show(doing string, t *tally) {
	p.printf("%s: %d clients, %d buckets, %d%% of the slots", doing, t.clients, t.buckets, t.percent)
}

func (p progress) printf(format string, args ...any) {
	p.clear()
	fmt.Fprintf(p.terminal, format, args...)
}

func (p progress) clear() { fmt.Fprint(p.terminal, "\r\x1b[K") }
