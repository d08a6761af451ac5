// Package recordfile reads and writes files of client records, in CSV and JSON Lines, and finds the
// changes that importing a file makes. It hashes API keys as it reads them. Its errors name lines and
// columns rather than quote cells, because any cell may hold a misplaced key.
package recordfile

import (
	"bytes"
	"errors"
	"fmt"
	"math/bits"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

	"github.com/rlserver/rlserver/internal/input"
	"github.com/rlserver/rlserver/policy"
)

// File is the content of a file of records.
type File struct {
	Notes []string // what was skipped or guessed

	options  Options
	clients  []*Change // in the order of their first rows, until Read sorts them by name
	byName   map[string]*Change
	anchors  anchorReader
	problems Problems

	listLines []int // the lines in which one key looks like several
}

// Change is what all rows of one client say, or the deletion of a client that has no row.
type Change struct {
	policy.RecordChange

	Line     int   // of the client's first row
	keyLines []int // of each of AddKeys
}

// jsonStart matches the start of an object or a list of objects, but not a title in brackets.
var jsonStart = regexp.MustCompile(`^\s*(\{|\[\s*[{\]])`)

// Read reads a file in either format. It fails if no row can be read; Plan reports the errors of single
// rows. Even after an error, the File has its Notes.
func Read(raw []byte, o Options) (*File, error) {
	if o.Zone == nil {
		o.Zone = func() (*time.Location, error) { return time.UTC, nil }
	}
	o.Zone = sync.OnceValues(o.Zone)
	f, err := readRows(raw, o, 0)
	if left := anyOrder &^ f.anchors.ruledOut; f.anchors.ambiguous && bits.OnesCount8(uint8(left)) == 1 {
		f, err = readRows(raw, o, left) // the date that settles the order may be the last
	}
	if err == nil {
		err = f.checkAnchors()
	}
	f.noteListsOfKeys()
	f.noteOddNames()
	slices.SortFunc(f.clients, func(a, b *Change) int { return strings.Compare(a.Name, b.Name) })
	return f, err
}

func readRows(raw []byte, o Options, settled dateOrders) (*File, error) {
	f := &File{options: o, byName: map[string]*Change{}}
	f.anchors = anchorReader{given: o.order, settled: settled, zone: o.Zone, known: map[string]string{}}
	text, err := f.decode(raw)
	switch {
	case err != nil || len(bytes.TrimSpace(text)) == 0:
		return f, err
	case jsonStart.Match(text):
		return f, f.readJSON(text)
	}
	return f, f.readCSV(text)
}

// decode returns the file as UTF-8 with \n at the end of lines.
func (f *File) decode(raw []byte) ([]byte, error) {
	switch {
	case bytes.HasPrefix(raw, []byte("PK\x03\x04")), bytes.HasPrefix(raw, []byte("\xd0\xcf\x11\xe0")):
		return nil, errors.New(`this is a workbook (.xlsx, .xls, .ods) or a ZIP archive; save the sheet as "CSV UTF-8"`)
	case input.IsGzip(raw):
		return nil, errors.New("this file is compressed; use gunzip -c FILE | rlserver clients import -")
	}
	text, err := input.Decode(raw)
	if err != nil {
		return nil, err
	}
	if bytes.IndexByte(text, '\r') >= 0 { // no value may contain it, so it ends a line
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	if utf8.Valid(text) {
		return text, nil
	}
	line := input.LineAt(text, bytes.IndexRune(text, utf8.RuneError))
	if bytes.ContainsFunc(text, func(c rune) bool { return c >= utf8.RuneSelf && c != utf8.RuneError }) {
		return nil, fmt.Errorf("line %d is not UTF-8, but other text is; save the whole file as UTF-8", line)
	}
	f.notef("line %d is not UTF-8, so the file is read as Windows-1252", line)
	return charmap.Windows1252.NewDecoder().Bytes(text)
}

func (f *File) notef(format string, args ...any) {
	const maxNotes = 200
	if len(f.Notes) < maxNotes {
		f.Notes = append(f.Notes, fmt.Sprintf(format, args...))
	}
}

// noteListsOfKeys notes the keys that look like several, none of which would find its client.
func (f *File) noteListsOfKeys() {
	if len(f.listLines) == 0 {
		return
	}
	where := fmt.Sprint("line ", f.listLines[0])
	if more := len(f.listLines) - 1; more > 0 {
		where += fmt.Sprintf(" and %d more", more)
	}
	f.notef("%s: %s has a comma, a space or another mark of a list, but is read as one key; "+
		"give each key a row of its own", where, keyColumn)
}

// noteOddNames notes the names that are valid, but more often a mistake.
func (f *File) noteOddNames() {
	for i, c := range f.clients {
		plain := strings.ToLower(strings.TrimSpace(c.Name))
		switch {
		case plain != c.Name && f.byName[plain] != nil:
			f.notef("the clients in lines %d and %d differ only in case or spaces, and get two records",
				c.Line, f.byName[plain].Line)
		case i == len(f.clients)-1 && (plain == "total" || plain == "grand total" || plain == "sum"):
			f.notef("line %d looks like a total, and is read as a client", c.Line)
		}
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
