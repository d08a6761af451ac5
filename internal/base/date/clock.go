// Package date keeps a node's date, and compares it with the dates of other nodes.
package date

import (
	"slices"
	"sync/atomic"
	"time"
)

const (
	// Notable is the offset between two clocks from which the operator is told.
	Notable = 5 * time.Second
	// Far is the offset from which two clocks contradict each other. It lies between whole hours, so that a clock in the
	// wrong time zone is not on the edge.
	Far = 90 * time.Minute
)

// Clock is a node's date in Unix nanoseconds. It begins at the system's date and then follows the monotonic clock, so
// that setting the system's clock affects no bucket. It is safe for concurrent use.
type Clock struct {
	// Trusted means that neither peers nor files may contradict the system's date.
	Trusted bool

	now     func() time.Time
	system  func() int64
	anchor  time.Time
	started atomic.Int64 // the date at anchor

	compared chan struct{}
	peers    Comparison // valid once compared is closed
}

// NewClock returns a clock that shows the date of system. If that is nil, it shows the date of now.
func NewClock(now func() time.Time, system func() int64) *Clock {
	if system == nil {
		system = func() int64 { return now().UnixNano() }
	}
	c := &Clock{now: now, system: system, anchor: now(), compared: make(chan struct{})}
	c.started.Store(system())
	return c
}

// Now returns the date. It runs backwards only through Shift.
func (c *Clock) Now() int64 { return c.Started() + c.Elapsed() }

// Started returns the date at which the clock was made, corrected by every Shift.
func (c *Clock) Started() int64 { return c.started.Load() }

// Elapsed returns the nanoseconds since the clock was made.
func (c *Clock) Elapsed() int64 { return int64(c.now().Sub(c.anchor)) }

// SystemOffset returns how far the system's clock is ahead of this one, or 0 if that is not Notable.
func (c *Clock) SystemOffset() time.Duration {
	if offset := Offset(c.Now(), c.system(), c.Now()); offset.Abs() >= Notable {
		return offset
	}
	return 0
}

// Shift corrects the date. The node must not have any buckets yet.
func (c *Clock) Shift(by time.Duration) { c.started.Add(int64(by)) }

// EndComparison records what the peers say of the date, and lets the node open its files. Call it once.
func (c *Clock) EndComparison(peers Comparison) {
	c.peers = peers
	close(c.compared)
}

// Compared returns a channel that EndComparison closes.
func (c *Clock) Compared() <-chan struct{} { return c.compared }

// Correction returns the shift that keeps the counts in files which were last written at the given date. Unless the peers
// have confirmed the date, it leads to the earliest known date that is not before the files: a late date ends windows for
// good, and an early one only prolongs them. Call it after EndComparison.
func (c *Clock) Correction(written int64) time.Duration {
	files := time.Duration(written - c.Now())
	switch {
	case c.Trusted || c.peers.Confirmed:
		return 0
	case files >= Far:
		return files
	case !c.peers.HasMajority && c.peers.Earliest <= -Far && c.peers.Earliest > files-Notable:
		return c.peers.Earliest
	}
	return 0
}

// Offset returns the least amount by which another clock is ahead, if it showed other at some time between two own readings.
func Offset(before, other, after int64) time.Duration {
	return time.Duration(other - min(max(other, before), after))
}

// Reading is what one member says of the date.
type Reading struct {
	Offset time.Duration // how far it is ahead of the reader
	Ready  bool          // it has compared its date with its own peers and files
}

// Comparison is what the members together say of the reader's date.
type Comparison struct {
	HasMajority bool
	Majority    time.Duration // the offset of the majority, if there is one
	Earliest    time.Duration // the lowest offset; at most 0
	Notable     time.Duration // the offset to tell the operator; 0 if most members are close to the reader
	Disputed    bool          // some member is Far
	Confirmed   bool          // a ready member is not Far
}

// Outvoted reports whether a majority agrees on a date that is Far from the reader's.
func (c Comparison) Outvoted() bool { return c.Majority.Abs() >= Far }

// Compare judges the reader's date by the readings of other members. quorum is the size of a majority, to which the
// reader can belong.
func Compare(others []Reading, quorum int) (c Comparison) {
	offsets := []time.Duration{0}
	for _, r := range others {
		offsets = append(offsets, r.Offset)
		if r.Offset.Abs() >= Far {
			c.Disputed = true
		} else if r.Ready {
			c.Confirmed = true
		}
	}
	slices.Sort(offsets)
	c.Earliest = offsets[0]
	apart := slices.DeleteFunc(slices.Clone(offsets), func(offset time.Duration) bool { return offset.Abs() < Notable })
	if 2*len(apart) >= len(offsets) {
		c.Notable = apart[len(apart)/2]
	}
	// A majority includes the median, so one wrong clock cannot move its date.
	for first := 0; first+quorum <= len(offsets); first++ {
		if offsets[first+quorum-1]-offsets[first] < Far {
			c.HasMajority, c.Majority = true, offsets[len(offsets)/2]
		}
	}
	return c
}
