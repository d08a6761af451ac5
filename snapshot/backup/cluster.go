package backup

import "context"

// Cluster reads and restores the buckets of all slots, on whichever nodes own them.
type Cluster interface {
	// Check returns why this node can neither back up nor restore now, or nil.
	Check() error
	// Read passes all buckets to use, in chunks. It fails if a slot cannot be read.
	Read(ctx context.Context, use func(chunk []byte) error) error
	// Restore merges a chunk into the cluster's buckets, and adds the outcomes to report.
	Restore(ctx context.Context, chunk []byte, o Options, report *Report) error
}
