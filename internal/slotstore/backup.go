package slotstore

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/rlserver/rlserver/internal/background"
	"github.com/rlserver/rlserver/internal/backup"
	"github.com/rlserver/rlserver/internal/wire"
	"github.com/rlserver/rlserver/snapshot"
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
	Check() error
	Owner(slot uint16) (id string)
	Call(ctx context.Context, id string, request []byte) (reply []byte, err error)
}

// Read passes all buckets to use, in chunks and by ascending slot. It fails if a slot cannot be read.
// A bucket that exists throughout is passed once, or twice if its slot moves while it is being read.
func (b Backup) Read(ctx context.Context, use func(chunk []byte) error) error {
	for at := (cursor{}); at.slot < state.Slots; {
		var reply []byte
		err := persist(ctx, func() (err error) {
			reply, err = b.Call(ctx, b.Owner(at.slot), at.append([]byte{stepRead}))
			return err
		})
		if err != nil {
			return fmt.Errorf("slot %d cannot be read: %w", at.slot, err)
		}
		r := wire.NewReader(reply)
		if at = readCursor(&r); r.Err() != nil {
			return fmt.Errorf("a member's reply cannot be decoded: %w", r.Err())
		}
		if r.Len() == 0 {
			continue
		}
		if err := use(r.Rest()); err != nil {
			return err
		}
	}
	return nil
}

// Restore merges a chunk into the cluster's buckets, and adds the outcomes to report. Each owner gets the
// whole chunk, with a list of its slots.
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
	reply, err := b.Call(ctx, owner, append(wire.AppendBytes([]byte{stepRestore}, head), chunk...))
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
