package input

import (
	"bytes"
	"regexp"

	"golang.org/x/text/encoding"
	"golang.org/x/text/transform"
)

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
