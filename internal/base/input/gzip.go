package input

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"strings"
)

const gzipMagic = "\x1f\x8b"

// ErrAfterGzip ends the data of Gunzip in place of io.EOF.
var ErrAfterGzip = errors.New("other data follows the gzip data")

// IsGzip reports whether a file with this start is compressed.
func IsGzip(start []byte) bool { return bytes.HasPrefix(start, []byte(gzipMagic)) }

// Gunzip unpacks one gzip file, or several that were joined. Data that is cut off ends with
// io.ErrUnexpectedEOF. The caller limits the size.
func Gunzip(r io.Reader) io.Reader { return &gzipMembers{packed: bufio.NewReader(r)} }

// gzipMembers unpacks members that zero bytes may follow, as they do on tapes and in preallocated files.
type gzipMembers struct {
	packed *bufio.Reader
	member gzip.Reader
	open   bool  // member has more data
	err    error // every further Read returns it
}

func (g *gzipMembers) Read(p []byte) (n int, _ error) {
	for n == 0 && len(p) > 0 && g.err == nil {
		if !g.open {
			g.err = g.openNext()
			continue
		}
		if n, g.err = g.member.Read(p); errors.Is(g.err, io.EOF) {
			g.open = false
			g.err = nil
		}
	}
	return n, g.err
}

func (g *gzipMembers) openNext() error {
	start, err := g.packed.Peek(len(gzipMagic))
	for len(start) > 0 && start[0] == 0 {
		_, _ = g.packed.Discard(1) // the byte is in the buffer
		start, err = g.packed.Peek(len(gzipMagic))
	}
	switch {
	case len(start) == 0:
		return err
	case !strings.HasPrefix(gzipMagic, string(start)):
		return ErrAfterGzip
	}
	err = g.member.Reset(g.packed)
	g.member.Multistream(false)
	g.open = true
	return err
}

// Unpack is ReadUpTo for the content of a gzip file.
func Unpack(raw []byte, name string, most int) (File, error) {
	file, err := ReadUpTo(Gunzip(bytes.NewReader(raw)), name+" (unpacked)", most)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = errors.New(name + " ends in the middle of its gzip data; download it again")
	}
	return file, err
}
