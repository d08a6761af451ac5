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
}

// Usage is how much of one bucket is used. Its numbers are those of RL.USAGE.
type Usage struct {
	Bucket    string `json:"client"` // as in Top: the client, or else the values that select the bucket
	Client    string `json:"-"`      // empty unless the policy counts by client
	Policy    string `json:"policy"`
	Limit     int64  `json:"limit"`
	Used      int64  `json:"used"`
	Remaining int64  `json:"remaining"`
	ResetMS   int64  `json:"reset_ms"`
	Granted   int64  `json:"granted"`
}
