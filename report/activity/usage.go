package activity

import "errors"

// The kinds of errors of a request for a UsagePage. Any other error means that a node is unavailable.
var (
	ErrNoBuckets = errors.New("the name has no buckets")
	ErrCursor    = errors.New("invalid cursor")
)

// UsagePage is a part of the buckets of one policy, or of the policies that share them.
type UsagePage struct {
	Usage []Usage `json:"usage"`          // may be empty, even if pages follow
	Next  string  `json:"next,omitempty"` // the cursor of the next page; empty after the last

	Warning string `json:"warning,omitempty"` // says which counts are missing
}

// Usage is how much of one bucket is used. Its numbers are those of RL.USAGE, and its counts are in units.
type Usage struct {
	Bucket    string `json:"client"` // as in Top: the client, or else the values that select the bucket
	Client    string `json:"-"`      // empty unless the policy counts by client
	Policy    string `json:"policy"`
	Limit     int64  `json:"limit"`     // the bucket's capacity with Granted, but without an overage; 0 for a block
	Used      int64  `json:"used"`      // rounded up; it can exceed Limit
	Remaining int64  `json:"remaining"` // of Limit; 0 during a penalty
	ResetMS   int64  `json:"reset_ms"`  // until the bucket is full or a block expires; for an unused fixed window, until it ends
	Granted   int64  `json:"granted"`

	*Period // nil unless the policy has fixed windows

	Previous *Window `json:"previous,omitempty"` // nil unless it was asked for, and the bucket has one
}

// Period holds what is billed of a fixed window. Its times are Unix milliseconds.
type Period struct {
	StartMS int64 `json:"start_ms"`
	EndMS   int64 `json:"end_ms"`
	Over    int64 `json:"over"`    // the used units that are not included
	Overage int64 `json:"overage"` // the policy's OVERAGE, or limit.UnlimitedOverage
}

// UnitsOver is Period.Over, also for a bucket without fixed windows.
func (u *Usage) UnitsOver() int64 {
	if u.Period != nil {
		return u.Over
	}
	return max(u.Used-u.Limit, 0)
}

// Blocks reports whether u stands for a block. A quota without included units has the limit 0 too.
func (u *Usage) Blocks() bool { return u.Limit == 0 && u.Period == nil }

// Listed returns the numbers of the window that a list is about: the previous one, if u has it.
func (u *Usage) Listed() (used, limit int64) {
	if u.Previous != nil {
		return u.Previous.Used, u.Previous.Limit
	}
	return u.Used, u.Limit
}

// Window is the previous window of a bucket.
type Window struct {
	Limit int64 `json:"limit"` // at the window's end, with any grant
	Used  int64 `json:"used"`
	Period
}
