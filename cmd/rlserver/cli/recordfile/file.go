package recordfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/policy"
)

// File is the content of a file of records.
type File struct {
	Notes []string // what was skipped or guessed

	options  Options
	rows     rowList // sorted at the end of Read
	undated  rowList // the rows with an ambiguous anchor, until all dates are known
	anchors  anchorReader
	filter   rowFilter
	problems Problems
	source   rowSource
}

// Change is what all rows of one client say, or the deletion of a client that has no row.
type Change struct {
	policy.RecordChange

	Line    int   // of the client's first row
	undated bool  // Anchor is still the text of the cell
	invalid error // the first error in a cell
}

// jsonStart matches the start of an object or a list of objects, but not a title in brackets.
var jsonStart = regexp.MustCompile(`^\s*(\{|\[\s*[{\]])`)

// Read reads a file in either format. It fails if no row can be read; Plan reports the errors of single
// rows. Even after an error, the File has its Notes.
func Read(source io.Reader, o Options) (*File, error) {
	if o.Zone == nil {
		o.Zone = func() (*time.Location, error) { return time.UTC, nil }
	}
	if o.Rules == nil {
		o.Rules = func() []*policy.Rule { return nil }
	}
	f := &File{options: o, filter: rowFilter{row: input.Selection{}, all: input.Selection{}}}
	f.anchors = anchorReader{given: o.order, zone: sync.OnceValues(o.Zone), known: map[string]string{}}
	start, source := input.Peek(source)
	if err := checkKind(start); err != nil {
		return f, err
	}
	text := o.Encoding.NewReader(source)
	err := f.readRows(text)
	if f.source.exceeded != nil {
		return f, err
	}
	// A mistake in the encoding comes first, because it may be the cause of the others.
	if _, unreadable := io.Copy(io.Discard, text); unreadable != nil {
		return &File{}, unreadable
	}
	f.settleDates()
	if err == nil {
		err = f.checkAnchors()
	}
	if err == nil {
		err = f.checkSelection()
	}
	f.rows.sort()
	for first := range f.rows.firsts() {
		if f.rows.continues(first + 1) {
			f.client(first) // reports the rows that disagree
		}
	}
	return f, err
}

// checkKind refuses the files that are often given in place of a text.
func checkKind(start []byte) error {
	switch {
	case bytes.HasPrefix(start, []byte("PK\x03\x04")), bytes.HasPrefix(start, []byte("\xd0\xcf\x11\xe0")):
		return errors.New(`this is a workbook (.xlsx, .xls, .ods) or a ZIP archive; save the sheet as "CSV UTF-8"`)
	case input.IsGzip(start):
		return errors.New("this file is compressed; use gunzip -c FILE | rlserver clients import -")
	}
	return nil
}

func (f *File) readRows(text io.Reader) error {
	const startSize = 2 * maxHeader
	start, err := io.ReadAll(io.LimitReader(text, startSize))
	switch {
	case err != nil || len(start) < startSize && len(bytes.TrimSpace(start)) == 0:
		return err
	case jsonStart.Match(start):
		f.source.Reader = io.MultiReader(bytes.NewReader(start), text)
		return f.readJSON()
	}
	return f.readCSV(start, text)
}

func (f *File) notef(format string, args ...any) {
	const maxNotes = 200
	if len(f.Notes) < maxNotes {
		f.Notes = append(f.Notes, fmt.Sprintf(format, args...))
	}
}

// maxReported is the number of errors that are reported in full.
const maxReported = 20

// Problems collects the errors of rows.
type Problems struct {
	first []problem // sorted by line
	count int
}

type problem struct {
	line int
	err  error
}

// Add records an error in a line.
func (p *Problems) Add(line int, err error) {
	p.count++
	p.first = append(p.first, problem{line, err})
	slices.SortStableFunc(p.first, func(a, b problem) int { return a.line - b.line })
	p.first = p.first[:min(len(p.first), maxReported)]
}

// Len returns the number of errors.
func (p *Problems) Len() int { return p.count }

// Err returns an error with the first problems and the number of the others, or nil if there is none.
func (p *Problems) Err() error {
	var lines []string
	for _, one := range p.first {
		lines = append(lines, fmt.Sprintf("line %d: %v", one.line, one.err))
	}
	text := strings.Join(lines, "\n")
	switch {
	case p.count == 0:
		return nil
	case p.count == 1:
		return errors.New(text)
	case p.count > maxReported:
		text += fmt.Sprintf("\nand %d more", p.count-maxReported)
	}
	return fmt.Errorf("%d errors:\n%s", p.count, text)
}

// The bounds of a file. One byte of it can take dozens in memory.
const (
	maxRow     = 1 << 20 // bytes
	maxRows    = 20_000_000
	maxColumns = 1 << 14 // as in a spreadsheet
)

var (
	errLongRow = fmt.Errorf("the row is longer than %d MiB; is a closing quote missing?", maxRow>>20)
	errRows    = fmt.Errorf("a file may have %d rows; import it in parts", maxRows)
	errColumns = fmt.Errorf("a file may have %d columns", maxColumns)
)

// rowSource stops a parser within a row that is too long, and after too many rows.
type rowSource struct {
	io.Reader

	rows     int   // that have ended
	lines    int   // that have ended, also in the parser's buffer
	rowBytes int   // that were read since the last row ended
	exceeded error // the bound; nothing more is read
}

// Read implements io.Reader. It reads little at a time, so that the parser is never far behind.
func (s *rowSource) Read(b []byte) (int, error) {
	switch {
	case s.exceeded != nil:
	case s.rowBytes > maxRow:
		s.exceeded = errLongRow
	case s.rows > maxRows:
		s.exceeded = errRows
	default:
		n, err := s.Reader.Read(b[:min(len(b), 4<<10)])
		s.lines += bytes.Count(b[:n], []byte("\n"))
		s.rowBytes += n
		return n, err
	}
	return 0, s.exceeded
}

func (s *rowSource) endRow() {
	s.rows++
	s.rowBytes = 0
}
