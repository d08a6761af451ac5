package recordfile

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/policy"
)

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
