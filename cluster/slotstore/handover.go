package slotstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"io"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

// Handover transfers buckets in a planned change of a slot's owner. The old owner encodes them with
// Copy, and the new owner stores them with Receive.
type Handover struct {
	*Store

	flush func() error // writes all changed buckets to disk

	// SenderStops reports whether the node with an epoch is stopping. It may be nil.
	SenderStops func(epoch uint64) bool
	// HasOldMember reports whether a member runs release 0.8.0. It may be nil.
	HasOldMember func() bool
}

// maxWeightWithAllIDs is the most memory of a slot, in bytes, whose encoding fits into a handover whatever IDs it has.
const maxWeightWithAllIDs = 32 << 20

// NewHandover returns a Handover for the slots that p writes to disk.
func NewHandover(p *Persister) *Handover { return &Handover{Store: p.slots, flush: p.flush} }

// Copy implements cluster.Config.Copy. It encodes the buckets of slots that the
// old owner has stopped serving.
func (h *Handover) Copy(all []raftfsm.SlotVersion) ([]byte, error) {
	var out bytes.Buffer
	now := h.now()
	w, err := snapshot.NewWriter(&out, snapshot.Header{Written: now})
	if err != nil {
		return nil, err
	}
	for _, sv := range all {
		h.Load(sv.Slot)
		if had := h.versions[sv.Slot].Load(); had != sv.Version {
			return nil, fmt.Errorf("the buckets of slot %d are not ready: they have version %d, not %d", sv.Slot, had, sv.Version)
		}
		// A new sequence number makes this data newer than everything sent to the replica.
		sequence := h.sequences[sv.Slot].Add(1)
		lossAt := h.buckets.LossAt(sv.Slot)
		section := snapshot.Slot{Slot: sv.Slot, Version: sv.Version, Sequence: sequence, Written: now, LossAt: lossAt}
		if err := w.Slot(&section); err != nil {
			return nil, err
		}
		// Release 0.8.0 refuses a handover of which it has not kept every ID.
		toOld := h.HasOldMember != nil && h.HasOldMember()
		onlyRecentIDs := toOld || h.buckets.BytesInSlot(sv.Slot) > maxWeightWithAllIDs
		h.buckets.Records(sv.Slot, now, func(_ int64, records []state.Record) {
			if onlyRecentIDs {
				dropOldIDs(records, now)
			}
			section.Records = records
			err = errors.Join(err, w.Slot(&section))
		})
		if err != nil {
			return nil, err
		}
	}
	if err := w.End(); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

func dropOldIDs(records []state.Record, now int64) {
	for i := range records {
		b := &records[i].Bucket
		if b.Reservations != nil && !b.Reservations.KeepRecent(records[i].Spec, now) {
			b.Reservations = nil
		}
	}
}

// Weigh implements cluster.Config.Weigh. It returns the memory of a slot in bytes.
func (h *Handover) Weigh(slot uint16) int64 {
	h.Load(slot)
	return h.buckets.BytesInSlot(slot)
}

// Receive implements cluster.Config.Receive. It replaces the local buckets with the
// result of another node's Copy. If it returns nil, they are on disk.
func (h *Handover) Receive(data []byte, epoch uint64, all []raftfsm.SlotVersion) error {
	for _, sv := range all {
		h.Load(sv.Slot)
	}
	if err := h.replace(data, epoch, all); err != nil {
		return err
	}
	if err := h.flush(); err != nil {
		return fmt.Errorf("cannot write the buckets to disk: %w", err)
	}
	return nil
}

// replace installs the received buckets, and reads them back to verify that none
// was evicted meanwhile. From a node that is stopping, it refuses them only if that would cost a customer's count,
// because the refusal leaves the slots without any copy.
func (h *Handover) replace(data []byte, epoch uint64, all []raftfsm.SlotVersion) error {
	stops, before := h.SenderStops != nil && h.SenderStops(epoch), h.buckets.Stats().EvictedCustomers
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, sv := range all {
		if had := h.versions[sv.Slot].Load(); had > sv.Version {
			return fmt.Errorf("this node has newer buckets for slot %d: version %d, not %d", sv.Slot, had, sv.Version)
		}
	}
	now := h.now()
	r, err := snapshot.NewReader(bytes.NewReader(data), snapshot.At(now))
	if err != nil {
		return err
	}
	// The slots have version 0, which means "no data", until all received buckets are verified, so
	// that a failure cannot leave a partial slot that looks valid.
	began := map[uint16]bool{}
	sent := checksum{seed: maphash.MakeSeed(), now: now}
	kept := sent
	for _, sv := range all {
		h.versions[sv.Slot].Store(0)
		// Mark the slot as not being a replica, because the buckets of replicas are evicted first.
		h.buckets.SetCopy(sv.Slot, false)
		h.incoming[sv.Slot], h.receivedAt[sv.Slot], h.empty[sv.Slot] = epoch, now, false
	}
	for {
		section, err := r.Next()
		if errors.Is(err, io.EOF) && r.Ended() {
			break
		}
		if err != nil {
			return fmt.Errorf("cannot decode the received buckets: %w", err)
		}
		if !began[section.Slot] {
			began[section.Slot] = true
			h.clearSlot(section.Slot)
			h.sequences[section.Slot].Store(section.Sequence)
			if section.LossAt != 0 {
				h.buckets.Lose(section.Slot, section.LossAt)
			}
		}
		sent.add(section.Slot, section.Records)
		if left, _ := h.buckets.Install(section.Slot, section.Records, now, 0); left > 0 && !stops {
			return fmt.Errorf("not enough memory for %d buckets: raise --max-memory", left)
		}
	}
	for _, sv := range all {
		if !began[sv.Slot] {
			return fmt.Errorf("slot %d is missing from the received buckets", sv.Slot)
		}
		h.buckets.Records(sv.Slot, now, func(_ int64, records []state.Record) { kept.add(sv.Slot, records) })
	}
	if kept != sent && (!stops || h.buckets.Stats().EvictedCustomers > before) {
		return errors.New("cannot store all received buckets: --max-memory may be too small")
	}
	for _, sv := range all {
		h.versions[sv.Slot].Store(sv.Version)
		// Write the whole slot to disk again. While it was being received, it may have been journaled
		// with version 0, which means "no data".
		h.buckets.Changes.Anew(state.ForDisk, sv.Slot)
	}
	return nil
}

// checksum hashes a set of buckets in any order, so that a slot's new owner can verify that it
// stored all buckets it received. Equal sets with the same seed have equal sums. Buckets with all
// units available are skipped, unless they are strict (start empty after a data loss). Request IDs count only
// as the leases of a concurrency limit, because the others give way whenever memory is full.
type checksum struct {
	seed maphash.Seed
	now  int64
	sum  uint64
}

func (s *checksum) add(slot uint16, records []state.Record) {
	var h maphash.Hash
	h.SetSeed(s.seed)
	var b []byte
	for i := range records {
		r := &records[i]
		if !r.Strict && limit.FullIn(r.Spec, &r.Bucket, s.now) == 0 {
			continue
		}
		b = binary.BigEndian.AppendUint16(b[:0], slot)
		b = appendNumbers(b, r.Spec.Limit, r.Spec.Window, r.Spec.Burst, int64(r.Spec.Algorithm), r.Bucket.A, r.Bucket.B, r.Bucket.C)
		if r.Bucket.Paused(s.now) {
			b = appendNumbers(b, r.Bucket.Pause.End, r.Bucket.Pause.Length)
		}
		for at, units := range r.Bucket.Log.All() {
			if s.now-at < r.Spec.Window {
				b = appendNumbers(b, at, units)
			}
		}
		if r.Spec.Algorithm == limit.Concurrency {
			for _, e := range r.Bucket.Reservations.InFlight() {
				b = appendNumbers(b, int64(e.ID), e.At, e.Value.Units, e.Value.After)
			}
		}
		if r.Spec.Calendar != nil {
			b = append(b, r.Spec.Calendar.Text...)
		}
		b = wire.AppendBool(wire.AppendBool(b, r.Policy), r.Strict)
		h.Reset()
		_, _ = h.Write(append(b, r.Key...)) // writing to a hash never fails
		s.sum += h.Sum64()
	}
}

func appendNumbers(b []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, uint64(n))
	}
	return b
}
