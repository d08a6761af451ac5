package main

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"time"

	"github.com/rlserver/rlserver/internal/cli"
)

// serverLog is the logger of the process. It summarizes repeated messages, and drops lines instead
// of blocking if the output is not read.
type serverLog struct {
	*slog.Logger

	repeats *repeatLimiter
	writer  *lineWriter
	stop    context.CancelFunc
	stopped chan struct{} // closed when the summarize goroutine has ended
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
	ctx, stop := context.WithCancel(context.Background())
	l := &serverLog{stop: stop, stopped: make(chan struct{})}
	unqueued := slog.New(direct(w))
	l.writer = newLineWriter(w, func(lost int) {
		unqueued.Warn("log lines were lost: the output was not read fast enough", "lines", lost)
	})
	l.repeats = newRepeatLimiter(direct(l.writer))
	l.Logger = slog.New(l.repeats)
	go l.summarize(ctx)
	return l
}

// summarize periodically logs the counts of suppressed messages, even if nothing else is logged.
func (l *serverLog) summarize(ctx context.Context) {
	defer close(l.stopped)
	tick := time.NewTicker(repeatWindow)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			l.repeats.flush(time.Now())
			return
		case now := <-tick.C:
			l.repeats.expire(now)
		}
	}
}

// close writes the queued lines and then the fatal error, if any, within logFlushTime. It returns
// the exit code of the process.
func (l *serverLog) close(why error) int {
	l.stop()
	<-l.stopped
	var last bytes.Buffer
	code := cli.Report(&last, why)
	ctx, cancel := context.WithTimeout(context.Background(), logFlushTime)
	defer cancel()
	l.writer.close(ctx, last.Bytes())
	return code
}
