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
type writeLock struct{ holders *semaphore.Weighted }

const allHolders = math.MaxInt32

func newWriteLock() writeLock { return writeLock{semaphore.NewWeighted(allHolders)} }

func (l writeLock) lock(ctx context.Context) error  { return l.acquire(ctx, allHolders) }
func (l writeLock) unlock()                         { l.holders.Release(allHolders) }
func (l writeLock) rLock(ctx context.Context) error { return l.acquire(ctx, 1) }
func (l writeLock) rUnlock()                        { l.holders.Release(1) }

func (l writeLock) acquire(ctx context.Context, holders int64) error {
	if l.holders.Acquire(ctx, holders) != nil {
		return fmt.Errorf("an earlier change of the members has not ended: %w", policy.ErrNotWritten)
	}
	return nil
}
