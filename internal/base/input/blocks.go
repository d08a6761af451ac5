package input

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"unicode/utf8"
)

// Blocks decodes a text that is too long to keep. It does what Decode does, but every \r ends a line.
type Blocks struct {
	source *bufio.Reader
	order  binary.ByteOrder // nil unless the text is UTF-16
	begun  bool             // some block had text
	held   []byte           // the end of the last block, whose meaning may depend on what follows
	lines  int              // that have ended in the blocks so far
}

// NewBlocks returns Blocks that read size bytes of r at a time.
func NewBlocks(r io.Reader, size int) *Blocks { return &Blocks{source: bufio.NewReaderSize(r, size)} }

// Next returns the next whole characters, and the line of the first. The last block comes with io.EOF.
func (b *Blocks) Next() (text []byte, line int, err error) {
	raw, err := b.source.Peek(b.source.Size())
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, 0, err
	}
	if b.held == nil { // the first block
		b.order = utf16Order(raw)
	}
	var rest []byte
	if text = raw; b.order != nil {
		text, rest = fromUTF16(raw, b.order)
	}
	text = bytes.Join([][]byte{b.held, text}, nil)
	_, _ = b.source.Discard(len(raw) - len(rest)) // Peek has buffered them

	const halfPair = 3 // the most bytes of an incomplete character
	last := err != nil || len(rest) > halfPair
	if !last {
		end := settledLength(text)
		text, b.held = text[:end], text[end:]
	}
	text = replaceLineEnds(text, "\r\n", "\r")
	if !b.begun {
		text = bytes.TrimLeft(text, "\ufeff")
	}
	b.begun = b.begun || len(text) > 0
	line = b.lines + 1
	b.lines += bytes.Count(text, []byte("\n"))
	if last && len(rest) > 0 {
		return nil, 0, errNotUTF16(b.lines + 1)
	}
	return text, line, err
}

// settledLength returns the length of text without its last character and a line end before that.
func settledLength(text []byte) int {
	end := len(text) - 1
	for i := len(text) - utf8.UTFMax; i < len(text); i++ {
		if utf8.RuneStart(text[i]) {
			end = i
		}
	}
	return len(bytes.TrimSuffix(bytes.TrimSuffix(text[:end], []byte("\n")), []byte("\r")))
}
