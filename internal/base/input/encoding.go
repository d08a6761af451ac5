package input

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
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

// replacement is what the decoders of x/text write for bytes that their encoding does not define.
const replacement = "\ufffd"

// marksOfPart matches the byte order marks that joined files, such as a certificate chain, have before each part.
var marksOfPart = regexp.MustCompile(`\n\x{feff}+`)

// decoder wraps a decoder of x/text. It stops where that would replace bytes in silence, and ends lines with \n.
// It serves one text, so it needs no Reset.
type decoder struct {
	transform.NopResetter

	given   Encoding
	hasFlag bool // the user can name another encoding

	used    Encoding
	hasMark bool
	inner   *encoding.Decoder // nil until the start of the text is known
	lines   int               // that have ended so far
	inLine  bool              // the current line has text
	afterCR bool              // the last character was \r
}

// Transform implements transform.Transformer.
func (d *decoder) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	if d.inner == nil {
		if len(src) < len(mark) && !atEOF {
			return 0, 0, transform.ErrShortSrc
		}
		d.used = d.given.of(src)
		d.inner = d.used.codec.NewDecoder()
		d.hasMark = HasMark(src)
	}
	nDst, nSrc, err = d.inner.Transform(dst, src, atEOF)
	valid := d.validLength(dst[:nDst], src)
	text := d.endLines(dst[:valid])
	d.lines += bytes.Count(text, []byte("\n"))
	if valid < nDst {
		err = &EncodingError{line: d.lines + 1, expected: d.used.name, hasFlag: d.hasFlag, hasMark: d.hasMark}
	}
	return copy(dst, text), nSrc, err
}

// validLength returns the length of text before its first mistake. text was decoded from raw.
func (d *decoder) validLength(text, raw []byte) int {
	// UTF-32, and UTF-16 without a mark, are often valid UTF-8, but they have zero bytes.
	text, _, _ = bytes.Cut(text, []byte{0})
	for end := 0; ; {
		i := bytes.Index(text[end:], []byte(replacement))
		if i < 0 {
			return len(text)
		}
		// The file may have this very character. Only then does encoding it give the file's bytes.
		part := text[end : end+i+len(replacement)]
		encoded, err := d.used.codec.NewEncoder().Bytes(part)
		if err != nil || !bytes.HasPrefix(raw, encoded) {
			return end + i
		}
		raw = raw[len(encoded):]
		end += len(part)
	}
}

// endLines turns \r\n and \r into \n in the next piece of the text, and removes the marks at the start of lines.
func (d *decoder) endLines(text []byte) []byte {
	if len(text) == 0 {
		return text
	}
	endsInCR := text[len(text)-1] == '\r'
	if d.afterCR {
		text = bytes.TrimPrefix(text, []byte("\n"))
	}
	d.afterCR = endsInCR
	if !d.inLine {
		text = bytes.TrimLeft(text, mark)
	}
	if bytes.Contains(text, []byte("\r")) {
		text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	if bytes.Contains(text, []byte(mark)) {
		text = marksOfPart.ReplaceAll(text, []byte("\n"))
	}
	if len(text) > 0 {
		d.inLine = text[len(text)-1] != '\n'
	}
	return text
}
