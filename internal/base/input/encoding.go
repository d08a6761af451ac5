package input

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// EncodingAdvice ends a message about text in an unknown encoding, where the flag --encoding exists.
const EncodingAdvice = "name its encoding with --encoding, such as windows-1252 (Western Europe), " +
	"windows-1250 (Central Europe) or utf-16le"

// Encoding is the value of --encoding. The zero value means UTF-8. A byte order mark overrides it.
// The errors of its readers offer that flag.
type Encoding struct {
	name  string
	codec encoding.Encoding
}

// Set reads a name from IANA's registry, or one that browsers know.
func (e *Encoding) Set(name string) error {
	if strings.EqualFold(name, "ascii") {
		name = "us-ascii" // browsers would read windows-1252
	}
	codec, _ := ianaindex.IANA.Encoding(name) // nil for an unknown name, and for one without a decoder
	if codec == nil {
		codec, _ = htmlindex.Get(name)
	}
	if codec == nil {
		return errors.New("want the name of an encoding, such as windows-1252, windows-1250, iso-8859-2, " +
			"shift_jis or utf-16le")
	}
	*e = Encoding{name: name, codec: codec}
	return nil
}

// NewReader is the function NewReader for a text in this encoding.
func (e Encoding) NewReader(r io.Reader) io.Reader { return transform.NewReader(r, e.newDecoder()) }

// ReadUpTo is Read for a text in this encoding, of at most that many bytes.
func (e Encoding) ReadUpTo(r io.Reader, name string, most int) (File, error) {
	return readUpTo(r, name, most, e.newDecoder())
}

func (e Encoding) newDecoder() *decoder { return &decoder{given: e, hasFlag: true} }

// NewLogReader converts a log to UTF-8. A visitor can put any bytes into a line, so it refuses none, and leaves the
// line ends as they are. IsDamaged finds the lines with bytes that the encoding does not define.
func (e Encoding) NewLogReader(r io.Reader) io.Reader {
	start, r := Peek(r)
	if e = e.of(start); e.codec == unicode.UTF8 {
		return r
	}
	return e.codec.NewDecoder().Reader(r)
}

// IsDamaged reports whether a line from NewLogReader has bytes that were not decoded, or U+FFFD in their place.
func IsDamaged(line []byte) bool {
	return !utf8.Valid(line) || bytes.Contains(line, []byte(replacement))
}

// of returns the encoding of a text with this start.
func (e Encoding) of(start []byte) Encoding {
	switch {
	case bytes.HasPrefix(start, []byte(markLittle)):
		return Encoding{"UTF-16", unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)}
	case bytes.HasPrefix(start, []byte(markBig)):
		return Encoding{"UTF-16", unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)}
	case bytes.HasPrefix(start, []byte(mark)), e.codec == nil:
		return Encoding{"UTF-8", unicode.UTF8}
	}
	return e
}

// The byte order marks of UTF-8 and UTF-16.
const (
	mark       = "\ufeff"
	markLittle = "\xff\xfe"
	markBig    = "\xfe\xff"
)

// HasMark reports whether raw begins with a byte order mark.
func HasMark(raw []byte) bool {
	return bytes.HasPrefix(raw, []byte(mark)) || bytes.HasPrefix(raw, []byte(markLittle)) ||
		bytes.HasPrefix(raw, []byte(markBig))
}

// EncodingError is the error for bytes that are no text in the expected encoding. It never quotes them.
type EncodingError struct {
	line     int
	expected string // the name of the encoding
	hasFlag  bool   // --encoding exists, so the file may be a table
	hasMark  bool   // which overrides that flag
}

func (e *EncodingError) Error() string {
	text := fmt.Sprintf("line %d: the text is not %s; save it as UTF-8", e.line, e.expected)
	if e.hasFlag {
		text += ` ("CSV UTF-8" in a spreadsheet)`
	}
	if e.hasFlag && !e.hasMark {
		text += ", or " + EncodingAdvice
	}
	return text
}
