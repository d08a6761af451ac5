package accesslog

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/rlserver/rlserver/internal/base/input"
)

const (
	maxLine   = 1 << 20 // bytes of a line that are read; the rest is ignored
	batchSize = 512     // entries
)

const expected = `Expected one request per line, in plain text or gzip, in one of these formats:
  common, combined  192.0.2.7 - - [31/Jan/2026:09:00:00 +0000] "GET / HTTP/1.1" 200 5 ...
  Envoy's default   [2026-01-31T09:00:00.000Z] "GET / HTTP/1.1" 200 - 0 5 1 1 "192.0.2.7" ...
  JSON              of nginx, Caddy, Traefik or Envoy; --field names other fields
  AWS               of an Application or Classic Load Balancer
  W3C               of CloudFront or IIS, after its line #Fields
  HAProxy           with option httplog
Docker, Kubernetes, Compose or syslog may wrap the lines; --log-format describes any other format`

// File is an open log.
type File struct {
	Name   string
	Reader io.Reader
}

// Problem is what is wrong with a line.
type Problem struct {
	Place

	Reason string `json:"reason"`
	Text   string `json:"text,omitempty"` // the start of the line, unless that may hold an API key
}

func (p *Problem) String() string {
	if p.Text == "" {
		return fmt.Sprintf("%v: %s", p.Place, p.Reason)
	}
	return fmt.Sprintf("%v: %s: %q", p.Place, p.Reason, p.Text)
}

// fileReader reads a file on a goroutine of its own, which owns all fields until it closes batches.
type fileReader struct {
	File
	*parser

	hideText bool
	batches  chan []*Entry

	held     [2]piece // of a container's stdout and stderr
	lineEnds bool     // some piece from Docker had a line end
	bare     bool     // some request was not a piece, so a line that looks like one may begin with a visitor's text

	requests, skipped int64
	firstSkipped      *Problem
	fractions         bool // some time has a fraction of a second
	cutOff            bool // the gzip data ends early
	trailing          bool // other data follows the gzip data
	err               error
}

func startReading(ctx context.Context, file File, o *Options) *fileReader {
	f := &fileReader{File: file, parser: newParser(o), hideText: o.Fields.HasAPIKey(), batches: make(chan []*Entry)}
	go func() {
		defer close(f.batches)
		err := f.read(ctx)
		switch {
		case errors.Is(err, io.ErrUnexpectedEOF) && f.requests > 0:
			f.cutOff = true
		case errors.Is(err, input.ErrAfterGzip) && f.requests > 0:
			f.trailing = true
		case err != nil:
			f.err = fmt.Errorf("%s cannot be read: %w", f.Name, err)
		case f.requests == 0 && f.skipped > 0 && f.logFormat != nil:
			f.err = fmt.Errorf("%s has no request.\n%v\nExpected %q", f.Name, f.firstSkipped, o.LogFormat.text)
		case f.requests == 0 && f.skipped > 0:
			f.err = fmt.Errorf("%s has no request in a known format.\n%v\n%s", f.Name, f.firstSkipped, expected)
		}
	}()
	return f
}

func (f *fileReader) read(ctx context.Context) error {
	var batch []*Entry
	finder := rewindFinder{yield: func(e *Entry) {
		if batch = append(batch, e); len(batch) == batchSize {
			f.send(ctx, batch)
			batch = make([]*Entry, 0, batchSize)
		}
	}}
	lines := scanLines(f.Reader)
	for n := int64(1); ctx.Err() == nil && lines.Scan(); n++ {
		if e := f.readPiece(lines.Bytes(), Place{f.Name, n}); e != nil {
			finder.add(e)
		}
	}
	for _, held := range f.held {
		if !held.partial {
			continue
		}
		if e := f.readLine(held.text, held.place); e != nil {
			finder.add(e)
		}
	}
	finder.end()
	if len(batch) > 0 {
		f.send(ctx, batch)
	}
	return errors.Join(lines.Err(), ctx.Err())
}

func (f *fileReader) send(ctx context.Context, batch []*Entry) {
	select {
	case f.batches <- batch:
	case <-ctx.Done():
	}
}

// readLine returns nil for a line that is blank or skipped.
func (f *fileReader) readLine(line []byte, place Place) *Entry {
	line = bytes.TrimSpace(line)
	if len(line) == 0 {
		return nil
	}
	e, err := f.parse(line)
	if err == nil {
		e.Place = place
		f.requests++
		f.fractions = f.fractions || e.Time%int64(time.Second) != 0
		return e
	}
	if errors.Is(err, errNoRequest) {
		return nil
	}
	if f.skipped++; f.skipped == 1 {
		f.firstSkipped = &Problem{Place: place, Reason: err.Error()}
		if isJSON := bytes.Contains(line, []byte(`":`)); !isJSON && !f.hideText {
			f.firstSkipped.Text = excerpt(string(line))
		}
	}
	return nil
}

// scanLines returns the lines of text that may be compressed, or in UTF-16 as PowerShell saves it.
func scanLines(r io.Reader) *bufio.Scanner {
	start, r := peek(r)
	if input.IsGzip(start) {
		start, r = peek(input.Gunzip(r))
	}
	if bytes.HasPrefix(start, []byte("\xff\xfe")) || bytes.HasPrefix(start, []byte("\xfe\xff")) {
		r = unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewDecoder().Reader(r)
	}
	splitter := lineSplitter{end: '\n'}
	if !bytes.Contains(start, []byte("\n")) && bytes.Contains(start, []byte("\r")) {
		splitter.end = '\r'
	}
	lines := bufio.NewScanner(r)
	lines.Buffer(make([]byte, 64<<10), maxLine)
	lines.Split(splitter.split)
	return lines
}

// peek returns the first bytes of r, and a reader of all.
func peek(r io.Reader) (start []byte, all io.Reader) {
	buffered := bufio.NewReader(r)
	start, err := buffered.Peek(buffered.Size())
	if errors.Is(err, io.EOF) { // a terminal would wait for more
		return start, bytes.NewReader(start)
	}
	return start, buffered // files and gzip repeat any other error
}

type lineSplitter struct {
	end     byte
	tooLong bool // the start of the current line has been returned
}

func (s *lineSplitter) split(data []byte, atEOF bool) (advance int, line []byte, _ error) {
	rest := data
	if s.tooLong {
		var found bool
		_, rest, found = bytes.Cut(rest, []byte{s.end})
		s.tooLong = !found
	}
	rest = bytes.TrimLeft(rest, "\x00") // logrotate's copytruncate can leave a hole
	line, after, found := bytes.Cut(rest, []byte{s.end})
	switch {
	case found, atEOF && len(line) > 0:
	case len(line) >= maxLine:
		s.tooLong = true
	default:
		return len(data) - len(rest), nil, nil
	}
	return len(data) - len(after), line, nil
}
