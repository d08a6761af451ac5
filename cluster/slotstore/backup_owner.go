package slotstore

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/snapshot/backup"
	"github.com/rlserver/rlserver/state"
)

// Ownership reports which slots this node may use; see decide.Ownership.
type Ownership interface {
	Serve(slot uint16) (version uint64, ok bool)
	MayAnswer() bool
	Holds(slot uint16, version uint64) bool
}

// BackupOwner answers the requests of Backup for the slots that this node owns.
type BackupOwner struct {
	*Store

	flush     func() error // writes all changed buckets to disk
	ownership Ownership
	prepare   func() error // precedes a restore that is no dry run
	id        uint64       // differs between processes
}

// NewBackupOwner returns a BackupOwner for the slots that p writes to disk. id must be random.
func NewBackupOwner(p *Persister, ownership Ownership, prepare func() error, id uint64) *BackupOwner {
	return &BackupOwner{Store: p.slots, flush: p.flush, ownership: ownership, prepare: prepare, id: id}
}

var (
	errNotServed     = errors.New("it has no lease, or the slot is moving")
	errMemoryFull    = errors.New("its memory for buckets is full: raise --max-memory")
	errMalformedStep = errors.New("it cannot decode the request")
)

// Answer executes a request. As with a decision, it replies only if it still owns the slots afterwards.
func (o *BackupOwner) Answer(request []byte) (reply []byte, err error) {
	r, used := wire.NewReader(request), usedSlots{}
	switch r.Byte() {
	case stepRead:
		reply, err = o.read(&r, used)
	case stepRestore:
		reply, err = o.restore(&r, used)
	default:
		err = errMalformedStep
	}
	if err != nil {
		return nil, err
	}
	if !used.stillOwned(o.ownership) {
		return nil, errNotServed
	}
	return reply, nil
}

// usedSlots holds the versions of the slots that a reply depends on.
type usedSlots map[uint16]uint64

// add reports whether this node serves the slot, with the same version as at its first use.
func (u usedSlots) add(o Ownership, slot uint16) bool {
	version, ok := o.Serve(slot)
	if first, known := u[slot]; known {
		return ok && version == first
	}
	if ok {
		u[slot] = version
	}
	return ok
}

func (u usedSlots) stillOwned(o Ownership) bool {
	owned := o.MayAnswer()
	for slot, version := range u {
		owned = owned && o.Holds(slot, version)
	}
	return owned
}

// read encodes buckets from a cursor on, until they fill a chunk or it reaches a slot of another node.
func (o *BackupOwner) read(r *wire.Reader, used usedSlots) ([]byte, error) {
	at := readCursor(r)
	if r.End() != nil || at.slot == state.Slots {
		return nil, errMalformedStep
	}
	if at.store != o.id {
		at.pos, at.store = 0, o.id
	}
	buf := bytes.NewBuffer(make([]byte, 0, chunkBytes+chunkBytes/8))
	w := chunkWriter{now: o.now, size: math.MaxInt, buf: buf, send: func([]byte) error { return nil }}
	add := func(_ int64, records []state.Record) {
		if len(records) > 0 {
			w.slot(&snapshot.Slot{Slot: at.slot, Records: records})
		}
	}
	for at.slot < state.Slots && w.buf.Len() < chunkBytes && used.add(o.ownership, at.slot) {
		var more bool
		if at.pos, more = o.buckets.RecordsAt(at.slot, at.pos, o.now(), add); !more {
			at.slot, at.pos = at.slot+1, 0
		}
	}
	if len(used) == 0 {
		return nil, errNotServed
	}
	w.end()
	return slices.Insert(buf.Bytes(), 0, at.append(nil)...), w.err
}

// restore merges the listed slots of a chunk into the store, and writes them to disk.
func (o *BackupOwner) restore(r *wire.Reader, used usedSlots) ([]byte, error) {
	var step restoreStep
	if json.Unmarshal(r.Bytes(), &step) != nil {
		return nil, errMalformedStep
	}
	for _, slot := range step.Slots {
		if slot >= state.Slots || !used.add(o.ownership, slot) {
			return nil, errNotServed
		}
	}
	if !step.DryRun {
		if err := o.prepare(); err != nil {
			return nil, err
		}
	}
	var report backup.Report
	var slice yield.Slice
	err := backup.ReadChunk(r.Rest(), snapshot.Since(o.now()), func(section *snapshot.Slot) error {
		slice.Check()
		if _, listed := used[section.Slot]; !listed {
			return nil
		}
		if !used.add(o.ownership, section.Slot) { // a handover has begun
			return errNotServed
		}
		return o.restoreSection(section, step.Options, &report)
	})
	if err != nil {
		return nil, err
	}
	if !step.DryRun {
		if err := o.flush(); err != nil {
			return nil, fmt.Errorf("it cannot write the buckets to disk: %w", err)
		}
	}
	return json.Marshal(report)
}

func (o *BackupOwner) restoreSection(section *snapshot.Slot, options backup.Options, report *backup.Report) error {
	now := o.now()
	for _, record := range section.Records {
		outcome, err := o.buckets.Accounts.Restore(section.Slot, record, now, options)
		if err != nil {
			return errMemoryFull
		}
		report.CountBucket(outcome, record.Strict)
	}
	return nil
}
