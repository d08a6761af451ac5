package state

import (
	"encoding/binary"
	"slices"
)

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

// deleteAndRecord deletes e and records the deletion for the given collectors (journal, replica). If
// the list of deletions is full and must is set, they reread the whole slot. sl must be locked.
func (s *Store) deleteAndRecord(sl *slot, h uint64, e *entry, collectors Collector, must bool) {
	if collectors != 0 {
		s.recordDeletion(sl, e, collectors, must)
		sl.clean(e, anyCollector)
	}
	s.deleteEntry(sl, h, e)
}

// recordDeletion adds e's key to the list of deleted keys that collectors read. If the list is full
// and must is set, it requests a resync of the slot instead.
func (s *Store) recordDeletion(sl *slot, e *entry, collectors Collector, must bool) {
	collectors &^= sl.resync
	needed := s.changes.bytes.Load() + int64(cap(sl.deleted)) + 2*int64(e.keyLen) // the list may double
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
		s.setDeletions(sl, sl.deleted.with(head, e.key()))
	}
	s.markSlotDirty(sl, collectors)
}

func (d deletions) with(head byte, key []byte) deletions {
	d = slices.Grow(d, 1+binary.MaxVarintLen32+len(key))
	d = binary.AppendUvarint(append(d, head), uint64(len(key)))
	return append(d, key...)
}

func (s *Store) setDeletions(sl *slot, d deletions) {
	s.changes.bytes.Add(int64(cap(d) - cap(sl.deleted)))
	sl.deleted = d
}

// takeDeletions appends the slot's deletions that the collector has not read to b, and marks them as
// read. sl must be locked.
func (s *Store) takeDeletions(sl *slot, w Collector, b *batch) {
	if s.changes.bytes.Load() == 0 { // saves loading another part of the slot into the CPU cache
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
	s.setDeletions(sl, left)
}
