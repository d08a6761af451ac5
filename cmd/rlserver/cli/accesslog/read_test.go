package accesslog

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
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
		files = append(files, Stream("log"+strconv.Itoa(i), strings.NewReader(text)))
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
		"packed UTF-16":   packed(utf16),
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

func TestBytesOfAVisitor(t *testing.T) {
	log := strings.Replace(logOf(3, inOrder), "/2 ", "/\xa3\x81\x00\r ", 1)
	for _, name := range []string{"utf-8", "windows-1250", "shift_jis"} {
		var o Options
		if err := o.Encoding.Set(name); err != nil {
			t.Fatal(err)
		}
		entries, s, err := readAll(t, &o, log)
		if err != nil || len(entries) != 3 || !strings.Contains(fmt.Sprint(s.Warnings), "log0:2 has bytes that are no text") {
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
		{[]string{packed(logOf(1, inOrder)) + log}, "", "log0 cannot be read: gzip: invalid header"},
		{[]string{zipped + zipped[:5]}, "", "log0 ends in the middle of its gzip data"},
		{[]string{strings.Join(strings.Split(`{"key":"secret"}`, ""), "\x00")}, "", "log0:1: the text is not UTF-8"},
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

type countedFile struct {
	io.Reader

	open *atomic.Int64
}

func (f countedFile) Close() error {
	f.open.Add(-1)
	return nil
}

// limitedFile fails to open if only a few more than keptOpen are open.
func limitedFile(name, text string, open *atomic.Int64) File {
	return File{Name: name, Regular: true, Open: func() (io.ReadCloser, error) {
		if open.Add(1) > keptOpen+4 {
			return nil, syscall.EMFILE
		}
		return countedFile{strings.NewReader(text), open}, nil
	}}
}

// Each file overlaps the next two, and has several batches.
func TestClosedFilesMergeAsOpenOnesDo(t *testing.T) {
	const lines = 3 * batchSize
	var texts []string
	var files []File
	var open atomic.Int64
	for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(3 * keptOpen) {
		text := logOf(lines, func(n int) int { return i*lines + 3*n + i%3 })
		files = append(files, limitedFile("log"+strconv.Itoa(len(texts)), text, &open))
		texts = append(texts, text)
	}
	want, _, _ := readAll(t, &Options{}, texts...)
	var got []*Entry
	s, err := Read(t.Context(), files, &Options{}, func(e *Entry) { got = append(got, e) })
	if err != nil || len(s.Warnings) > 0 || len(got) != len(files)*lines || !reflect.DeepEqual(got, want) || open.Load() != 0 {
		t.Errorf("got %d entries, %+v, %v; %d files are open", len(got), s, err, open.Load())
	}
	_, err = Read(t.Context(), slices.Repeat(files[:1], 3*keptOpen), &Options{}, func(*Entry) {})
	if !strings.Contains(fmt.Sprint(err), "raise ulimit -n") {
		t.Errorf("too many files of the same time: got %v", err)
	}
}

// Each file has five minutes, and begins with a stream that has lasted since the first file.
func TestStreamsKeepNoFileOpen(t *testing.T) {
	var files []File
	var open atomic.Int64
	for i := range 3 * keptOpen {
		line := timedFormats["Envoy"]
		text := line(time.Unix(start, 0), 300*i) + strings.Repeat("\n"+line(time.Unix(int64(start+300*i), 0), 0), 3*batchSize)
		files = append(files, limitedFile(strconv.Itoa(i), text, &open))
	}
	if _, err := Read(t.Context(), files, &Options{}, func(*Entry) {}); err != nil {
		t.Error(err)
	}
}

// timedFormats write a request that began at a time and took some seconds.
var timedFormats = map[string]func(at time.Time, seconds int) string{
	"Envoy": func(at time.Time, seconds int) string {
		return fmt.Sprintf(`[%s] "GET / HTTP/2" 200 DC 0 5 %d - "192.0.2.7"`, at.Format(time.RFC3339), seconds*1e3)
	},
	"Envoy's JSON": func(at time.Time, seconds int) string {
		return object(fmt.Sprintf(`,"start_time":%d,"duration":%d}`, at.Unix(), seconds*1e3))
	},
	"Traefik": func(at time.Time, seconds int) string {
		return fmt.Sprintf(`192.0.2.7 - - [%s] "GET /" 200 5 "-" "-" 1 "a" "b" %dms`, at.Format(time.RFC3339), seconds*1e3)
	},
	"Traefik's JSON": func(at time.Time, seconds int) string {
		return object(fmt.Sprintf(`,"StartUTC":%d,"Duration":%d}`, at.Unix(), int64(seconds)*1e9))
	},
}

func restartsIn(entries []*Entry) (lines []int64) {
	for _, e := range entries {
		if e.Restart {
			lines = append(lines, e.Line)
		}
	}
	return lines
}

// Streams that end together, here with the log, look like a second log except for their durations.
func TestDurationsTellStreamsFromALog(t *testing.T) {
	const streams = 2 * rewindAt
	for name, format := range timedFormats {
		var log strings.Builder
		for i := range minSorted {
			fmt.Fprintln(&log, format(time.Unix(int64(start+i), 0), 0))
		}
		for i := range streams {
			fmt.Fprintln(&log, format(time.Unix(int64(start-streams+i), 0), minSorted+streams-i))
		}
		entries, s, err := readAll(t, &Options{}, log.String())
		if err != nil || len(entries) != minSorted+streams || restartsIn(entries) != nil {
			t.Errorf("%s: got %d entries, %+v, %v", name, len(entries), s, err)
		}
	}
}

func TestOnlyGoingBackRestarts(t *testing.T) {
	const n = minSorted
	period := func(first, lines int) string { return logOf(lines, func(i int) int { return first + i }) }
	day := []string{period(0, n), period(n, n), period(2*n, n), period(3*n, n)}
	scattered := logOf(n, func(i int) int {
		if i%rewindAt > 0 {
			return i / 100
		}
		return n + i
	})
	for name, c := range map[string]struct {
		parts    []string
		restarts []int64
	}{
		"scattered streams":       {[]string{day[0], scattered}, nil},
		"adjacent streams":        {[]string{day[0], period(9, 5000), day[1]}, nil},
		"a day twice":             {[]string{day[0], day[0], day[1]}, []int64{n + 1}},
		"a day and its half":      {[]string{day[0], period(0, n/2)}, []int64{n + 1}},
		"a server that got quiet": {[]string{day[0], period(0, n-1000), day[1]}, []int64{n + 1}},
		"two days swapped":        {[]string{day[1], day[0], day[2]}, []int64{n + 1}},
		"a gap filled later":      {[]string{day[0], day[2], day[1], day[3]}, []int64{2*n + 1}},
		"newest day first":        {[]string{day[2], day[1], day[0]}, []int64{n + 1, 2*n + 1}},
		"streams in the old day":  {[]string{day[3], day[0], scattered}, []int64{n + 1}},
	} {
		entries, s, err := readAll(t, &Options{}, strings.Join(c.parts, ""))
		if got := restartsIn(entries); err != nil || int64(len(entries)) != s.Requests || !slices.Equal(got, c.restarts) {
			t.Errorf("%s: got restarts at %v, want %v; %+v, %v", name, got, c.restarts, s, err)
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
	if _, err := Read(ctx, []File{Stream("pipe", r)}, &Options{}, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
