package slotstore

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/snapshot/backup"
	"github.com/rlserver/rlserver/state"
)

// A step of a backup or restore is repeated while its slots move or are taken over. Together with the last
// attempt, that must take less than the 10 s for which the command waits by default.
const (
	backupPatience = 6 * time.Second
	backupPause    = 50 * time.Millisecond
)

// Backup reads and restores the buckets of all slots, on whichever members own them.
type Backup struct{ Members }

// Members reaches the owners of slots; see cluster.Backups.
type Members interface {
	Owner(slot uint16) (id string)
	Call(ctx context.Context, id string, request []byte) (reply []byte, err error)
	Safeguard() func(slots []uint16, done func(error))
}

// Check implements backup.Cluster. Every member can back up and restore.
func (Backup) Check() error { return nil }

// Checked returns a Backup whose steps are repeated, and then fail, while check returns an error.
func (b Backup) Checked(check func() error) backup.Cluster {
	return Backup{checkedMembers{b.Members, check}}
}

type checkedMembers struct {
	Members

	check func() error
}

// Call implements Members. The owner is chosen before the check, so the check knows the takeover that made it
// the owner. What was read is checked again, for the other slots in the reply.
func (m checkedMembers) Call(ctx context.Context, id string, request []byte) ([]byte, error) {
	if err := m.check(); err != nil {
		return nil, err
	}
	reply, err := m.Members.Call(ctx, id, request)
	if err == nil && request[0] == stepRead {
		err = m.check()
	}
	return reply, err
}

// Read passes all buckets to use, in chunks and by ascending slot. It fails if a slot cannot be read.
// A bucket that exists throughout is passed once, or twice if its slot moves while it is being read.
func (b Backup) Read(ctx context.Context, use func(chunk []byte) error) error {
	for at := (cursor{}); at.slot < state.Slots; {
		var chunk []byte
		err := persist(ctx, func() (err error) {
			chunk, at, err = b.readStep(ctx, at)
			return err
		})
		if err != nil {
			return fmt.Errorf("slot %d cannot be read: %w", at.slot, err)
		}
		if len(chunk) == 0 {
			continue
		}
		if err := use(chunk); err != nil {
			return err
		}
	}
	return nil
}

// readStep returns the next chunk, which may be empty. After an error, next is at.
func (b Backup) readStep(ctx context.Context, at cursor) (chunk []byte, next cursor, _ error) {
	owner := b.Owner(at.slot)
	reply, err := b.Call(ctx, owner, at.append([]byte{stepRead}))
	if err != nil {
		return nil, at, err
	}
	r := wire.NewReader(reply)
	if next = readCursor(&r); r.Err() != nil {
		return nil, at, fmt.Errorf("a member's reply cannot be decoded: %w", r.Err())
	}
	// The owner goes on through all slots that it serves, also if this node has yet to learn of their takeover.
	for slot := at.slot; slot < next.slot; slot++ {
		if b.Owner(slot) != owner {
			return nil, at, fmt.Errorf("slot %d has changed its owner", slot)
		}
	}
	return r.Rest(), next, nil
}

// Restore merges a chunk into the cluster's buckets, and adds the outcomes to report. Each owner gets the
// whole chunk, with a list of its slots. After success, no failure of a node can undo the restore.
func (b Backup) Restore(ctx context.Context, chunk []byte, o backup.Options, report *backup.Report) error {
	var pending []uint16
	err := backup.ReadChunk(chunk, backup.AsWritten, func(section *snapshot.Slot) error {
		pending = append(pending, section.Slot)
		return nil
	})
	if err != nil {
		return err
	}
	for pending = slices.Compact(pending); len(pending) > 0; {
		err := persist(ctx, func() (err error) {
			pending, err = b.restoreFirstOwner(ctx, pending, chunk, o, report)
			return err
		})
		if err != nil {
			return fmt.Errorf("slot %d cannot be restored: %w", pending[0], err)
		}
		if err := ctx.Err(); err != nil { // the operator has given up, and may be resetting buckets by now
			return err
		}
	}
	return nil
}

// restoreFirstOwner restores the slots that have the owner of the first, and returns those that remain.
func (b Backup) restoreFirstOwner(
	ctx context.Context, slots []uint16, chunk []byte, o backup.Options, report *backup.Report,
) (rest []uint16, err error) {
	owner := b.Owner(slots[0])
	step := restoreStep{Options: o, Slots: []uint16{slots[0]}}
	for _, slot := range slots[1:] {
		if b.Owner(slot) == owner {
			step.Slots = append(step.Slots, slot)
		} else {
			rest = append(rest, slot)
		}
	}
	head, _ := json.Marshal(step) // numbers cannot fail
	safeguard := b.Safeguard()
	reply, err := b.Call(ctx, owner, append(wire.AppendBytes([]byte{stepRestore}, head), chunk...))
	if err == nil && !o.DryRun {
		safe := make(chan error, 1)
		safeguard(step.Slots, func(err error) { safe <- err })
		err = <-safe
	}
	if err != nil {
		return slots, err
	}
	var done backup.Report
	if err := json.Unmarshal(reply, &done); err != nil {
		return slots, err
	}
	report.Add(&done)
	return rest, nil
}

// persist repeats attempt until it succeeds, or for backupPatience.
func persist(ctx context.Context, attempt func() error) error {
	ctx, cancel := context.WithTimeout(ctx, backupPatience)
	defer cancel()
	for {
		if err := attempt(); err == nil || !background.Sleep(ctx, backupPause) {
			return err
		}
	}
}

// The first byte of a request to a slot's owner.
const (
	stepRead    byte = 1 // a cursor; the reply has the next cursor, and a chunk unless there were no buckets
	stepRestore byte = 2 // a restoreStep in JSON with its length, and a chunk; the reply is a backup.Report in JSON
)

type restoreStep struct {
	backup.Options

	Slots []uint16 // those of the chunk that the receiver owns
}

// cursor is where reading continues. The zero value is the start.
type cursor struct {
	slot uint16 // state.Slots at the end
	// Each store orders a slot's buckets differently. Any other than the one with this ID begins the slot again.
	pos, store uint64
}

func (c cursor) append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(c.slot))
	return binary.AppendUvarint(binary.AppendUvarint(b, c.pos), c.store)
}

func readCursor(r *wire.Reader) cursor {
	return cursor{slot: uint16(r.AtMost(state.Slots)), pos: r.Uvarint(), store: r.Uvarint()}
}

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
