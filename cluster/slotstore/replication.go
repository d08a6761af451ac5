package slotstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"sync"

	"github.com/rlserver/rlserver/cluster"
	"github.com/rlserver/rlserver/internal/base/cpucache"
	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

// Replication sends the changes of owned slots to their replicas, and applies the
// changes that other owners send. It implements cluster.Counts.
type Replication struct {
	*Store

	buffers sync.Pool // of *bytes.Buffer, for outgoing chunks
}

var _ cluster.Counts = (*Replication)(nil)

// maxResyncs limits for how many slots one call of Follow requests a full copy from the owner
// because this replica has evicted some of their buckets. Follow requests these copies when memory
// is available again.
const maxResyncs = 64

// Changed implements cluster.Counts. It calls visit for each slot with changes that have not been
// sent to its replica yet.
func (r *Replication) Changed(visit func(slot uint16)) {
	r.buckets.Changes.ChangedSlots(state.ForReplica, visit)
}

// NextChange returns a channel that is closed when Changed may have one more slot. It lets the streams
// of an idle node rest.
func (r *Replication) NextChange() <-chan struct{} { return r.buckets.Changes.Next() }

// Gather implements cluster.Counts. It passes the changed buckets of the slots, or all their
// buckets if resync is set, to send for the replica. skipped lists the slots whose local data has
// another slot version than requested.
func (r *Replication) Gather(all []raftfsm.SlotVersion, resync bool, send func(chunk []byte) error) (skipped []uint16, err error) {
	buf, is := r.buffers.Get().(*bytes.Buffer)
	if !is {
		buf = new(bytes.Buffer)
	}
	defer r.buffers.Put(buf)
	w := chunkWriter{now: r.now, size: chunkBytes, send: send, buf: buf, last: r.now()}
	var next [cpucache.Batch]uint16
	for i, sv := range all {
		if i%len(next) == 0 && !resync {
			soon := all[i:min(i+len(next), len(all))]
			for j := range soon {
				next[j] = soon[j].Slot
			}
			r.buckets.Changes.Expect(state.ForReplica, next[:len(soon)])
		}
		if !r.gather(&w, sv, resync) {
			skipped = append(skipped, sv.Slot)
		}
		if w.err != nil {
			return nil, w.err
		}
	}
	w.end()
	return skipped, w.err
}

// gather writes the changed buckets of a slot to w, or all of them if resync is set. It reports
// whether the local data still has version sv.Version. Release may clear the slot at any time, but
// resets the version first, so gather checks the version before each write.
func (r *Replication) gather(w *chunkWriter, sv raftfsm.SlotVersion, resync bool) bool {
	current := func() bool { return r.versions[sv.Slot].Load() == sv.Version }
	if !current() {
		return false
	}
	more := uint64(0)
	if resync {
		r.buckets.Changes.Anew(state.ForReplica, sv.Slot)
		more = raftfsm.Unfinished
	}
	section := func(more uint64, records []state.Record) {
		if current() {
			w.slot(&snapshot.Slot{Slot: sv.Slot, Version: sv.Version, Sequence: r.sequences[sv.Slot].Add(1) | more, Records: records})
		}
	}
	r.buckets.Changes.Changed(state.ForReplica, sv.Slot, w.last, func(_ int64, records []state.Record) { section(more, records) })
	if resync {
		section(0, nil)
	}
	return current()
}

var errNotOpened = errors.New("the buckets are being loaded")

// Follow implements cluster.Counts. On a replica, it applies the buckets that the slots' owner sent
// with Gather. missing lists the slots that need a full copy, because their update was refused or
// their buckets were evicted here.
func (r *Replication) Follow(chunk []byte, epoch uint64, owned func(slot uint16, version uint64) bool) (missing []uint16, news cluster.News, err error) {
	select {
	case <-r.opened:
	default:
		return nil, news, errNotOpened
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.now()
	var last raftfsm.Stamp // slot version and sequence number of the last applied update
	lastSlot := -1
	err = r.readChunk(chunk, now, func(section *snapshot.Slot) {
		r.Load(section.Slot)
		continues := int(section.Slot) == lastSlot && stampOf(section) == last
		if !continues && !r.isNext(section, epoch) || !owned(section.Slot, section.Version) {
			missing = append(missing, section.Slot)
			return
		}
		lastSlot, last = int(section.Slot), stampOf(section)
		units := r.install(section, now)
		if section.Sequence&raftfsm.Unfinished == 0 {
			news.Buckets += int64(len(section.Records))
			news.Units += units
		}
	})
	r.buckets.Evictor.Lacking(maxResyncs, func(slot uint16) bool {
		lacks := owned(slot, r.versions[slot].Load())
		if lacks {
			missing = append(missing, slot)
		}
		return lacks
	})
	return missing, news, err
}

// isNext reports whether this replica can apply a section (a numbered update of one slot) as the
// next one. epoch identifies the sender's run and changes with each restart. A slot that the
// sender has handed over to this node is complete, so it accepts no more sections while this node
// waits for the Raft log to confirm the handover. If the sender has restarted since, the handover
// is void and replication resumes.
func (r *Replication) isNext(section *snapshot.Slot, epoch uint64) bool {
	had := r.stamp(section.Slot)
	if had.Version == section.Version && r.incoming[section.Slot] == epoch {
		return false
	}
	return had.Takes(stampOf(section), beginsResync(section))
}

// beginsResync reports whether a section replaces all buckets of its slot.
func beginsResync(section *snapshot.Slot) bool {
	return len(section.Records) > 0 && section.Records[0].All
}

// install applies a section (received bucket records of one slot) to the local replica. It returns
// by how much the buckets' available units have decreased. The caller holds mu.
func (r *Replication) install(section *snapshot.Slot, now int64) (units int64) {
	slot := section.Slot
	if beginsResync(section) {
		// Clear any earlier record of a data loss. If this node takes the slot over, Prepare records a
		// new one.
		r.buckets.Lose(slot, 0)
		r.buckets.SetCopy(slot, true)
		r.versions[slot].Store(section.Version)
		r.incoming[slot], r.empty[slot] = 0, false
	}
	r.receivedAt[slot] = now
	_, units = r.buckets.Install(slot, section.Records, now, state.ForReplica)
	r.sequences[slot].Store(section.Sequence)
	return units
}

// After a slot's owner restarts, the replica may have newer buckets than the owner's disk. To
// recover them, the owner sends the result of Known, the replica answers with Newer, and the owner
// passes that answer to Take.

// maxNewerBytes limits a replica's reply to a restarted slot owner. Once the reply has reached this
// size, Newer leaves the remaining slots to the next call.
const maxNewerBytes = 8 << 20

// Known implements cluster.Counts. After a restart, it encodes how recent the local buckets of each
// slot are (slot version and sequence number), so that the replica can send newer ones. The version
// may be older than the one in all, because the node may have stopped before it wrote any data of
// the current version.
func (r *Replication) Known(all []raftfsm.SlotVersion) (known []byte) {
	<-r.opened
	for _, sv := range all {
		had := r.stamp(sv.Slot)
		known = binary.AppendUvarint(known, uint64(sv.Slot))
		known = binary.AppendUvarint(known, had.Version)
		known = binary.AppendUvarint(known, had.Sequence)
	}
	return known
}

// Newer implements cluster.Counts. On a replica, it encodes the slots for which it has newer
// buckets than their restarted owner listed in known. rest is the end of that list, left for
// another call because chunk has reached 8 MiB (maxNewerBytes).
func (r *Replication) Newer(known []byte) (chunk, rest []byte, err error) {
	<-r.opened
	r.mu.Lock()
	defer r.mu.Unlock()
	w := chunkWriter{now: r.now, size: math.MaxInt, buf: new(bytes.Buffer), send: func(b []byte) error {
		chunk = b
		return nil
	}}
	list := wire.NewReader(known)
	for list.Len() > 0 && w.buf.Len() < maxNewerBytes && w.err == nil {
		slot := uint16(list.Uvarint() % state.Slots)
		had := raftfsm.Stamp{Version: list.Uvarint(), Sequence: list.Uvarint()}
		if list.Err() != nil {
			return nil, nil, errors.New("the list of slots cannot be read")
		}
		if r.stamp(slot).NewerThan(had) {
			r.writeSlot(&w, slot)
		}
	}
	w.end()
	return chunk, list.Rest(), w.err
}

// writeSlot writes all buckets of a slot to w, after a record that makes the receiver delete its
// own buckets of that slot.
func (r *Replication) writeSlot(w *chunkWriter, slot uint16) {
	r.Load(slot)
	section := snapshot.Slot{Slot: slot, Version: r.versions[slot].Load(), Sequence: r.sequences[slot].Load()}
	section.Records = []state.Record{{Gone: true, All: true}}
	w.slot(&section)
	r.buckets.Records(slot, r.now(), func(_ int64, records []state.Record) {
		section.Records = records
		w.slot(&section)
	})
}

// Take implements cluster.Counts. After a restart, it replaces local buckets with the newer ones
// that a replica sent, and returns the number of replaced slots. It records a possible data loss
// for each, because the replica can also lack the last charges before the restart.
func (r *Replication) Take(chunk []byte) (slots int, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	taken := map[uint16]bool{}
	now := r.now()
	err = r.readChunk(chunk, now, func(section *snapshot.Slot) {
		if taken[section.Slot] = taken[section.Slot] || beginsResync(section) && stampOf(section).NewerThan(r.stamp(section.Slot)); taken[section.Slot] {
			r.Load(section.Slot)
			r.install(section, now)
		}
	})
	for slot, is := range taken {
		if is {
			r.buckets.Lose(slot, r.now())
			slots++
		}
	}
	return slots, err
}
