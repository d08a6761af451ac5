package recordfile

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sort"
	"strings"
	"sync"
	"unicode"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/policy"
)

// rowList holds rows in little more than the bytes of their values, and without a pointer for each.
type rowList struct {
	chunks  [][]byte
	places  []place
	keys    int // in all rows
	scratch []byte
}

type place struct{ chunk, offset uint32 }

const (
	hashSize  = len(policy.KeyHash{})
	chunkSize = 64 << 10 // bytes
)

func (l *rowList) len() int { return len(l.places) }

// add appends a row: its name, line, keys, tier, anchor and attributes.
func (l *rowList) add(row *Change) {
	b := binary.AppendUvarint(wire.AppendBytes(l.scratch[:0], row.Name), uint64(row.Line))
	b = wire.AppendList(b, row.AddKeys, func(b []byte, key policy.KeyHash) []byte { return append(b, key[:]...) })
	for _, text := range []*string{row.Tier, row.Anchor} {
		if b = wire.AppendBool(b, text != nil); text != nil {
			b = wire.AppendBytes(b, *text)
		}
	}
	b = binary.AppendUvarint(b, uint64(len(row.Attrs)))
	for name, value := range row.Attrs {
		b = wire.AppendBytes(wire.AppendBytes(b, name), value)
	}
	l.scratch = b

	last := len(l.chunks) - 1
	if last < 0 || len(l.chunks[last])+len(b) > chunkSize {
		l.chunks = append(l.chunks, make([]byte, 0, chunkSize))
		last++
	}
	l.places = append(l.places, place{uint32(last), uint32(len(l.chunks[last]))})
	l.chunks[last] = append(l.chunks[last], b...)
	l.keys += len(row.AddKeys)
}

func (l *rowList) reader(p place) wire.Reader { return wire.NewReader(l.chunks[p.chunk][p.offset:]) }

// rowHead is the part of a row that is read without an allocation.
type rowHead struct {
	name []byte
	line int
	keys []byte
}

func readHead(r *wire.Reader) rowHead {
	return rowHead{name: r.Bytes(), line: int(r.Uvarint()), keys: r.Take(r.Count() * hashSize)}
}

func (l *rowList) head(i int) rowHead {
	r := l.reader(l.places[i])
	return readHead(&r)
}

func (l *rowList) name(i int) []byte {
	r := l.reader(l.places[i])
	return r.Bytes()
}

func (l *rowList) at(i int) *Change {
	r := l.reader(l.places[i])
	head := readHead(&r)
	row := &Change{RecordChange: policy.RecordChange{Name: string(head.name)}, Line: head.line}
	for key := range slices.Chunk(head.keys, hashSize) {
		row.AddKeys = append(row.AddKeys, policy.KeyHash(key))
	}
	for _, text := range []**string{&row.Tier, &row.Anchor} {
		if r.Byte() != 0 {
			*text = new(string(r.Bytes()))
		}
	}
	for range r.Count() {
		row.setAttr(string(r.Bytes()), string(r.Bytes()))
	}
	return row
}

// drain passes each row of an unsorted list to use, and frees the list as it goes.
func (l *rowList) drain(use func(*Change)) {
	for i, p := range l.places {
		if p.chunk > 0 {
			l.chunks[p.chunk-1] = nil
		}
		use(l.at(i))
	}
	*l = rowList{}
}

// sort orders the rows by name, and then by line. The methods below need that.
func (l *rowList) sort() {
	slices.SortFunc(l.places, func(p, q place) int {
		a, b := l.reader(p), l.reader(q)
		if order := bytes.Compare(a.Bytes(), b.Bytes()); order != 0 {
			return order
		}
		return cmp.Compare(a.Uvarint(), b.Uvarint())
	})
}

// find returns the first row of a client.
func (l *rowList) find(name string) (first int, found bool) {
	wanted := []byte(name)
	return sort.Find(l.len(), func(i int) int { return bytes.Compare(wanted, l.name(i)) })
}

// continues reports whether there is a row i, with the same client as the row before.
func (l *rowList) continues(i int) bool {
	return 0 < i && i < l.len() && bytes.Equal(l.name(i-1), l.name(i))
}

// firsts iterates over the first row of each client.
func (l *rowList) firsts() iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := range l.len() {
			if !l.continues(i) && !yield(i) {
				return
			}
		}
	}
}

// The names of the columns.
const (
	clientColumn = "client"
	tierColumn   = "tier"
	anchorColumn = "anchor"
	keyColumn    = "api_key"
	hashColumn   = "api_key_hash"
	attrPrefix   = "attr."
)

// listMarks holds the characters that separate or enclose the items of a list, and are rare in a key.
const listMarks = `,;| ，；、[{"`

var fixedColumns = [...]string{clientColumn, tierColumn, anchorColumn, keyColumn, hashColumn}

// columnOf returns the column that a header such as "API Key" means, or "". The names of attributes are
// case-sensitive, but a header that does not begin with attr. in lower case was capitalized as a whole.
func columnOf(header string) string {
	header = strings.TrimSpace(header)
	prefix, name, dotted := strings.Cut(header, ".")
	if dotted && (strings.EqualFold(prefix, "attr") || strings.EqualFold(prefix, "attrs")) {
		if prefix != strings.ToLower(prefix) {
			name = strings.ToLower(name)
		}
		return attrPrefix + strings.TrimSpace(name)
	}
	for _, column := range fixedColumns {
		if sameHeader(header, column) {
			return column
		}
	}
	return ""
}

func sameHeader(a, b string) bool { return strings.EqualFold(withoutGaps(a), withoutGaps(b)) }

func withoutGaps(header string) string {
	return strings.Join(strings.Fields(input.WithoutSeparators(header)), "")
}

// cellReader says what happens to the cells below a header, or to the values of a field.
type cellReader struct {
	column string                      // "" if they are not imported
	watch  func(text string, line int) // nil for most
}

// useHeader notes if the column is skipped or an attribute is renamed. place is the text before the header in a note.
func (f *File) useHeader(header, place string) cellReader {
	header = strings.TrimSpace(header)
	column := f.options.columnOf(header)
	attr, isAttr := strings.CutPrefix(column, attrPrefix)
	switch {
	case header == "":
		note := sync.OnceFunc(func() { f.notef("%s has no header and is skipped", place) })
		return cellReader{watch: func(text string, _ int) {
			if text != "" {
				note()
			}
		}}
	case column == anchorColumn:
		f.anchors.inUTC = utcHeader.MatchString(header)
	case f.options.headers[column] != "", column == "" && f.options.selectedField(header) != "":
	case column == "" && f.options.headers != nil: // an export has dozens of other columns
	case isAttr && !strings.HasSuffix(header, attr):
		f.notef("%s %s is read as %s", place, input.QuoteLabel(header), input.QuoteLabel(column))
	case column == "":
		f.notef("%s %s is skipped%s", place, input.QuoteLabel(header), suggestion(header))
	}
	return cellReader{column, f.watcher(header)}
}

func suggestion(header string) string {
	if near := input.Nearest(withoutGaps(header), fixedColumns[:]...); near != "" {
		return "; did you mean " + near + "?"
	}
	if strings.HasPrefix(strings.ToLower(header), "attr") {
		return "; did you mean attr.NAME?"
	}
	return ""
}

// check remembers the first error in the cells of a row.
func (c *Change) check(column string, err error) {
	if err != nil && c.invalid == nil {
		c.invalid = fmt.Errorf("%s %w", input.Visible(column), err)
	}
}

// set stores the text of a cell in a row.
func (f *File) set(row *Change, column, text string) error {
	if i := strings.IndexFunc(text, func(c rune) bool { return !unicode.IsPrint(c) }); i >= 0 {
		return fmt.Errorf("has the unprintable character %U", []rune(text[i:])[0])
	}
	switch column {
	case clientColumn:
		row.Name = text
		if slices.Contains([]string{"total", "grand total", "sum"}, strings.ToLower(text)) {
			f.notef("line %d looks like a total, and is read as a client", row.Line)
		}
	case tierColumn:
		row.Tier = new(text)
	case anchorColumn:
		anchor, err := f.anchors.read(text, row.Line)
		if row.undated = errors.Is(err, errAmbiguous); row.undated {
			anchor = text
		} else if err != nil {
			return err
		}
		row.Anchor = &anchor
	case keyColumn, hashColumn:
		return row.addKey(column, text)
	default:
		row.setAttr(strings.TrimPrefix(column, attrPrefix), text)
	}
	return nil
}

func (c *Change) setAttr(name, value string) {
	if c.Attrs == nil {
		c.Attrs = map[string]string{}
	}
	c.Attrs[name] = value
}

func (c *Change) addKey(column, text string) (err error) {
	var key policy.KeyHash
	switch {
	case text == "":
		return nil
	case column == keyColumn && strings.ContainsAny(withoutID(text), listMarks) && input.CheckAPIKey(text) == nil:
		return errors.New("has a comma, a space or another mark of a list; give each key a row of its own, " +
			"or such a key's SHA-256 as api_key_hash")
	case column == keyColumn:
		key, err = policy.HashKey([]byte(text))
	default:
		key, err = policy.ParseKeyHash(strings.TrimPrefix(text, `\x`)) // PostgreSQL writes bytes with this prefix
	}
	if invalid, ok := errors.AsType[*policy.Error](err); ok {
		return errors.New(invalid.Msg)
	}
	c.AddKeys = append(c.AddKeys, key)
	return nil
}

// withoutID removes the start of a key such as 7|secret, as Laravel makes them.
func withoutID(key string) string {
	return strings.TrimPrefix(strings.TrimLeft(key, "0123456789"), "|")
}

// add keeps a row, unless it is invalid.
func (f *File) add(row *Change) error {
	if row.Name == "" {
		if chosen := f.options.headers[clientColumn]; chosen != "" {
			return fmt.Errorf("client is empty: %q has no value", chosen)
		}
		return errors.New("client is empty")
	}
	if row.undated {
		f.undated.add(row)
		return nil
	}
	if err := row.Check(); err != nil {
		return err
	}
	f.rows.add(row)
	return nil
}

// client returns what all rows of a client say, given its first. A row that disagrees becomes a problem.
func (f *File) client(first int) *Change {
	c := f.rows.at(first)
	for i := first + 1; f.rows.continues(i); i++ {
		row := f.rows.at(i)
		if err := c.merge(row); err != nil {
			f.problems.Add(row.Line, err)
		}
	}
	return c
}

// merge adds a later row to c. An empty value gives way to any other.
func (c *Change) merge(row *Change) error {
	var differs string
	join := func(column string, a, b *string) *string {
		if a == nil || b == nil {
			return cmp.Or(a, b)
		}
		if *a != "" && *b != "" && *a != *b {
			differs = column
		}
		return new(cmp.Or(*a, *b))
	}
	c.Tier = join(tierColumn, c.Tier, row.Tier)
	c.Anchor = join(anchorColumn, c.Anchor, row.Anchor)
	if c.Attrs == nil {
		c.Attrs = row.Attrs
	}
	for _, name := range slices.Sorted(maps.Keys(row.Attrs)) {
		c.Attrs[name] = *join(attrPrefix+name, new(c.Attrs[name]), new(row.Attrs[name]))
	}
	if differs != "" {
		return fmt.Errorf("%s differs from an earlier row of this client, whose first row is in line %d", differs, c.Line)
	}
	for _, key := range row.AddKeys {
		if slices.Contains(c.AddKeys, key) {
			continue
		}
		if len(c.AddKeys) == policy.MaxRecordKeys {
			return fmt.Errorf("a client may have at most %d API keys", policy.MaxRecordKeys)
		}
		c.AddKeys = append(c.AddKeys, key)
	}
	return nil
}
