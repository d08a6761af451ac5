package main

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"time"

	"github.com/rlserver/rlserver/cmd/rlserver/cli"
	"github.com/rlserver/rlserver/node"
)

// serverLog is the logger of the process. It summarizes repeated messages, and drops lines instead
// of blocking if the output is not read.
type serverLog struct {
	*slog.Logger

	writer *lineWriter
	stop   func() // writes the last summary of repeated messages
}

// logFlushTime is how long the exiting process waits for queued log lines to be written.
const logFlushTime = time.Second

// openLog starts a logger that writes to w.
func openLog(w io.Writer, format string, level slog.Leveler) *serverLog {
	direct := func(w io.Writer) slog.Handler {
		opts := &slog.HandlerOptions{Level: level}
		if format == "json" {
			return slog.NewJSONHandler(w, opts)
		}
		return slog.NewTextHandler(w, opts)
	}
	l := &serverLog{}
	unqueued := slog.New(direct(w))
	l.writer = newLineWriter(w, func(lost int) {
		unqueued.Warn("log lines were lost: the output was not read fast enough", "lines", lost)
	})
	l.Logger, l.stop = node.LimitRepeats(direct(l.writer))
	return l
}

// close writes the queued lines and then the fatal error, if any, within logFlushTime. It returns
// the exit code of the process.
func (l *serverLog) close(why error) int {
	l.stop()
	var last bytes.Buffer
	code := cli.Report(&last, why)
	ctx, cancel := context.WithTimeout(context.Background(), logFlushTime)
	defer cancel()
	l.writer.close(ctx, last.Bytes())
	return code
}
