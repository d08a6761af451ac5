package slotstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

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
