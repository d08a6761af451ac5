package slotstore

import (
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

// loader loads each slot from disk exactly once.
type loader struct {
	buckets *state.Store
	now     func() int64

	opened   chan struct{}  // closed when the files are indexed; disk and dataLost are valid from then on
	disk     *snapshot.Disk // nil if the files cannot be used
	dataLost bool           // the last stop was not clean, so the files may lack charges

	loads     [state.Slots]sync.Once
	allLoaded atomic.Bool
}

// Load returns when the buckets of a slot are in memory. The first caller reads
// them from disk, which takes well under a millisecond for a few dozen buckets.
func (l *loader) Load(slot uint16) {
	if l.allLoaded.Load() {
		return
	}
	<-l.opened
	l.loads[slot].Do(func() {
		if l.disk == nil {
			return
		}
		// Record a possible data loss now, so that the buckets of policies with ONLOSS empty have
		// no units at their first decision.
		if all := l.disk.Load(slot, l.now()); l.dataLost || !all {
			l.buckets.Lose(slot, l.now())
		}
	})
}

// loadAll loads the remaining slots. It leaves one processor free for clients.
func (l *loader) loadAll() {
	var next atomic.Int32
	var loading sync.WaitGroup
	for range max(runtime.GOMAXPROCS(0)-1, 1) {
		loading.Go(func() {
			for slot := next.Add(1) - 1; slot < state.Slots; slot = next.Add(1) - 1 {
				l.Load(uint16(slot))
			}
		})
	}
	loading.Wait()
	l.allLoaded.Store(true)
}
