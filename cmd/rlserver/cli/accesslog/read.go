package accesslog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/rlserver/rlserver/internal/base/input"
)

// keptOpen is the number of files that stay open from the start. The others are open only while the merge is
// within their time.
const keptOpen = 16

// Options says how to read logs.
type Options struct {
	Encoding  input.Encoding
	Fields    Fields
	LogFormat LogFormat
	Trusted   []netip.Prefix // proxies whose X-Forwarded-For counts
	KeepQuery bool           // Entry.Target has the query
}

// cursor holds the next batch of a file.
type cursor struct {
	file   File
	reader *fileReader // nil while the file is closed
	batch  []*Entry    // nil at the end, and while the file is closed
	time   int64       // the earliest of the batch, so that one line from the future cannot hold up the file
}

// advance takes the next batch. It opens a closed file, and takes its first.
func (c *cursor) advance(ctx context.Context, g *grammar) error {
	if c.reader == nil {
		c.reader = startReading(ctx, c.file, g)
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case c.batch = <-c.reader.batches:
	}
	if c.batch != nil {
		c.time = math.MaxInt64
		for _, e := range c.batch {
			// A long stream counts late. Otherwise its file would be open from the stream's start on.
			c.time = min(c.time, max(e.Time, e.written-sortWindow))
		}
		return nil
	}
	if errors.Is(c.reader.err, syscall.EMFILE) {
		return fmt.Errorf("%w; all files that cover the same time must be open at once, so raise ulimit -n", c.reader.err)
	}
	return c.reader.err
}

// close frees all but the time of the first batch.
func (c *cursor) close() {
	c.reader.stop()
	for range c.reader.batches { // waits until the file is closed
	}
	c.reader = nil
	c.batch = nil
}

// Read merges at least one file by time, and calls yield for each request. It fails if a file has lines but
// none with a time and an address, or if no file has a request. After an error, a read of a file may still be
// in progress.
func Read(ctx context.Context, files []File, o *Options, yield func(*Entry)) (Summary, error) {
	if err := o.checkLogFormat(); err != nil {
		return Summary{}, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g := newGrammar(o)
	queue, err := firstBatches(ctx, files, g)
	if err != nil {
		return Summary{}, err
	}
	s := summarizer{Summary{Warnings: []string{}, Resolution: time.Millisecond}, map[string]*fileProblem{}}
	sorted := sorter{yield: yield, maxBytes: maxHeld}
	for len(queue) > 0 {
		c := &queue[0]
		sorted.add(c.batch, c.time)
		if err := c.advance(ctx, g); err != nil {
			return Summary{}, err
		}
		if c.batch == nil {
			s.addFile(c.reader)
			*c = cursor{}
			queue = queue[1:]
			continue
		}
		for i := 1; i < len(queue) && queue[i].time < queue[i-1].time; i++ {
			queue[i], queue[i-1] = queue[i-1], queue[i]
		}
	}
	switch {
	case s.Requests == 0 && s.Skipped > 0:
		return Summary{}, o.noRequest(s.FirstSkipped)
	case s.Requests == 0:
		return Summary{}, errors.New("the log is empty.\n" + expected)
	}
	sorted.release(math.MaxInt64)
	s.warnOfOrder(&sorted)
	return s.Summary, nil
}

// firstBatches returns a cursor for each file, in the order of their times.
func firstBatches(ctx context.Context, files []File, g *grammar) ([]cursor, error) {
	queue := make([]cursor, len(files))
	for i, file := range files {
		c := &queue[i]
		c.file = file
		if err := c.advance(ctx, g); err != nil {
			return nil, err
		}
		if i >= keptOpen && file.Regular {
			c.close()
		}
	}
	slices.SortStableFunc(queue, func(a, b cursor) int { return cmp.Compare(a.time, b.time) })
	return queue, nil
}
