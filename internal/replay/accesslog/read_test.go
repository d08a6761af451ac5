package accesslog

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"
)

const start = 1769850000

// logOf returns n lines. Each has its number as the path, and second(i) as its time after start.
func logOf(n int, second func(i int) int) string {
	var b strings.Builder
	for i := range n {
		at := time.Unix(int64(start+second(i)), 0).Format("02/Jan/2006:15:04:05 -0700")
		fmt.Fprintf(&b, "192.0.2.7 - - [%s] \"GET /%d HTTP/1.1\" 200 5\n", at, i+1)
	}
	return b.String()
}

func inOrder(i int) int { return i }

func packed(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = io.WriteString(w, text)
	w.Close()
	return b.String()
}

// readAll checks that the time goes back only at a restart.
func readAll(t *testing.T, o *Options, texts ...string) (entries []*Entry, s Summary, err error) {
	t.Helper()
	var files []File
	for i, text := range texts {
		files = append(files, File{"log" + strconv.Itoa(i), strings.NewReader(text)})
	}
	s, err = Read(t.Context(), files, o, func(e *Entry) {
		if n := len(entries); n > 0 && e.Time < entries[n-1].Time && !e.Restart {
			t.Fatalf("%v comes after %v", e.Place, entries[n-1].Place)
		}
		entries = append(entries, e)
	})
	return entries, s, err
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	log := logOf(3, inOrder)
	first, rest, _ := strings.Cut(log, "\n")
	utf16, _ := unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewEncoder().String(log)
	for name, text := range map[string]string{
		"gzip":            packed(first+"\n") + packed(rest),
		"UTF-16":          utf16,
		"BOM and CRLF":    "\ufeff" + strings.ReplaceAll(log, "\n", "\r\n"),
		"CR":              strings.ReplaceAll(log, "\n", "\r"),
		"no last newline": strings.TrimSpace(log),
		"blank lines":     log + "\n \n",
		"a hole":          strings.Repeat("\x00", 3*maxLine) + log,
		"a long line":     first + strings.Repeat("x", 3*maxLine) + "\n" + rest,
	} {
		entries, s, err := readAll(t, &Options{}, text)
		if err != nil || len(entries) != 3 || s.Skipped != 0 || entries[2].Line != 3 || entries[2].Target != "/3" {
			t.Errorf("%s: got %v, %+v, %v", name, entries, s, err)
		}
	}
}

func TestProblems(t *testing.T) {
	log := logOf(2000, inOrder)
	zipped := packed(log)
	for _, c := range []struct {
		files        []string
		fields, want string
	}{
		{[]string{log, log + "\nGET /?token=secret\nb\n"}, "", `2 log1:2002: the line is in no known format: "GET /"`},
		{[]string{log + `{"key":"secret"}`}, "", "1 log0:2001: the line has no time"},
		{[]string{log + `secret"}`}, "api_key=key", "--field api_key has no effect on log0"},
		{[]string{log, ""}, "", "log1 is empty"},
		{[]string{zipped[:len(zipped)/2]}, "", "log0 ends in the middle of its gzip data"},
		{[]string{zipped[:len(zipped)-1] + "x"}, "", "log0 cannot be read: gzip: invalid checksum"},
		{[]string{log, "a,b\n"}, "", "log1 has no request in a known format.\nlog1:1: "},
		{[]string{"\n"}, "", "the log is empty.\nExpected"},
	} {
		_, s, err := readAll(t, options(t, c.fields), c.files...)
		got := fmt.Sprintln(s.Skipped, s.FirstSkipped, s.Warnings, err)
		if !strings.Contains(got, c.want) || strings.Contains(got, "secret") {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}

func TestOrder(t *testing.T) {
	const n = 2 * minSorted
	random := rand.New(rand.NewPCG(1, 2))
	untidy := func(i int) int { return i/10 - random.IntN(301) }
	except := func(line, second int) string {
		return logOf(n, func(i int) int {
			if i+1 == line {
				return second
			}
			return i
		})
	}
	today, yesterday := logOf(n, inOrder), logOf(n, func(i int) int { return i - n })
	for name, c := range map[string]struct {
		files   []string
		warning string
	}{
		"five minutes":    {[]string{logOf(n, untidy), logOf(n, untidy)}, "[]"},
		"rotated":         {[]string{today, yesterday}, "[]"},
		"newest first":    {[]string{logOf(2*n, func(i int) int { return -i })}, "[]"},
		"a wrong clock":   {[]string{except(1, 1e8), today}, "[]"},
		"a long request":  {[]string{except(30000, 0), today}, "later than they came: 1, first at log0:30000]"},
		"joined backward": {[]string{today + yesterday}, "[the log goes back in time, so all buckets start again (times: 1,"},
	} {
		entries, s, err := readAll(t, &Options{}, c.files...)
		if err != nil || len(entries) != 2*n || !strings.Contains(fmt.Sprint(s.Warnings), c.warning) {
			t.Errorf("%s: got %d entries, %+v, %v", name, len(entries), s, err)
		}
	}
}

func TestSorterKeepsTiesInOrderInBoundedMemory(t *testing.T) {
	var lines []int64
	s := sorter{maxBytes: 100 * new(Entry).size(), yield: func(e *Entry) { lines = append(lines, e.Line) }}
	for i := range int64(1000) {
		s.add([]*Entry{{Place: Place{Line: i}, Time: start}}, start)
	}
	if len(lines) < 900 || !slices.IsSorted(lines) {
		t.Errorf("got %v", lines)
	}
}

func TestCancelWhileInputWaits(t *testing.T) {
	r, w := io.Pipe()
	defer w.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Read(ctx, []File{{"pipe", r}}, &Options{}, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
