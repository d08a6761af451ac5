package state

import (
	"math/bits"
	"sync/atomic"

	"github.com/rlserver/rlserver/internal/base/background"
)

// Collector identifies a reader of changed buckets: the journal or the replication stream. Each
// collector has its own dirty bit for every bucket, so a slow one needs no queue. Values combine as
// a bit set.
type Collector uint8

// The collectors for the journal and for replication. Config.Collect enables them.
const (
	ForDisk Collector = 1 << iota
	ForReplica
)

const (
	collectorCount = 2
	anyCollector   = ForDisk | ForReplica
)

// index returns the collector's place in per-collector arrays.
func (w Collector) index() int { return bits.TrailingZeros8(uint8(w)) }

// changes tracks the changed slots and deleted keys that the journal or the replica has yet to read.
type changes struct {
	slots [collectorCount]slotSet // the dirty slots of each collector
	bytes atomic.Int64            // memory of all slots' deletions
	added background.Signal       // follows each addition to slots
}

// Collects reports whether the store tracks changes for the collector.
func (s *Store) Collects(w Collector) bool { return s.collect&w == w }

// chunkSet is a set of a slab's chunks. Chunks i and i+64 share one bit.
type chunkSet uint64

func chunkSetOf(index uint32) chunkSet { return 1 << (index % 64) }

// markDirty marks e as changed, so that the given collectors (journal, replica) read it. It skips
// those that will reread the whole slot anyway. sl must be locked.
func (s *Store) markDirty(sl *slot, e *entry, collectors Collector) {
	collectors &^= sl.resync
	c, place := sl.placeOf(e)
	for i := range collectorCount {
		if collectors&(1<<i) != 0 {
			c.dirty[i] |= 1 << place
			sl.dirtyChunks[i] |= chunkSetOf(e.chunk)
		}
	}
	if sl.dirty&collectors != collectors {
		s.markSlotDirty(sl, collectors)
	}
}

// markSlotDirty makes ChangedSlots report the slot to the collectors. sl must be locked.
func (s *Store) markSlotDirty(sl *slot, collectors Collector) {
	sl.dirty |= collectors
	for i := range collectorCount {
		if collectors&(1<<i) != 0 {
			s.changes.slots[i].add(sl.number)
		}
	}
	s.changes.added.Notify()
}

// markResync makes the next call of Changed by the given collectors (journal, replica) return the
// whole slot instead of its changes.
func (s *Store) markResync(sl *slot, collectors Collector) {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	sl.resync |= collectors
	s.markSlotDirty(sl, collectors)
}

// takeChanges resets the slot's change tracking for the collector. It returns whether the slot has changed, whether
// all its entries must be read, and else the chunks with the dirty ones. These keep their dirty bits. sl must be locked.
func (s *Store) takeChanges(sl *slot, w Collector) (dirty, resync bool, chunks chunkSet) {
	i := w.index()
	dirty, resync, chunks = sl.dirty&w != 0, sl.resync&w != 0, sl.dirtyChunks[i]
	sl.resync &^= w
	sl.dirty &^= w
	sl.dirtyChunks[i] = 0
	s.changes.slots[i].remove(sl.number)
	return dirty, resync, chunks
}

// ChangedSlots calls visit for each slot that has changed since the collector's last call of
// Changed for it. It takes no lock.
func (s *Store) ChangedSlots(w Collector, visit func(slot uint16)) {
	s.changes.slots[w.index()].each(visit)
}

// NextChange returns a channel that is closed when ChangedSlots has one more slot for a collector.
func (s *Store) NextChange() <-chan struct{} { return s.changes.added.Next() }
