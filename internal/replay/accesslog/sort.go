package accesslog

import (
	"cmp"
	"slices"
	"time"
)

const (
	sortWindow = int64(5 * time.Minute)
	minSorted  = 1 << 14   // entries that are sorted at once, at least
	maxHeld    = 256 << 20 // bytes of the entries that wait for earlier ones
	restartAt  = 1000      // late entries in a row, which show that the log has gone back in time
)

// sorter passes entries on in the order of their times, and equal times in the order of arrival.
type sorter struct {
	yield    func(*Entry)
	maxBytes int

	held    []heldEntry
	bytes   int // of held
	sortAt  int // the length of held at which it is sorted again
	arrived int64

	now     int64    // the time of the last entry that was passed on
	overdue []*Entry // the latest entries, if they are all before now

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

// pass moves a few late entries forward, such as long requests. Doing so with a whole file would put its
// requests into one instant, so the clock goes back for many.
func (s *sorter) pass(e *Entry) {
	if e.Time >= s.now {
		s.passOverdue()
		s.emit(e)
		return
	}
	if s.overdue = append(s.overdue, e); len(s.overdue) == restartAt {
		first := s.overdue[0]
		first.Restart = true
		s.restarts.add(first)
		s.now = first.Time
		s.passOverdue()
	}
}

func (s *sorter) passOverdue() {
	for _, e := range s.overdue {
		s.emit(e)
	}
	s.overdue = nil
}

func (s *sorter) emit(e *Entry) {
	if e.Time < s.now {
		s.late.add(e)
		e.Time = s.now
	}
	s.now = e.Time
	s.yield(e)
}
