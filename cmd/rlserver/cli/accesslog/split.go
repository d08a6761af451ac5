package accesslog

import (
	"bufio"
	"bytes"
	"cmp"
	"io"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
)

const (
	maxLine  = 1 << 20 // bytes of a line or a JSON object that are read
	maxDepth = 64      // of the objects within a JSON object

	aroundObjects = "[], \t\r\ufeff" // what stands between JSON objects, in an array or not
)

// splitter divides a log into its lines, and JSON into its objects. Firehose writes no line ends between
// objects, and an array may have any.
type splitter struct {
	*bufio.Scanner

	end     byte // of a line
	objects bool

	line     int64 // in which the latest text begins, from 1
	passed   int64 // line ends
	tooLong  bool  // the start of the current line has been returned
	longLine int64 // the first line whose rest was ignored, or 0
}

// newSplitter reads UTF-8.
func newSplitter(r io.Reader, objects bool) *splitter {
	start, r := input.Peek(r)
	s := &splitter{Scanner: bufio.NewScanner(r), end: '\n', objects: objects}
	if !bytes.Contains(start, []byte("\n")) && bytes.Contains(start, []byte("\r")) {
		s.end = '\r'
	}
	s.Buffer(make([]byte, 64<<10), maxLine)
	s.Split(s.split)
	return s
}

func (s *splitter) split(data []byte, atEOF bool) (advance int, text []byte, _ error) {
	rest := data
	if s.tooLong {
		var found bool
		if _, rest, found = bytes.Cut(rest, []byte{s.end}); found {
			s.tooLong = false
			s.passed++
		}
	}
	rest = bytes.TrimLeft(rest, "\x00") // logrotate's copytruncate can leave a hole
	s.line = s.passed + 1
	text, after := s.cut(rest, atEOF || len(rest) >= maxLine)
	s.passed += int64(bytes.Count(rest[:len(rest)-len(after)], []byte{s.end}))
	if len(text) >= maxLine {
		s.tooLong = true
		s.longLine = cmp.Or(s.longLine, s.line)
	}
	return len(data) - len(after), text, nil
}

// cut returns the first object or line of data. Its text is nil if it needs more data, which it does not ask
// for if data is all that it can get.
func (s *splitter) cut(data []byte, isAll bool) (text, after []byte) {
	if s.objects && startsObject(data) {
		start := bytes.IndexByte(data, '{')
		if bytes.IndexByte(data[:start], s.end) < 0 {
			switch n, damaged := s.objectLength(data[start:]); {
			case n > 0:
				return data[start : start+n], data[start+n:]
			case !damaged && !isAll:
				return nil, data
			}
		}
	}
	line, after, found := bytes.Cut(data, []byte{s.end})
	if !found && (!isAll || len(line) == 0) {
		return nil, data
	}
	return line, after
}

func startsObject(data []byte) bool {
	return bytes.HasPrefix(bytes.TrimLeft(data, aroundObjects), []byte("{"))
}

// objectLength returns the length of the object with which data begins, or 0 if data does not have its end.
// It checks no more of the syntax, because nginx may write escapes that JSON lacks. An object is damaged if a
// line ends within a string, or if the next line does not go on as indented JSON does.
func (s *splitter) objectLength(data []byte) (n int, damaged bool) {
	depth, inString := 0, false
	for i := 0; i < len(data); i++ {
		switch c := data[i]; {
		case c == s.end:
			if inString || i+1 < len(data) && !strings.ContainsRune(" \t\"}],", rune(data[i+1])) {
				return 0, true
			}
		case c == '"':
			inString = !inString
		case inString:
			if c == '\\' && i+1 < len(data) && data[i+1] != s.end {
				i++
			}
		case c == '{':
			if depth++; depth > maxDepth {
				return 0, true
			}
		case c == '}':
			if depth--; depth == 0 {
				return i + 1, false
			}
		}
	}
	return 0, false
}
