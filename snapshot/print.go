package snapshot

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

// Print writes a human-readable dump of a snapshot or journal. It prints one line for the header,
// and one for each slot, bucket and ID. Buckets appear as of the time they were written. It describes
// each unreadable part, and continues after it as Open would. Print returns write errors, and read
// errors after which nothing is readable.
//
// If r is not a seekable file, Print reads it into memory, and fails after 128 MiB. It takes r for a journal if
// its Name says so.
func Print(w io.Writer, r io.Reader) error {
	file, err := fileOf(r)
	if err != nil {
		return err
	}
	p := printer{bufio.NewWriter(w)}
	err = p.all(file)
	return errors.Join(err, p.out.Flush())
}

const maxStream = 128 << 20 // bytes

// fileOf gives random access to the rest of r.
func fileOf(r io.Reader) (*damagedFile, error) {
	f := &damagedFile{now: maxInstant / 2}
	if named, ok := r.(interface{ Name() string }); ok {
		f.journal = strings.Contains(filepath.Base(named.Name()), journalSuffix)
	}
	if file, ok := r.(*os.File); ok {
		info, statErr := file.Stat()
		at, seekErr := file.Seek(0, io.SeekCurrent)
		if statErr == nil && seekErr == nil && info.Mode().IsRegular() {
			f.size, f.now = info.Size()-at, info.ModTime().Add(time.Second).UnixNano() // file times are coarse
			f.input = io.NewSectionReader(file, at, f.size)
			return f, nil
		}
	}
	data, err := io.ReadAll(io.LimitReader(r, maxStream+1))
	if len(data) > maxStream {
		return nil, fmt.Errorf("a stream may have %d MiB; save it as a file", maxStream>>20)
	}
	f.input, f.size = bytes.NewReader(data), int64(len(data))
	return f, err
}

type printer struct{ out *bufio.Writer }

// printf writes formatted text. The final Flush reports any write error.
func (p printer) printf(format string, args ...any) { _, _ = fmt.Fprintf(p.out, format, args...) }

func inWritersTime(written int64) int64 { return written }

func (p printer) all(file *damagedFile) error {
	r, err := NewReader(io.NewSectionReader(file.input, 0, file.size), inWritersTime)
	if err != nil {
		return p.damaged(file, &Reader{}, err)
	}
	h := r.header
	p.printf("format %d, node %q, number %d, begun %s\n", formatVersion, h.Node, h.Number, formatTime(h.Written))
	file.header = h
	for {
		s, err := r.Next()
		switch {
		case err == nil:
			p.slot(s, r.format)
			file.last = new(infoOf(s, r.sectionStart, r.offset))
		case errors.Is(err, io.EOF):
			p.end(r)
			return nil
		default:
			return p.damaged(file, r, err)
		}
	}
}

// damaged prints the rest of a file, after r has failed with cause. It adds what it finds to r.
func (p printer) damaged(file *damagedFile, r *Reader, cause error) error {
	gaps := file.salvage(r.sectionStart, cause)
	if first := gaps[0]; first.next.from == first.next.to && !errors.Is(cause, errCorrupt) {
		if first.offset == 0 {
			return cause
		}
		return fmt.Errorf("%w: %s", cause, first.lost())
	}
	l := newLoader()
	l.clock, l.counts = inWritersTime, r.counts
	for _, g := range gaps {
		p.printf("%v: %s\n", g.cause, g.lost())
		l.dropPartial()
		for _, info := range g.next.sections {
			if s, err := l.read(file.input, file.header, info.pos); err != nil {
				p.printf("%v\n", err)
			} else {
				p.slot(s, l.format)
			}
		}
		l.counts.Sections += int64(g.next.marks)
		r.clean, r.ended = r.clean || g.next.clean, g.next.ended
	}
	l.counts.Corrupt += int64(len(gaps)) - r.counts.Corrupt // r may have counted the first gap
	r.counts = l.counts
	p.end(r)
	return nil
}

func (p printer) slot(s *Slot, format int) {
	p.printf("slot %d, version %d, sequence %d, written %s", s.Slot, s.Version, s.Sequence, formatTime(s.Written))
	if format > 1 {
		p.printf(", format %d", format)
	}
	if s.LossAt != 0 {
		p.printf(", counts lost %s before", time.Duration(s.Written-s.LossAt))
	}
	p.printf("\n")
	for i := range s.Records {
		p.record(&s.Records[i], s.Written)
	}
}

func (p printer) record(r *state.Record, now int64) {
	kind := "key"
	if r.Policy {
		kind = "policy's"
	}
	if r.Strict {
		kind = "strict " + kind
	}
	switch {
	case r.All:
		p.printf("  everything is gone\n")
	case r.Gone:
		p.printf("  %s %q is gone\n", kind, r.Key)
	default:
		p.printf("  %s %q, %s %d %s", kind, r.Key, r.Spec.Algorithm, r.Spec.Limit, formatWindow(r.Spec))
		if overage := r.Spec.Overage(); overage > 0 {
			p.printf(" overage %d", overage)
		} else if r.Spec.Burst != r.Spec.Limit {
			p.printf(" burst %d", r.Spec.Burst)
		}
		p.printf(": %d of %d remain, full in %s\n",
			limit.Remaining(r.Spec, &r.Bucket, now), r.Spec.Capacity(), time.Duration(limit.FullIn(r.Spec, &r.Bucket, now)))
		if r.Bucket.Paused(now) {
			p.printf("    paused for %s\n", time.Duration(r.Bucket.Pause.End-now))
		}
		p.ids(r.Bucket.Reservations, now)
		if t := r.Terms; t != nil {
			p.printf("    plan %q, %d units included\n", t.Plan.Name, t.Included())
		}
		for _, b := range r.Bases {
			p.printf("    %d used before slot version %d\n", limit.Used(b.Spec, &b.Bucket, now), b.Version)
		}
	}
}

// ids prints the request IDs of a bucket. Only their hashes are stored.
func (p printer) ids(r *limit.Reservations, now int64) {
	for _, e := range r.InFlight() {
		switch age := time.Duration(now - e.At); {
		case e.ID != 0:
			p.printf("    ID %016x in flight: cost %d, last call %s before\n", e.ID, e.Value.Units, age)
		case e.Value.Units > 0:
			p.printf("    lease without ID: cost %d, taken %s before\n", e.Value.Units, age)
		}
	}
	for _, e := range r.Ended() {
		if e.ID != 0 {
			p.printf("    ID %016x ended %s before\n", e.ID, time.Duration(now-e.At))
		}
	}
}

func formatWindow(spec limit.Spec) string {
	switch {
	case spec.Calendar != nil:
		return "per " + spec.Calendar.Text
	case spec.Algorithm == limit.Concurrency:
		return "with a lease of " + limit.FormatWindow(spec.Window)
	}
	return "per " + limit.FormatWindow(spec.Window)
}

func (p printer) end(r *Reader) {
	if r.clean {
		p.printf("clean stop\n")
	}
	end := "end"
	if !r.Ended() {
		end = "no end, as in a journal"
	}
	c := r.Counts()
	p.printf("%s: %d sections, %d records, %d corrupt, %d skipped\n", end, c.Sections, c.Records, c.Corrupt, c.Skipped)
}

func formatTime(ns int64) string { return time.Unix(0, ns).UTC().Format(time.RFC3339Nano) }
