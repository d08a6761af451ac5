package recordfile

import (
	"bytes"
	"fmt"
	"io"
)

// The bounds of a file. One byte of it can take dozens in memory.
const (
	maxRow     = 1 << 20 // bytes
	maxRows    = 20_000_000
	maxColumns = 1 << 14 // as in a spreadsheet
)

var (
	errLongRow = fmt.Errorf("the row is longer than %d MiB; is a closing quote missing?", maxRow>>20)
	errRows    = fmt.Errorf("a file may have %d rows; import it in parts", maxRows)
	errColumns = fmt.Errorf("a file may have %d columns", maxColumns)
)

// rowSource stops a parser within a row that is too long, and after too many rows.
type rowSource struct {
	io.Reader

	rows     int   // that have ended
	lines    int   // that have ended, also in the parser's buffer
	rowBytes int   // that were read since the last row ended
	exceeded error // the bound; nothing more is read
}

// Read implements io.Reader. It reads little at a time, so that the parser is never far behind.
func (s *rowSource) Read(b []byte) (int, error) {
	switch {
	case s.exceeded != nil:
	case s.rowBytes > maxRow:
		s.exceeded = errLongRow
	case s.rows > maxRows:
		s.exceeded = errRows
	default:
		n, err := s.Reader.Read(b[:min(len(b), 4<<10)])
		s.lines += bytes.Count(b[:n], []byte("\n"))
		s.rowBytes += n
		return n, err
	}
	return 0, s.exceeded
}

func (s *rowSource) endRow() {
	s.rows++
	s.rowBytes = 0
}
