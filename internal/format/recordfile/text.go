package recordfile

import (
	"bytes"
	"errors"
	"fmt"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

	"github.com/rlserver/rlserver/internal/base/input"
)

const blockSize = 64 << 10

// textReader reads a file as UTF-8 with \n at the end of lines.
type textReader struct {
	blocks *input.Blocks
	unread []byte
	err    error // follows unread

	begun     bool
	hasUTF8   bool // beyond ASCII
	otherLine int  // the first line that is not UTF-8, or 0
}

// Read implements io.Reader.
func (r *textReader) Read(b []byte) (int, error) {
	for len(r.unread) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.unread, r.err = r.next()
		r.begun = true
	}
	n := copy(b, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

func (r *textReader) next() ([]byte, error) {
	text, line, err := r.blocks.Next()
	switch {
	case r.begun:
	case bytes.HasPrefix(text, []byte("PK\x03\x04")), bytes.HasPrefix(text, []byte("\xd0\xcf\x11\xe0")):
		return nil, errors.New(`this is a workbook (.xlsx, .xls, .ods) or a ZIP archive; save the sheet as "CSV UTF-8"`)
	case input.IsGzip(text):
		return nil, errors.New("this file is compressed; use gunzip -c FILE | rlserver clients import -")
	}
	r.hasUTF8 = r.hasUTF8 || utf8.RuneCount(text) < len(text)
	if r.otherLine == 0 && !utf8.Valid(text) {
		r.otherLine = line - 1 + input.LineAt(text, bytes.IndexRune(text, utf8.RuneError))
	}
	if r.otherLine > 0 && r.hasUTF8 {
		return nil, fmt.Errorf("line %d is not UTF-8, but other text is; save the whole file as UTF-8", r.otherLine)
	}
	if r.otherLine > 0 {
		text, _ = charmap.Windows1252.NewDecoder().Bytes(text) // it accepts every byte
	}
	return text, err
}
