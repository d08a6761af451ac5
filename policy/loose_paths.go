package policy

import (
	"bytes"
	"strings"

	"github.com/rlserver/rlserver/internal/request/urlpath"
)

// folding says how a folded path was made.
type folding struct {
	reading urlpath.Reading
	empty   bool // it has kept its empty segments
	sent    bool // it comes from Request.SentPaths
}

// matches reports whether a method and a folded path in lower case match p.
func (f folding) matches(p *pattern, method, path []byte) bool {
	folded := p.foldedBy(f.reading)
	switch {
	case !f.empty:
		return folded.matches(method, path, false)
	case strings.HasSuffix(p.path, "/") && p.matches(method, path, false):
		return true // a router prefers /items/ to /items/*
	case !f.sent && folded.matches(method, path, false):
		return false // otherwise /api/** would apply to /api/login/, beside the policy for /api/login
	}
	return folded.matches(method, path, true)
}

// foldedPaths lists the folded forms of a request's path, and then of its SentPaths. A path has up to three
// in each reading: without its empty segments, with them, and with all but a final one. It is not an iter.Seq,
// because the buffer of next would then escape to the heap.
type foldedPaths struct {
	folding // of the last result of next

	req  *Request
	done int // the paths that have no form left
	step int // the forms of the current path that next has tried
}

// next appends the next form to buf, without changing its case. It returns false after the last one.
func (f *foldedPaths) next(buf []byte) ([]byte, bool) {
	const withoutEmpty, withEmpty, withoutFinal, forms = 0, 1, 2, 3
	for f.done <= len(f.req.SentPaths) {
		_, path := splitEndpoint(f.req.Endpoint)
		if f.done > 0 {
			path = f.req.SentPaths[f.done-1]
		}
		readings := int(urlpath.Distinct(path))
		form := f.step / readings
		if form == forms || !bytes.HasPrefix(path, []byte("/")) {
			f.done, f.step = f.done+1, 0
			continue
		}
		f.folding = folding{reading: urlpath.Reading(f.step % readings), empty: form != withoutEmpty, sent: f.done > 0}
		f.step++
		if form == withoutEmpty {
			folded := f.reading.Append(buf, path)
			if readings == 1 && len(folded) == len(path) && len(path) > 1 { // the usual path has no other form
				f.done, f.step = f.done+1, 0
			}
			return folded, true
		}
		folded := f.reading.AppendWithEmpty(buf, path)
		shorter, final := bytes.CutSuffix(folded, []byte("/"))
		switch inner := bytes.Contains(folded, []byte("//")); {
		case form == withEmpty && (inner || final):
			return folded, true
		case form == withoutFinal && inner && final:
			return shorter, true
		}
	}
	return nil, false
}
