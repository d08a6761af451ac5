package cli

import (
	"fmt"
	"io"
	"io/fs"
)

// progress keeps one line of a terminal up to date. It writes nothing to a file or a pipe.
type progress struct{ terminal io.Writer }

func newProgress(stderr io.Writer) progress {
	if file, ok := stderr.(interface{ Stat() (fs.FileInfo, error) }); ok {
		if info, err := file.Stat(); err == nil && info.Mode()&fs.ModeCharDevice != 0 {
			return progress{stderr}
		}
	}
	return progress{io.Discard}
}

func (p progress) show(doing string, t *tally) {
	p.clear()
	fmt.Fprintf(p.terminal, "%s: %d clients, %d buckets, %d%% of the slots",
		doing, t.clients, t.buckets, t.percent)
}

func (p progress) clear() { fmt.Fprint(p.terminal, "\r\x1b[K") }
