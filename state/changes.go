package state

import (
	"encoding/binary"
	"math/bits"
	"slices"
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

// Changes tracks the changed slots and deleted keys that the journal or the replica has yet to read.
type Changes struct {
	store *Store
	slots [collectorCount]slotSet // the dirty slots of each collector
	bytes atomic.Int64            // memory of all slots' deletions
	added background.Signal       // follows each addition to slots
}

// Collects reports whether the store tracks changes for the collector.
func (ch *Changes) Collects(w Collector) bool { return ch.store.collect&w == w }

// chunkSet is a set of a slab's chunks. Chunks i and i+64 share one bit.
type chunkSet uint64

func chunkSetOf(index uint32) chunkSet { return 1 << (index % 64) }

// markDirty marks e as changed, so that the given collectors (journal, replica) read it. It skips
// those that will reread the whole slot anyway. sl must be locked.
func (ch *Changes) markDirty(sl *slot, e *entry, collectors Collector) {
	if collectors &^= sl.resync; collectors == 0 {
		return
	}
	c, place := sl.placeOf(e)
	for i := range collectorCount {
		if collectors&(1<<i) != 0 {
			c.dirty[i] |= 1 << place
			sl.dirtyChunks[i] |= chunkSetOf(e.chunk)
		}
	}
	if sl.dirty&collectors != collectors {
		ch.markSlotDirty(sl, collectors)
	}
}

// markSlotDirty makes ChangedSlots report the slot to the collectors. sl must be locked.
func (ch *Changes) markSlotDirty(sl *slot, collectors Collector) {
	sl.dirty |= collectors
	for i := range collectorCount {
		if collectors&(1<<i) != 0 {
			ch.slots[i].add(sl.number)
		}
	}
	ch.added.Notify()
}

// markResync makes the next call of Changed by the given collectors (journal, replica) return the
// whole slot instead of its changes.
func (ch *Changes) markResync(sl *slot, collectors Collector) {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	sl.resync |= collectors
	ch.markSlotDirty(sl, collectors)
}

// takeChanges resets the slot's change tracking for the collector. It returns whether the slot has changed, whether
// all its entries must be read, and else the chunks with the dirty ones. These keep their dirty bits. sl must be locked.
func (ch *Changes) takeChanges(sl *slot, w Collector) (dirty, resync bool, chunks chunkSet) {
	i := w.index()
	dirty, resync, chunks = sl.dirty&w != 0, sl.resync&w != 0, sl.dirtyChunks[i]
	sl.resync &^= w
	sl.dirty &^= w
	sl.dirtyChunks[i] = 0
	ch.slots[i].remove(sl.number)
	return dirty, resync, chunks
}

// ChangedSlots calls visit for each slot that has changed since the collector's last call of
// Changed for it. It takes no lock.
func (ch *Changes) ChangedSlots(w Collector, visit func(slot uint16)) {
	ch.slots[w.index()].each(visit)
}

// Next returns a channel that is closed when ChangedSlots has one more slot for a collector.
func (ch *Changes) Next() <-chan struct{} { return ch.added.Next() }

// Changed calls visit with the slot's buckets that were created, changed or deleted since the
// collector's last call. Applying the records in order reproduces the slot. Calls for the same
// collector and slot must not run concurrently.
//
// Denials and peeks are not changes. Swept buckets are normally not reported either, because a copy
// of such a bucket becomes full by itself.
func (ch *Changes) Changed(w Collector, slot uint16, now int64, visit Visit) {
	sl := &ch.store.slots[slot%Slots]
	b := ch.store.getBatch()
	defer ch.store.putBatch(b)
	dirty, resync, chunks := false, false, chunkSet(0)
	for pos, more, first := uint64(0), true, true; more; first = false {
		sl.mu.Lock()
		b.reset(sl)
		if first {
			if dirty, resync, chunks = ch.takeChanges(sl, w); resync {
				b.records = append(b.records, Record{Gone: true, All: true})
			}
		}
		ch.takeDeletions(sl, w, b)
		if resync {
			pos, more = sl.gather(pos, b, func(e *entry) {
				b.add(ch.store, sl, e, now, 0)
				sl.clean(e, w)
			})
		} else {
			pos, more = ch.gatherDirty(sl, w, chunks, pos, b, now)
			// An entry that moved between two batches could get a number below pos, and be missed.
			switch {
			case first && more:
				sl.readers++
			case !first && !more:
				sl.readers--
			}
		}
		sl.mu.Unlock()
		if len(b.records) > 0 || first && dirty {
			visit(b.lossAt, b.records)
		}
		b.yieldSometimes()
	}
}

// gatherDirty adds the entries in chunks that are dirty for w to b, starting at the entry number from,
// until b holds the work for one locking of the slot. It returns the number at which to continue, and
// whether entries remain.
func (ch *Changes) gatherDirty(sl *slot, w Collector, chunks chunkSet, from uint64, b *batch, now int64) (next uint64, more bool) {
	f := &b.preloader
	entries := sl.dirtyEntries(f, w, chunks, from, b.dirty[:0])
	defer clear(entries)
	f.start()
	preloadExtras(f, sl.hadExtras, len(entries), func(i int) **extra { return sl.extraOf(entries[i]) })
	for _, e := range entries {
		if b.work >= batchWork {
			return sl.numberOf(e), true
		}
		b.work++
		b.add(ch.store, sl, e, now, w)
		sl.clean(e, w)
	}
	return 0, false
}

// Anew requests a resync: the collector's next call of Changed returns the whole slot. Until then,
// the slot's individual changes are not tracked for that collector.
func (ch *Changes) Anew(w Collector, slot uint16) {
	ch.Rest(w, slot)
	ch.markResync(&ch.store.slots[slot%Slots], w&ch.store.collect)
}

// Rest stops tracking the slot's changes for the collector until Anew is called. Otherwise
// ChangedSlots would keep reporting a slot that the collector never reads.
func (ch *Changes) Rest(w Collector, slot uint16) {
	if w &= ch.store.collect; w == 0 {
		return
	}
	sl := &ch.store.slots[slot%Slots]
	sl.mu.Lock()
	defer sl.mu.Unlock()
	ch.takeChanges(sl, w)
	sl.resync |= w
	ch.takeDeletions(sl, w, &batch{})
}

// deletions lists a slot's deleted keys until the collectors (journal, replica) have read them. Each has
// a byte with the collectors that have not and deletedPolicy, then its length as a varint, then the key.
type deletions []byte

const deletedPolicy = 1 << collectorCount

// Limits on the memory for all deletions, in bytes. Evictions have a lower one, so that a flood leaves
// room for the deletions that must be recorded.
const (
	maxDeletedBytes = 16 << 20
	maxEvictedBytes = 2 << 20
)

// These values select what happens to a deletion if the list of deleted keys is full. mustRecord
// forces a resync of the slot. mayOmit skips the deletion, which is safe for evictions: a journal
// or replica that keeps the bucket allows no additional requests.
const (
	mustRecord = true
	mayOmit    = false
)

// recordDeletion adds e's key to the list of deleted keys that collectors read. If the list is full
// and must is set, it requests a resync of the slot instead.
func (ch *Changes) recordDeletion(sl *slot, e *entry, collectors Collector, must bool) {
	collectors &^= sl.resync
	needed := ch.bytes.Load() + int64(cap(sl.deleted)) + 2*int64(e.keyLen) // the list may double
	switch {
	case collectors == 0 || !must && needed > maxEvictedBytes:
		return
	case needed > maxDeletedBytes:
		sl.resync |= collectors
	default:
		head := byte(collectors)
		if e.policy() {
			head |= deletedPolicy
		}
		ch.setDeletions(sl, sl.deleted.with(head, e.key()))
	}
	ch.markSlotDirty(sl, collectors)
}

func (d deletions) with(head byte, key []byte) deletions {
	d = slices.Grow(d, 1+binary.MaxVarintLen32+len(key))
	d = binary.AppendUvarint(append(d, head), uint64(len(key)))
	return append(d, key...)
}

func (ch *Changes) setDeletions(sl *slot, d deletions) {
	ch.bytes.Add(int64(cap(d) - cap(sl.deleted)))
	sl.deleted = d
}

// takeDeletions appends the slot's deletions that the collector has not read to b, and marks them as
// read. sl must be locked.
func (ch *Changes) takeDeletions(sl *slot, w Collector, b *batch) {
	if ch.bytes.Load() == 0 { // saves loading another part of the slot into the CPU cache
		return
	}
	left := sl.deleted[:0]
	for rest := sl.deleted; len(rest) > 0; {
		head := rest[0]
		length, n := binary.Uvarint(rest[1:])
		key := rest[1+n:][:length]
		rest = rest[1+n+len(key):]
		if Collector(head)&w != 0 {
			b.records = append(b.records, Record{Key: b.copyKey(key), Policy: head&deletedPolicy != 0, Gone: true})
		}
		if head &^= byte(w); Collector(head)&anyCollector != 0 {
			left = left.with(head, key)
		}
	}
	if len(left) == 0 {
		left = nil
	}
	ch.setDeletions(sl, left)
}

// reportEmptied precedes the next window of e. If the last one was emptied, those of the collectors (journal, replica)
// that have not read that get a deletion, because they would close their older count; see account.Tally.Restarted.
func (ch *Changes) reportEmptied(sl *slot, e *entry, collectors Collector) {
	if e.b&countMask == 0 {
		ch.recordDeletion(sl, e, collectors&sl.dirtyFor(e), mustRecord)
	}
}
