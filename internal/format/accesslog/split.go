package accesslog

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"io"
	"strings"

	"golang.org/x/text/encoding/unicode"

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

// newSplitter reads text that may be compressed, or in UTF-16 as PowerShell saves it.
func newSplitter(r io.Reader, objects bool) *splitter {
	start, r := peek(r)
	if input.IsGzip(start) {
		start, r = peek(input.Gunzip(r))
	}
	if bytes.HasPrefix(start, []byte("\xff\xfe")) || bytes.HasPrefix(start, []byte("\xfe\xff")) {
		r = unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewDecoder().Reader(r)
	}
	s := &splitter{Scanner: bufio.NewScanner(r), end: '\n', objects: objects}
	if !bytes.Contains(start, []byte("\n")) && bytes.Contains(start, []byte("\r")) {
		s.end = '\r'
	}
	s.Buffer(make([]byte, 64<<10), maxLine)
	s.Split(s.split)
	return s
}

// peek returns the first bytes of r, and a reader of all.
func peek(r io.Reader) (start []byte, all io.Reader) {
	buffered := bufio.NewReader(r)
	start, err := buffered.Peek(buffered.Size())
	if errors.Is(err, io.EOF) { // a terminal would wait for more
		return start, bytes.NewReader(start)
	}
	return start, buffered // files and gzip repeat any other error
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
