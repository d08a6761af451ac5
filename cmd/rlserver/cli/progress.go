package cli

import (
	"fmt"
	"io"
)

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
