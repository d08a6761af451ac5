package accesslog

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/base/input"
)

// Summary describes the logs that were read.
type Summary struct {
	Requests     int64    `json:"requests"`
	Skipped      int64    `json:"skipped"` // lines that are neither requests nor blank
	FirstSkipped *Problem `json:"first_skipped,omitempty"`
	Warnings     []string `json:"warnings"`

	Resolution time.Duration `json:"-"` // of the coarsest file: a second or a millisecond
}

// Warnf adds a warning.
func (s *Summary) Warnf(format string, args ...any) {
	s.Warnings = append(s.Warnings, fmt.Sprintf(format, args...))
}

// summarizer builds a Summary. It gives one warning for all files with the same problem, because there may be thousands.
type summarizer struct {
	Summary

	problems map[string]*fileProblem // by the format of the warning
}

type fileProblem struct {
	index  int    // in Warnings
	first  string // the warning for the first file
	others int
}

// warnOfFile takes a format whose text tells the problem from others.
func (s *summarizer) warnOfFile(format string, args ...any) {
	p := s.problems[format]
	if p == nil {
		s.Warnf(format, args...)
		s.problems[format] = &fileProblem{index: len(s.Warnings) - 1, first: s.Warnings[len(s.Warnings)-1]}
		return
	}
	p.others++
	s.Warnings[p.index] = fmt.Sprintf("%s (other files like it: %d)", p.first, p.others)
}

func (s *summarizer) addFile(f *fileReader) {
	s.Requests += f.requests
	s.Skipped += f.skipped
	s.FirstSkipped = cmp.Or(s.FirstSkipped, f.firstSkipped)
	if f.cutOff {
		s.warnOfFile("%s ends in the middle of its gzip data, after %d requests", f.Name, f.requests)
	}
	if f.damagedLine > 0 {
		s.warnOfFile("%v has bytes that are no text, which a visitor may have sent; if the log is not UTF-8, "+
			input.EncodingAdvice, Place{f.Name, f.damagedLine})
	}
	if f.longLine > 0 {
		s.warnOfFile("%v is longer than 1 MiB, and the rest of that line is ignored", Place{f.Name, f.longLine})
	}
	if f.requests+f.skipped == 0 {
		s.warnOfFile("%s is empty", f.Name)
	}
	if f.requests > 0 {
		s.addRequests(f)
	}
}

func (s *summarizer) addRequests(f *fileReader) {
	if !f.fractions {
		s.Resolution = time.Second
	}
	if f.starts.doubtful() {
		s.warnOfFile("lines of %s begin with two addresses, and the wrong one may count as the visitor; "+
			"describe the lines with --log-format, such as '$host $remote_addr ...'", f.Name)
	}
	if len(f.Trusted) > 0 && !f.forwarded {
		s.warnOfFile("--trusted has no effect on %s: no request from these proxies has X-Forwarded-For", f.Name)
	}
	for r, name := range f.Fields.roleNames() {
		if field := f.Fields.named[name]; field != "" && !f.found[r] {
			flag := "--field " + strings.ReplaceAll(name, "%", "%%")
			s.warnOfFile(flag+" has no effect on %s: no request has a value in the field %q", f.Name, field)
		}
	}
}

func (s *Summary) warnOfOrder(sorted *sorter) {
	if late := sorted.late; late.n > 0 {
		s.Warnf("requests that are too far out of order count later than they came: %d, first at %v",
			late.n, late.first)
	}
	if restarts := sorted.restarts; restarts.n > 0 {
		s.Warnf("the log goes back in time, so all buckets start again (times: %d, first at %v); "+
			"name the files one by one instead of joining them", restarts.n, restarts.first)
	}
}
