package limit

import (
	"iter"
	"math"
	"sort"
)

// Log is the state of a sliding-log: a ring buffer of charges, oldest first. A nil Log is empty.
//
// Each entry stores a running total of units. So counting the units in a range takes one
// subtraction, and lookups are binary searches. Totals may overflow; only differences are used.
type Log struct {
	ring []logEntry
	head int   // index of the oldest entry
	n    int   // entries in use
	base int64 // running total of units before the oldest entry
}

type logEntry struct {
	at  int64 // Unix nanoseconds; never earlier than the previous entry
	sum int64
}

// The sizes of Log and logEntry in bytes, for memory accounting. A test verifies them.
const (
	logHeaderBytes = 48
	logEntryBytes  = 16
)

// minRing is the initial size of a ring, in entries. Trimming never shrinks a ring below it.
const minRing = 4

// Bytes returns the memory used by the log.
func (l *Log) Bytes() int64 {
	if l == nil {
		return 0
	}
	return logHeaderBytes + int64(len(l.ring))*logEntryBytes
}

// BytesAfter predicts the result of Bytes after a charge at now, without changing the log. spec
// must be a sliding-log.
func (l *Log) BytesAfter(spec Spec, now int64) int64 {
	if l == nil {
		return logHeaderBytes + int64(grownRing(0, spec.Limit))*logEntryBytes
	}
	at := max(now, l.last(now))
	expired := l.firstAfter(at - spec.Window)
	n, ring := l.n-expired, len(l.ring)
	if expired > 0 {
		ring = trimmedRing(n, ring)
	}
	if same := n > 0 && l.last(at) == at; !same && n == ring {
		ring = grownRing(n, spec.Limit)
	}
	return logHeaderBytes + int64(ring)*logEntryBytes
}

// All yields the time, in Unix nanoseconds, and the units of each entry, oldest first. Expired
// entries may be included.
func (l *Log) All() iter.Seq2[int64, int64] {
	return func(yield func(at, units int64) bool) {
		for i := range l.len() {
			before := l.sumBefore(i)
			if e := l.entry(i); !yield(e.at, e.sum-before) {
				return
			}
		}
	}
}

// After returns a new log with the entries later than t, in Unix nanoseconds.
func (l *Log) After(t int64) *Log {
	first, c := l.firstAfter(t), new(Log)
	c.resize(l.len() - first)
	for i := first; i < l.len(); i++ {
		c.Add(l.at(i), l.entry(i).sum-l.sumBefore(i))
	}
	return c
}

// Fit releases the unused capacity of the ring, so that a restored log needs no more memory than
// the original did.
func (l *Log) Fit() {
	if l.n < len(l.ring) {
		l.resize(l.n)
	}
}

// Add appends an entry; it restores a log from the output of All. Add ignores entries with units <=
// 0. If at is before the newest entry, the units are added to that entry.
func (l *Log) Add(at, units int64) {
	if units > 0 {
		l.push(max(at, l.last(at)), units, MaxUnits)
	}
}

func (l *Log) len() int {
	if l == nil {
		return 0
	}
	return l.n
}

func (l *Log) empty() bool { return l.len() == 0 }

// entry returns the i-th oldest entry, for 0 <= i < l.len().
func (l *Log) entry(i int) *logEntry {
	i += l.head
	if i >= len(l.ring) {
		i -= len(l.ring)
	}
	return &l.ring[i]
}

func (l *Log) at(i int) int64 { return l.entry(i).at }

// last returns the time of the newest entry, or fallback if the log is empty.
func (l *Log) last(fallback int64) int64 {
	if l.empty() {
		return fallback
	}
	return l.at(l.n - 1)
}

func (l *Log) sumBefore(i int) int64 {
	if i == 0 {
		return l.base
	}
	return l.entry(i - 1).sum
}

// firstAfter returns the index of the first entry later than t, or l.len() if there is none.
func (l *Log) firstAfter(t int64) int {
	// Check the two oldest entries before the binary search. Every charge trims the log, so usually
	// few entries have expired.
	for i := range min(l.len(), 2) {
		if l.at(i) > t {
			return i
		}
	}
	return sort.Search(l.len(), func(i int) bool { return l.at(i) > t })
}

// unitsFrom returns the total units of entry i and all later entries, or 0 if i is l.len().
func (l *Log) unitsFrom(i int) int64 {
	if i == l.len() {
		return 0
	}
	return l.entry(l.n-1).sum - l.sumBefore(i)
}

// lastAbove returns the index of the newest entry that must expire to leave at most maxUsed units.
// The log must hold more than maxUsed units.
func (l *Log) lastAbove(maxUsed int64) int {
	return sort.Search(l.n, func(i int) bool { return l.unitsFrom(i) <= maxUsed }) - 1
}

// trim removes the entries at or before time t.
func (l *Log) trim(t int64) {
	expired := l.firstAfter(t)
	if expired == 0 {
		return
	}
	l.base = l.entry(expired - 1).sum
	l.n -= expired
	l.head += expired
	if l.head >= len(l.ring) {
		l.head -= len(l.ring)
	}
	if ring := trimmedRing(l.n, len(l.ring)); ring < len(l.ring) {
		l.resize(ring)
	}
}

// trimmedRing returns the new size of a ring that has n entries left. A ring that is less than a
// quarter full shrinks, which releases the memory of a past burst.
func trimmedRing(n, ring int) int {
	if ring > minRing && n < ring/4 {
		return max(2*n, minRing)
	}
	return ring
}

// grownRing returns the new size of a full ring of n entries: double, capped at limit, but at least
// n+1. Requests with an ID can charge beyond the limit; if n exceeds limit, the ring grows by half.
func grownRing(n int, limit int64) int {
	if int64(n) > limit {
		return n + n/2
	}
	return int(min(int64(max(2*n, minRing)), max(limit, int64(n)+1)))
}

// push appends units at a time that must not precede the newest entry. Charges at the same time
// share an entry. The ring doubles up to limit entries, which is enough for one entry per unit.
func (l *Log) push(at, units, limit int64) {
	if !l.empty() && l.last(at) == at {
		l.entry(l.n - 1).sum += units
		return
	}
	if l.n == len(l.ring) {
		l.resize(grownRing(l.n, limit))
	}
	sum := l.sumBefore(l.n) + units
	l.n++
	*l.entry(l.n - 1) = logEntry{at: at, sum: sum}
}

// merge inserts the newest n units of other, which must exist, at their times.
func (l *Log) merge(other *Log, n int64) {
	first := other.lastAbove(n - 1)
	later := l.After(other.at(first))
	l.n = l.firstAfter(other.at(first))
	next := 0
	restoreUntil := func(t int64) {
		for ; next < later.n && later.at(next) <= t; next++ {
			l.Add(later.at(next), later.unitsFrom(next)-later.unitsFrom(next+1))
		}
	}
	for i := first; i < other.n; i++ {
		restoreUntil(other.at(i))
		l.Add(other.at(i), min(other.unitsFrom(i), n)-other.unitsFrom(i+1))
	}
	restoreUntil(math.MaxInt64)
}

// drop removes the newest n units, which must exist. It also removes trailing entries with no
// units, because they would delay the time at which the bucket counts as full.
func (l *Log) drop(n int64) {
	for l.n > 0 {
		newest := l.entry(l.n - 1)
		units := newest.sum - l.sumBefore(l.n-1)
		if units > n {
			newest.sum -= n
			return
		}
		n -= units
		l.n--
	}
}

// giveBack removes n units from the entry with time at. It returns false if the entry is missing or
// has fewer units.
func (l *Log) giveBack(at, n int64) bool {
	i := l.firstAfter(at - 1)
	if i == l.len() || l.at(i) != at || l.entry(i).sum-l.sumBefore(i) < n {
		return false
	}
	for k := i; k < l.n; k++ {
		l.entry(k).sum -= n
	}
	l.drop(0)
	return true
}

// release removes up to n units from the log, for a request that lowers its cost. later is the number
// of newest units to keep; the units just before them are removed. Empty entries are deleted.
func (l *Log) release(later, n int64) {
	if n = min(n, l.unitsFrom(0)-later); n <= 0 {
		return
	}
	total, kept := l.sumBefore(l.n), l.lastAbove(later+n-1)
	for i := kept; i < l.n; i++ {
		e := *l.entry(i)
		// Lower e's running total by the units removed from e and from older entries.
		e.sum -= min(later+n-(total-e.sum), n)
		if e.sum != l.sumBefore(kept) {
			*l.entry(kept) = e
			kept++
		}
	}
	l.n = kept
	l.drop(0)
}

// resize moves the log to a new ring with the given capacity.
func (l *Log) resize(entries int) {
	ring := make([]logEntry, entries)
	for i := range l.n {
		ring[i] = *l.entry(i)
	}
	l.ring, l.head = ring, 0
}

// Shortened returns l if it has at most n entries, and otherwise a copy with no more. Neighbors are joined at the
// time of the later one, so the copy never seems to have fewer units than l. n must be positive.
func (l *Log) Shortened(n int) *Log {
	left := 0
	for range l.All() {
		left++
	}
	if left <= n {
		return l
	}
	group := (left + n - 1) / n
	short, sum := new(Log), int64(0)
	for at, units := range l.All() {
		sum += units
		if left--; left%group == 0 {
			short.Add(at, sum)
			sum = 0
		}
	}
	return short
}
