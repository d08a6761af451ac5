package accesslog

import "slices"

const (
	rewindAt = 1000     // old lines in a row, below which a file has not gone back in time
	maxOld   = 64 << 20 // bytes of old lines in a row, above which it has
)

// rewindFinder tells a file that goes back in time from one with late lines, which are those of long
// requests. It passes the entries of one file on in their order, and sets rewinds where the file goes back.
//
// A line is old if it was written over sortWindow before an earlier one. Without durations in the log,
// late lines are old too. They lie in a period that the file has covered, and after them the file jumps
// forward to where it was.
type rewindFinder struct {
	yield func(*Entry)

	since, reached int64 // the latest period that the file has covered without a gap

	old   []*Entry // the latest lines, if they are all old
	bytes int      // of old
}

func (f *rewindFinder) add(e *Entry) {
	switch {
	case e.written < f.reached-sortWindow:
		f.old = append(f.old, e)
		f.bytes += e.size()
		if len(f.old) == rewindAt && !f.coversOld() || len(f.old) >= rewindAt && f.bytes > maxOld {
			f.rewind()
		}
	case len(f.old) >= rewindAt && f.continuesOld(e):
		f.rewind()
		f.add(e)
	default:
		f.passOld()
		if e.written > f.reached+sortWindow {
			f.since = e.written
		}
		f.reached = max(f.reached, e.written)
		f.yield(e)
	}
}

// end passes on what is left at the end of the file.
func (f *rewindFinder) end() {
	for len(f.old) >= rewindAt {
		f.rewind()
	}
	f.passOld()
}

func (f *rewindFinder) coversOld() bool {
	return slices.ContainsFunc(f.old, func(e *Entry) bool { return e.written > f.since })
}

// continuesOld reports whether the old lines have caught up with e. A quiet server's log may end early.
func (f *rewindFinder) continuesOld(e *Entry) bool {
	first, last := f.old[0].written, f.old[len(f.old)-1].written
	return e.written-last <= max(sortWindow, (last-first)/10)
}

func (f *rewindFinder) passOld() {
	for _, e := range f.old {
		f.yield(e)
	}
	f.old = nil
	f.bytes = 0
}

// rewind reads the old lines again as the start of a file, which may have late lines and go back too.
func (f *rewindFinder) rewind() {
	old := f.old
	old[0].rewinds = true
	*f = rewindFinder{yield: f.yield}
	for _, e := range old {
		f.add(e)
	}
}
