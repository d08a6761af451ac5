// Package ledger stores a quota with fixed windows as a few lines whose numbers only grow. Its count, its previous
// window and its bill are ways to read those lines by a Timeline, so an undo writes nothing, and a merge takes the higher
// numbers of each line.
//
// The functions use no clock, lock or storage. All times are Unix nanoseconds.
package ledger

import (
	"cmp"
	"slices"
)

// Kind says what a line does.
type Kind uint8

// The values of Kind, in the order in which lines with the same time are read.
const (
	Carried Kind = iota // it stands for all earlier lines of its window; see Fold
	Reset               // the earlier lines of its window no longer count
	Restore             // its window has at least Charged units
	Units
)

// Key identifies a line. Only one owner ever writes it.
type Key struct {
	Since   int64 // its place among the lines
	Kind    Kind
	Owner   uint64 // the slot version of its writer
	Of      int64  // a time in the window to which it belongs
	Version uint64 // of the last change that the sender knew
	Policy  string // that the sender has named
}

func (k *Key) compare(other *Key) int {
	return cmp.Or(
		cmp.Compare(k.Since, other.Since), cmp.Compare(k.Kind, other.Kind), cmp.Compare(k.Owner, other.Owner),
		cmp.Compare(k.Of, other.Of), cmp.Compare(k.Version, other.Version), cmp.Compare(k.Policy, other.Policy),
	)
}

// Line has numbers that only grow.
type Line struct {
	Key
	Charged, Returned int64
	Dip               int64 // the most by which Returned has exceeded Charged

	Former Former // of Carried and Restore
}

func (l *Line) raise(other *Line) {
	l.Charged = max(l.Charged, other.Charged)
	l.Returned = max(l.Returned, other.Returned)
	l.Dip = max(l.Dip, other.Dip)
	l.Former.Covered = max(l.Former.Covered, other.Former.Covered)
	l.Former.Overage = max(l.Former.Overage, other.Former.Overage)
}

// Ledger is all that is stored for one client's quota. The zero value has no units.
type Ledger struct {
	Lines  []Line // sorted by key
	Folded int64  // no line is earlier
}

// Entry says who writes, and for whom.
type Entry struct {
	Timeline   Timeline
	Owner      uint64 // the slot version
	OwnerSince int64  // when that began
	Version    uint64
	Policy     string
}

// line returns the line with a key, and adds it if it is missing.
func (l *Ledger) line(k Key) *Line {
	i, found := slices.BinarySearchFunc(l.Lines, &k, func(line Line, k *Key) int { return line.compare(k) })
	if !found {
		l.Lines = slices.Insert(l.Lines, i, Line{Key: k})
	}
	return &l.Lines[i]
}

// Count adds units that were used at a time, or returned if they are negative. The time may have passed, as that of a
// fallback's units has.
func (l *Ledger) Count(e *Entry, at, units int64) {
	cut := e.Timeline.lastCut(at)
	k := Key{Kind: Units, Owner: e.Owner, Of: cut, Version: e.Version, Policy: e.Policy}
	k.Since = max(cut, l.Folded, min(e.OwnerSince, at)) // an earlier owner may have lines that this one lacks
	for i := range l.Lines {
		if since := l.Lines[i].Since; since <= at {
			k.Since = max(k.Since, since)
		}
	}
	// Lines that begin together have no order, which matters only if units return.
	needsOrder := func(other Line) bool {
		returns := units < 0 || other.Returned > 0
		return returns && other.Since == k.Since && other.Key != k
	}
	if slices.ContainsFunc(l.Lines, needsOrder) {
		k.Since = max(k.Since, at)
	}
	line := l.line(k)
	line.Charged += max(units, 0)
	line.Returned += max(-units, 0)
	line.Dip = max(line.Dip, line.Returned-line.Charged)
}

// Settle replaces the estimate of a reservation by its cost. Unused units return to the window of the reservation, and
// further ones count now.
func (l *Ledger) Settle(e *Entry, reservedAt, estimate, cost, now int64) {
	if cost < estimate {
		now = reservedAt
	}
	l.Count(e, now, cost-estimate)
}

// Reset erases the units of the current window.
func (l *Ledger) Reset(e *Entry, now int64) {
	l.line(Key{Since: now, Kind: Reset, Owner: e.Owner, Of: now, Version: e.Version})
}

// Restore raises a window to the units that it has in a backup from the time saved.
func (l *Ledger) Restore(e *Entry, saved int64, backup *Bill, now int64) {
	k := Key{Since: now, Kind: Restore, Owner: e.Owner, Of: min(saved, backup.End-1), Version: e.Version, Policy: backup.Plan.Name}
	l.line(k).raise(&Line{Charged: backup.Used, Former: backup.Former})
}

// Merge adds what l lacks of another copy. Neither order nor repetition matters.
func (l *Ledger) Merge(other *Ledger) {
	for i := range other.Lines {
		l.line(other.Lines[i].Key).raise(&other.Lines[i])
	}
	l.Folded = max(l.Folded, other.Folded)
	l.Lines = slices.DeleteFunc(l.Lines, func(line Line) bool { return line.Since < l.Folded })
}

// Clone returns a copy that shares no memory with l.
func (l *Ledger) Clone() *Ledger { return &Ledger{slices.Clone(l.Lines), l.Folded} }
