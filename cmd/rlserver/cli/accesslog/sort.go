package accesslog

import (
	"cmp"
	"math"
	"slices"
	"time"
)

const (
	sortWindow = int64(5 * time.Minute)
	minSorted  = 1 << 14   // entries that are sorted at once, at least
	maxHeld    = 256 << 20 // bytes of the entries that wait for earlier ones
)

// sorter passes entries on in the order of their times, and equal times in the order of arrival.
type sorter struct {
	yield    func(*Entry)
	maxBytes int

	held    []heldEntry
	bytes   int // of held
	sortAt  int // the length of held at which it is sorted again
	arrived int64

	now       int64 // the time of the last entry that was passed on
	restarted bool  // none has been passed on since the last restart

	late, restarts occurrences
}

type heldEntry struct {
	time, arrival int64
	entry         *Entry
}

type occurrences struct {
	n     int64
	first Place
}

func (o *occurrences) add(e *Entry) {
	if o.n++; o.n == 1 {
		o.first = e.Place
	}
}

// size estimates the bytes that e holds.
func (e *Entry) size() int {
	n := 176 + len(e.Method) + len(e.Target) + len(e.Host)
	if e.Named != nil {
		n += 80 + len(e.Named.Client) + len(e.Named.APIKey) + len(e.Named.Tier)
		for _, value := range e.Named.Attrs {
			n += 16 + len(value)
		}
	}
	return n
}

// add takes a batch. All files have reached the given time.
func (s *sorter) add(batch []*Entry, reached int64) {
	for _, e := range batch {
		if e.rewinds && e.written < s.now {
			s.restart(e)
		}
		s.arrived++
		s.held = append(s.held, heldEntry{e.Time, s.arrived, e})
		s.bytes += e.size()
	}
	if len(s.held) >= max(s.sortAt, minSorted) || s.bytes > s.maxBytes {
		s.release(reached - sortWindow)
	}
}

// release passes on the entries before a time, and further ones if memory is short.
func (s *sorter) release(before int64) {
	slices.SortFunc(s.held, func(a, b heldEntry) int {
		if a.time != b.time {
			return cmp.Compare(a.time, b.time)
		}
		return cmp.Compare(a.arrival, b.arrival)
	})
	n := 0
	for ; n < len(s.held) && (s.held[n].time < before || s.bytes > s.maxBytes/4*3); n++ {
		s.bytes -= s.held[n].entry.size()
		s.pass(s.held[n].entry)
	}
	s.held = slices.Delete(s.held, 0, n)
	s.sortAt = 2 * len(s.held)
}

// restart sets the clock back for a file that goes back to before it at e. Moving all its entries forward
// would put them into one instant.
func (s *sorter) restart(e *Entry) {
	s.release(math.MaxInt64)
	s.restarts.add(e)
	s.now = 0
	s.restarted = true
}

// pass moves a late entry forward, such as a long request.
func (s *sorter) pass(e *Entry) {
	if e.Time < s.now {
		s.late.add(e)
		e.Time = s.now
	}
	e.Restart = s.restarted
	s.restarted = false
	s.now = e.Time
	s.yield(e)
}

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
