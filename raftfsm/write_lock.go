package raftfsm

import (
	"context"
	"fmt"
	"math"

	"golang.org/x/sync/semaphore"

	"github.com/rlserver/rlserver/policy"
)

// writeLock is a sync.RWMutex for holders that wait for other nodes. The wait for it ends with the
// caller's context, and does not stop the simulated time of a test.
type writeLock struct{ shares *semaphore.Weighted }

const allShares = math.MaxInt32

func newWriteLock() writeLock { return writeLock{semaphore.NewWeighted(allShares)} }

func (l writeLock) lock(ctx context.Context) error  { return l.acquire(ctx, allShares) }
func (l writeLock) unlock()                         { l.shares.Release(allShares) }
func (l writeLock) share(ctx context.Context) error { return l.acquire(ctx, 1) }
func (l writeLock) unshare()                        { l.shares.Release(1) }

func (l writeLock) acquire(ctx context.Context, shares int64) error {
	if l.shares.Acquire(ctx, shares) != nil {
		return fmt.Errorf("an earlier change of the members has not ended: %w", policy.ErrNotWritten)
	}
	return nil
}
