package recordfile

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/format/recordjson"
)

// jsonRows is the state of reading objects, which may also span lines or be in a list. Its methods
// return only the errors after which reading cannot continue.
type jsonRows struct {
	recordjson.Reader

	file     *File
	columns  map[string]string                      // by field
	watchers map[string]func(text string, line int) // by field; nil for most

	row     *Change
	line    int             // of row
	seen    map[string]bool // the columns of row
	invalid error           // the first error in a value of row
}

func (f *File) readJSON() error {
	r := jsonRows{file: f, columns: map[string]string{}, seen: map[string]bool{}}
	r.watchers = map[string]func(string, int){}
	r.Reader = recordjson.NewStreamReader(&f.source)
	for r.PeekKind() != 0 || len(bytes.TrimLeft(r.UnreadBuffer(), " \t\n")) > 0 {
		var err error
		if r.PeekKind() == '[' {
			err = r.List(r.readRow)
		} else {
			err = r.readRow()
		}
		if err != nil {
			f.problems.Add(r.line, err)
			break
		}
	}
	if f.source.exceeded != nil {
		return fmt.Errorf("line %d: %w", max(r.line, 1), f.source.exceeded)
	}
	if f.rows.len()+f.undated.len()+f.filter.leftOut.len() == 0 {
		f.Notes = nil // the file has another form, in which the names of fields may be keys
		return nil
	}
	return f.options.checkHeaders(slices.Sorted(maps.Keys(r.columns)))
}

func (r *jsonRows) readRow() error {
	ahead := bytes.TrimLeft(r.UnreadBuffer(), ", \t\n") // the caller has peeked at the row
	r.line = 1 + r.file.source.lines - bytes.Count(ahead, []byte("\n"))
	r.row, r.invalid = &Change{Line: r.line}, nil
	clear(r.seen)
	if err := r.Object(r.readField); err != nil {
		return err
	}
	r.file.source.endRow()
	if err := r.file.endRow(r.row, r.invalid); err != nil {
		r.file.problems.Add(r.line, err)
	}
	return nil
}

func (r *jsonRows) readField(field string) error {
	if strings.EqualFold(field, "attr") || strings.EqualFold(field, "attrs") {
		if r.PeekKind() == 'n' {
			return r.Skip()
		}
		return r.Object(func(name string) error { return r.readCell(attrPrefix+name, nil) })
	}
	column, known := r.columns[field]
	if !known {
		if len(r.columns) == maxColumns {
			return errColumns
		}
		column = r.file.useHeader(field, "field")
		r.columns[field] = column
		r.watchers[field] = r.file.watcher(field)
	}
	watch := r.watchers[field]
	switch kind := r.PeekKind(); {
	case column != "":
		return r.readCell(column, watch)
	case watch == nil || kind == '{' || kind == '[':
		return r.Skip()
	}
	text, err := r.Trimmed(r.Text)
	watch(text, r.line)
	return err
}

// readCell reads the value of a column, and passes it to watch too, unless that is nil. Keys may be a list.
func (r *jsonRows) readCell(column string, watch func(string, int)) (err error) {
	if r.seen[column] {
		return fmt.Errorf("%s is given twice", input.QuoteLabel(column))
	}
	r.seen[column] = true
	if column == keyColumn || column == hashColumn {
		err = r.Texts(func(text string) error {
			r.set(column, strings.TrimSpace(text))
			return nil
		})
	} else {
		read := r.Word
		if strings.HasPrefix(column, attrPrefix) {
			read = r.Text // an attribute may be a boolean
		}
		var text string
		text, err = r.Trimmed(read)
		r.set(column, text)
		if watch != nil {
			watch(text, r.line)
		}
	}
	if err != nil {
		return fmt.Errorf("field %s: %w", input.QuoteLabel(column), err)
	}
	return nil
}

func (r *jsonRows) set(column, text string) {
	if err := r.file.set(r.row, column, text); err != nil && r.invalid == nil {
		r.invalid = fmt.Errorf("%s %w", input.Visible(column), err)
	}
}
