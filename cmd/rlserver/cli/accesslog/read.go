package accesslog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"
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

// Summary describes the logs that were read.
type Summary struct {
	Requests     int64    `json:"requests"`
	Skipped      int64    `json:"skipped"` // lines that are neither requests nor blank
	FirstSkipped *Problem `json:"first_skipped,omitempty"`
	Warnings     []string `json:"warnings"`

	Resolution time.Duration `json:"-"` // of the coarsest file: a second or a millisecond
}

// Warnf adds a warning.
func (s *Summary) Warnf(format string, args ...any) {
	s.Warnings = append(s.Warnings, fmt.Sprintf(format, args...))
}

// summarizer builds a Summary. It gives one warning for all files with the same problem, because there may be thousands.
type summarizer struct {
	Summary

	problems map[string]*fileProblem // by the format of the warning
}

type fileProblem struct {
	index  int    // in Warnings
	first  string // the warning for the first file
	others int
}

// warnOfFile takes a format whose text tells the problem from others.
func (s *summarizer) warnOfFile(format string, args ...any) {
	p := s.problems[format]
	if p == nil {
		s.Warnf(format, args...)
		s.problems[format] = &fileProblem{index: len(s.Warnings) - 1, first: s.Warnings[len(s.Warnings)-1]}
		return
	}
	p.others++
	s.Warnings[p.index] = fmt.Sprintf("%s (other files like it: %d)", p.first, p.others)
}

func (s *summarizer) addFile(f *fileReader) {
	s.Requests += f.requests
	s.Skipped += f.skipped
	s.FirstSkipped = cmp.Or(s.FirstSkipped, f.firstSkipped)
	if f.cutOff {
		s.warnOfFile("%s ends in the middle of its gzip data, after %d requests", f.Name, f.requests)
	}
	if f.damagedLine > 0 {
		s.warnOfFile("%v has bytes that are no text, which a visitor may have sent; if the log is not UTF-8, "+
			input.EncodingAdvice, Place{f.Name, f.damagedLine})
	}
	if f.longLine > 0 {
		s.warnOfFile("%v is longer than 1 MiB, and the rest of that line is ignored", Place{f.Name, f.longLine})
	}
	if f.requests+f.skipped == 0 {
		s.warnOfFile("%s is empty", f.Name)
	}
	if f.requests > 0 {
		s.addRequests(f)
	}
}

func (s *summarizer) addRequests(f *fileReader) {
	if !f.fractions {
		s.Resolution = time.Second
	}
	if f.starts.doubtful() {
		s.warnOfFile("lines of %s begin with two addresses, and the wrong one may count as the visitor; "+
			"describe the lines with --log-format, such as '$host $remote_addr ...'", f.Name)
	}
	if len(f.Trusted) > 0 && !f.forwarded {
		s.warnOfFile("--trusted has no effect on %s: no request from these proxies has X-Forwarded-For", f.Name)
	}
	for r, name := range f.Fields.roleNames() {
		if field := f.Fields.named[name]; field != "" && !f.found[r] {
			flag := "--field " + strings.ReplaceAll(name, "%", "%%")
			s.warnOfFile(flag+" has no effect on %s: no request has a value in the field %q", f.Name, field)
		}
	}
}

func (s *Summary) warnOfOrder(sorted *sorter) {
	if late := sorted.late; late.n > 0 {
		s.Warnf("requests that are too far out of order count later than they came: %d, first at %v",
			late.n, late.first)
	}
	if restarts := sorted.restarts; restarts.n > 0 {
		s.Warnf("the log goes back in time, so all buckets start again (times: %d, first at %v); "+
			"name the files one by one instead of joining them", restarts.n, restarts.first)
	}
}
