package input

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// MaxFile is the size of the largest file that ReadFile and Read accept, in bytes.
const MaxFile = 16 << 20

// ErrTooLong is returned for a file of more than MaxFile bytes.
var ErrTooLong error = tooLongError(MaxFile)

type tooLongError int

func (e tooLongError) Error() string { return fmt.Sprintf("longer than %d bytes", int(e)) }

// File is the content of a text file.
type File struct {
	Text []byte // Raw after Decode: UTF-16 converted, no byte order marks, LF line ends
	Raw  []byte // the bytes on disk
}

// ReadFile reads a text file and normalizes its encoding and line ends with Decode. Errors name the
// file and never quote its content. If only the decoding fails, File.Raw is still set.
func ReadFile(name string) (File, error) { return ReadFileUpTo(name, MaxFile) }

// ReadFileUpTo is ReadFile with another limit, in bytes.
func ReadFileUpTo(name string, most int) (File, error) {
	if strings.Contains(name, "\n") || strings.Contains(name, "-----BEGIN") { // the name may be a pasted private key, so do not quote it
		return File{}, errors.New("a setting has the content of a file; want the file's name")
	}
	f, err := os.Open(name)
	if err != nil {
		return File{}, err
	}
	defer f.Close() //nolint:errcheck // it was only read
	return ReadUpTo(f, name, most)
}

// Read reads and decodes text like ReadFile, but from an open file such as standard input. name is
// used only in errors.
func Read(r io.Reader, name string) (File, error) { return ReadUpTo(r, name, MaxFile) }

// ReadUpTo is Read with another limit, in bytes.
func ReadUpTo(r io.Reader, name string, most int) (File, error) {
	raw, err := io.ReadAll(io.LimitReader(r, int64(most)+1))
	switch {
	case err != nil:
		return File{}, fmt.Errorf("%s cannot be read: %w", name, err)
	case len(raw) > most:
		return File{}, fmt.Errorf("%s is %w", name, tooLongError(most))
	}
	text, err := Decode(raw)
	if err != nil {
		err = fmt.Errorf("%s: %w", name, err)
	}
	return File{Text: text, Raw: raw}, err
}

// Decode converts UTF-16 to UTF-8, removes byte order marks, and ends lines with
// \n. It keeps bytes that are not UTF-8, because passwords and comments may
// contain them. Errors name the line.
func Decode(raw []byte) (text []byte, err error) {
	text = raw
	if order := utf16Order(raw); order != nil {
		if text, raw = fromUTF16(raw, order); len(raw) > 0 {
			return nil, errNotUTF16(LineAt(text, len(text)))
		}
	}
	lineEnd := "\r\n"
	if !bytes.Contains(text, []byte("\n")) && utf8.Valid(text) { // in a binary password, \r is data and not a line end
		lineEnd = "\r"
	}
	return bytes.TrimLeft(replaceLineEnds(text, lineEnd), "\ufeff"), nil
}

// replaceLineEnds replaces each of ends in turn with \n. It also removes a byte order mark after a line end, because
// concatenated files, such as a certificate chain, have one before each part.
func replaceLineEnds(text []byte, ends ...string) []byte {
	for _, end := range ends {
		text = bytes.ReplaceAll(text, []byte(end), []byte("\n"))
	}
	return bytes.ReplaceAll(text, []byte("\n\ufeff"), []byte("\n"))
}

// utf16Order returns the byte order of UTF-16 text, or nil for other text. Text without a byte
// order mark is recognized as UTF-16 only if its first two characters are below U+0100.
func utf16Order(raw []byte) binary.ByteOrder {
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		if len(raw) >= 2 && order.Uint16(raw) == 0xfeff ||
			len(raw) >= 4 && order.Uint16(raw) < 0x100 && order.Uint16(raw[2:]) < 0x100 {
			return order
		}
	}
	return nil
}

// fromUTF16 decodes raw up to the first character that is invalid or incomplete.
func fromUTF16(raw []byte, order binary.ByteOrder) (text, rest []byte) {
	text = make([]byte, 0, len(raw)/2)
	for len(raw) >= 2 {
		c, size := rune(order.Uint16(raw)), 2
		if utf16.IsSurrogate(c) && len(raw) >= 4 {
			c, size = utf16.DecodeRune(c, rune(order.Uint16(raw[2:]))), 4
		}
		if c == 0 || utf16.IsSurrogate(c) || size == 4 && c == utf8.RuneError {
			break // stop decoding: the text is damaged UTF-16, or is UTF-32
		}
		text, raw = utf8.AppendRune(text, c), raw[size:]
	}
	return text, raw
}

func errNotUTF16(line int) error {
	return fmt.Errorf("line %d: the text is neither UTF-8 nor valid UTF-16; save it as UTF-8", line)
}

// LineAt returns the number of the line that contains a byte offset, starting at 1.
func LineAt(text []byte, offset int) int { return 1 + bytes.Count(text[:offset], []byte("\n")) }

// Visible replaces unprintable characters with spaces, so that untrusted text cannot
// control a terminal.
func Visible(text string) string {
	return strings.Map(func(c rune) rune {
		if unicode.IsPrint(c) {
			return c
		}
		return ' '
	}, text)
}
