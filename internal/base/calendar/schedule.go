package calendar

import (
	"math"
	"sort"
	"sync/atomic"
	"time"
)

// Lengths in milliseconds. This file calculates in Unix milliseconds, which cannot overflow.
const (
	hour         = 3600 * 1000
	day          = 24 * hour
	averageMonth = day * 146097 / 4800 // 400 Gregorian years have 146,097 days and 4,800 months
)

// schedule calculates the windows of one calendar. It is safe for concurrent use.
type schedule struct {
	months int       // months per window, or 0
	length int64     // milliseconds per window; the average if months is set
	anchor time.Time // the local time at which window 0 begins, as if its zone were UTC
	zone   *time.Location

	// exact is set if all windows have the same duration, even when the zone's clocks change. Short
	// windows need this: a window of one minute would last 61 minutes when the clocks go back.
	exact bool

	last atomic.Pointer[span] // the most recently calculated window
}

// span is a window in Unix nanoseconds.
type span struct{ start, end int64 }

func newSchedule(period Period, anchor time.Time, zone *time.Location) *schedule {
	s := &schedule{months: period.Months, length: period.Length / 1e6, anchor: anchor, zone: zone}
	if s.months > 0 {
		s.length = int64(s.months) * averageMonth
	}
	// Windows under one hour always keep a constant duration. One-hour windows do so only if daylight
	// saving shifts the clocks by whole hours. After a shift of half an hour, they would otherwise no
	// longer begin on the hour.
	january := time.Date(anchor.Year(), time.January, 1, 0, 0, 0, 0, time.UTC).UnixMilli()
	saving := s.offset(january) - s.offset(january+6*averageMonth)
	s.exact = s.length < hour || s.length == hour && saving%hour == 0
	return s
}

// window implements limit.Calendar.Window. It returns the start and end of the window that contains
// now, in Unix nanoseconds. An end after the year 2262 becomes math.MaxInt64.
func (s *schedule) window(now int64) (start, end int64) {
	if w := s.last.Load(); w != nil && w.start <= now && now < w.end {
		return w.start, w.end
	}
	at := time.Unix(0, now).UnixMilli()
	// Estimate the number of the window that contains now. The loops correct the estimate, because
	// months and days vary in length.
	n := (at - s.start(0)) / s.length
	for s.start(n) > at {
		n--
	}
	for s.start(n+1) <= at {
		n++
	}
	w := &span{nanoseconds(s.start(n)), nanoseconds(s.start(n + 1))}
	s.last.Store(w)
	return w.start, w.end
}

// start returns the time at which window n begins. Windows before the anchor have a negative n.
// The result never decreases as n grows, so windows have no gaps and do not overlap.
func (s *schedule) start(n int64) int64 {
	switch {
	case s.exact:
		// Count windows of constant length from the anchor, converted to UTC. If daylight saving skips
		// the anchor's local time, s.reached returns the moment of the clock change. Take only the
		// zone's offset from that moment, so that windows stay aligned with the anchor's minutes.
		local := s.anchor.UnixMilli()
		return local - s.offset(s.reached(local)) + n*s.length
	case s.months == 0:
		return s.reached(s.anchor.UnixMilli() + n*s.length)
	}
	first := s.anchor.AddDate(0, int(n)*s.months, 1-s.anchor.Day())
	lastDay := first.AddDate(0, 1, -1).Day()
	return s.reached(first.AddDate(0, 0, min(s.anchor.Day(), lastDay)-1).UnixMilli())
}

// reached converts a local time to Unix milliseconds: it returns the first moment at which the
// zone's clocks show local or a later time. Unlike time.Date, it has a defined result for local
// times that a clock change skips or repeats. A window with a skipped start begins when the clocks jump, and one
// with a repeated start begins at its first occurrence.
func (s *schedule) reached(local int64) int64 {
	before, after := s.offset(local-day), s.offset(local+day)
	for _, offset := range [...]int64{before, after} {
		if s.offset(local-offset) == offset {
			return local - offset
		}
	}
	// The clocks skip this local time. Find the moment at which they jump.
	from := local - after
	return from + int64(sort.Search(int(after-before), func(i int) bool { return s.offset(from+int64(i)) == after }))
}

// offset returns the milliseconds by which the zone is ahead of UTC at a time.
func (s *schedule) offset(at int64) int64 {
	_, seconds := time.UnixMilli(at).In(s.zone).Zone()
	return int64(seconds) * 1000
}

// nanoseconds converts milliseconds to nanoseconds, and clamps the result to the range of int64.
func nanoseconds(ms int64) int64 {
	switch {
	case ms > math.MaxInt64/1_000_000:
		return math.MaxInt64
	case ms < math.MinInt64/1_000_000:
		return math.MinInt64
	}
	return ms * 1_000_000
}
