package accesslog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"time"
)

// Options says how to read logs.
type Options struct {
	Fields    Fields
	LogFormat LogFormat
	Trusted   []netip.Prefix // proxies whose X-Forwarded-For counts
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

// cursor holds the next batch of a file.
type cursor struct {
	file  *fileReader
	batch []*Entry // nil at the end
	time  int64    // the earliest of the batch, so that one line from the future cannot hold up the file
}

func (c *cursor) advance(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case c.batch = <-c.file.batches:
	}
	c.time = math.MaxInt64
	if c.batch == nil {
		return c.file.err
	}
	for _, e := range c.batch {
		c.time = min(c.time, e.Time)
	}
	return nil
}

// Read merges at least one file by time, and calls yield for each request. It fails if a file has lines
// but no request, or if all are empty. After an error, a read of a file may still be in progress.
func Read(ctx context.Context, files []File, o *Options, yield func(*Entry)) (Summary, error) {
	if err := o.checkLogFormat(); err != nil {
		return Summary{}, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var cursors []*cursor
	for _, file := range files {
		c := &cursor{file: startReading(ctx, file, o)}
		if err := c.advance(ctx); err != nil {
			return Summary{}, err
		}
		cursors = append(cursors, c)
	}
	sorted := sorter{yield: yield, maxBytes: maxHeld}
	for {
		c := slices.MinFunc(cursors, func(a, b *cursor) int { return cmp.Compare(a.time, b.time) })
		if c.batch == nil {
			break
		}
		sorted.add(c.batch, c.time)
		if err := c.advance(ctx); err != nil {
			return Summary{}, err
		}
	}
	if sorted.arrived == 0 {
		return Summary{}, errors.New("the log is empty.\n" + expected)
	}
	sorted.release(math.MaxInt64)

	s := Summary{Warnings: []string{}, Resolution: time.Millisecond}
	for _, c := range cursors {
		s.addFile(c.file, o)
	}
	s.warnOfOrder(&sorted)
	return s, nil
}

func (s *Summary) addFile(f *fileReader, o *Options) {
	if f.requests == 0 {
		s.Warnf("%s is empty", f.Name)
		return
	}
	s.Requests += f.requests
	s.Skipped += f.skipped
	s.FirstSkipped = cmp.Or(s.FirstSkipped, f.firstSkipped)
	if !f.fractions {
		s.Resolution = time.Second
	}
	if f.cutOff {
		s.Warnf("%s ends in the middle of its gzip data, after %d requests", f.Name, f.requests)
	}
	if f.trailing {
		s.Warnf("%s has other data after its gzip data, which is ignored", f.Name)
	}
	if len(o.Trusted) > 0 && !f.forwarded {
		s.Warnf("--trusted has no effect on %s: no request from these proxies has X-Forwarded-For", f.Name)
	}
	for r, name := range o.Fields.roleNames() {
		if field := o.Fields.named[name]; field != "" && !f.found[r] {
			s.Warnf("--field %s has no effect on %s: no request has a value in the field %q", name, f.Name, field)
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
