package bucketname

import (
	"context"

	"github.com/rlserver/rlserver/limit"
)

// Store reads and refills named buckets, on whichever nodes own them. Its methods are safe for concurrent
// use, and return within a bounded time. They fail if a name cannot belong to any bucket.
type Store interface {
	InspectBucket(ctx context.Context, name Name) (State, error)
	// ResetBucket fills a bucket and ends its penalty, and reports whether that changed anything.
	ResetBucket(ctx context.Context, name Name) (bool, error)
}

// State is what a bucket would do with a request of one unit.
type State struct {
	Name Name // without secrets
	// Spec is the limit of a key or of a domain's rule. It is zero if only the bucket knows it, and that is full.
	Spec limit.Spec
	// Decision has the Remaining and ResetMS of the bucket as it is.
	Decision  limit.Decision
	Used      int64 // as in RL.USAGE, so it can exceed the limit
	AtMost    bool  // Decision.WaitMS is only an upper bound
	Penalized bool
	Shadow    bool // the bucket belongs to a domain's rule in shadow mode
	Unknown   bool // the bucket's owner did not answer, so Decision is not valid
}
