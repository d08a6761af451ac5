package main

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"sync"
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

// maxLogQueue limits the queued log output, in bytes.
const maxLogQueue = 256 << 10

// lineWriter queues lines and writes them on its own goroutine, so Write never blocks. It drops and
// counts lines that do not fit into the queue.
type lineWriter struct {
	to   io.Writer
	lost func(lines int) // called on the writer goroutine with the number of dropped lines

	mu      sync.Mutex
	queue   []byte
	dropped int
	closing bool
	last    []byte // the final line, set by close

	wake chan struct{} // signals queued lines or a call of close
	done chan struct{} // closed when the writer goroutine has ended
}

func newLineWriter(to io.Writer, lost func(lines int)) *lineWriter {
	w := &lineWriter{to: to, lost: lost, wake: make(chan struct{}, 1), done: make(chan struct{})}
	go w.run()
	return w
}

// Write queues one line, or drops the whole line if the queue is full.
func (w *lineWriter) Write(line []byte) (int, error) {
	w.mu.Lock()
	switch {
	case w.closing: // drop the line: nothing may follow the final line passed to close
	case len(w.queue)+len(line) > maxLogQueue:
		w.dropped++
	default:
		w.queue = append(w.queue, line...)
	}
	w.mu.Unlock()
	w.signal()
	return len(line), nil
}

func (w *lineWriter) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

func (w *lineWriter) run() {
	defer close(w.done)
	var spare []byte
	for range w.wake {
		w.mu.Lock()
		lines, dropped, closing, last := w.queue, w.dropped, w.closing, w.last
		w.queue, w.dropped = spare[:0], 0
		w.mu.Unlock()
		if len(lines) > 0 {
			_, _ = w.to.Write(lines) // a failure to write the log cannot be logged
		}
		if dropped > 0 {
			w.lost(dropped)
		}
		if closing {
			if len(last) > 0 {
				_, _ = w.to.Write(last)
			}
			return
		}
		spare = lines
	}
}

// close writes the queued lines followed by last, and stops waiting when ctx ends. Later writes are
// dropped.
func (w *lineWriter) close(ctx context.Context, last []byte) {
	w.mu.Lock()
	w.closing, w.last = true, last
	w.mu.Unlock()
	w.signal()
	select {
	case <-w.done:
	case <-ctx.Done():
	}
}
