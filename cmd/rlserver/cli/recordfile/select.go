package recordfile

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/display"
)

// This file applies --select to the rows of an export, and notes an export that seems to need it.

const maxValues = 100 // of a selected column that are remembered

var (
	statusHeader = regexp.MustCompile(`(?i)(status|state)$`)
	endedStatus  = regexp.MustCompile(`(?i)^(cancell?ed|(incomplete.)?expired|unpaid|paused|inactive|ended|deleted)$`)
)

// Select reads a value of --select, such as status=active,trialing.
func (o *Options) Select(text string) error {
	if header, _, found := strings.Cut(text, "="); !found || withoutGaps(header) == "" {
		return errors.New("want a column and its values, such as status=active,trialing")
	}
	if o.selected == nil {
		o.selected = input.Selection{}
	}
	return o.selected.Add(text)
}

// selectedField returns the field of --select that names a header, or "".
func (o *Options) selectedField(header string) string {
	for field := range o.selected {
		if sameHeader(header, field) {
			return field
		}
	}
	return ""
}

// rowFilter is the state of applying --select.
type rowFilter struct {
	row        input.Selection // the values of the current row
	all        input.Selection // the first different values of all rows
	leftOut    rowList         // only the names
	notedEnded bool
}

// watcher returns what takes the cells below a header, or nil if neither --select nor its note needs them.
func (f *File) watcher(header string) func(text string, line int) {
	s, field := &f.filter, f.options.selectedField(header)
	switch {
	case field != "":
		return func(text string, _ int) {
			s.row[field] = append(s.row[field], text)
			if !s.all.Has(field, text) && (len(s.all[field]) < maxValues || f.options.selected.Has(field, text)) {
				s.all[field] = append(s.all[field], strings.Clone(text))
			}
		}
	case f.options.selected == nil && f.options.columnOf(header) == "" && statusHeader.MatchString(header):
		return func(text string, line int) {
			if !s.notedEnded && endedStatus.MatchString(text) {
				s.notedEnded = true
				f.notef("line %d has %q in %s, but every row is imported; choose rows with --select, such as "+
					"--select status=active,trialing", line, text, input.QuoteLabel(header))
			}
		}
	}
	return nil
}

// endRow keeps a row that --select wants, or returns why it is invalid. The errors of other rows do not matter.
func (f *File) endRow(row *Change) error {
	s := &f.filter
	wanted := f.options.selected.Matches(func(field string) []string { return s.row[field] })
	clear(s.row)
	switch {
	case !wanted:
		s.leftOut.add(&Change{RecordChange: policy.RecordChange{Name: row.Name}})
		return nil
	case row.invalid != nil:
		return row.invalid
	}
	return f.add(row)
}

// checkSelection fails if a selected value looks misspelled, or if no row is left. A value that no row has gets
// only a note, because an export need not have a trial on every day.
func (f *File) checkSelection() error {
	s, selected := &f.filter, f.options.selected
	for _, field := range slices.Sorted(maps.Keys(selected)) {
		others := slices.DeleteFunc(slices.Clone(s.all[field]), func(value string) bool { return selected.Has(field, value) })
		for _, value := range selected[field] {
			if s.all.Has(field, value) {
				continue
			}
			problem := fmt.Sprintf("--select %s: no row has %q", field, value)
			if near := input.Nearest(value, others...); near != "" {
				return fmt.Errorf("%s; did you mean %s?", problem, input.QuoteLabel(near))
			}
			f.notef("%s; the rows have %s", problem, quoteLabels(s.all[field]))
		}
	}
	switch n := s.leftOut.len(); {
	case n > 0 && f.rows.len()+f.problems.count == 0:
		return errors.New("--select leaves out every row")
	case n > 0:
		f.notef("--select leaves out %s", display.Plural(n, "row"))
	}
	s.leftOut.sort()
	return nil
}
