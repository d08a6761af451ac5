package date

import (
	"slices"
	"time"
)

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
