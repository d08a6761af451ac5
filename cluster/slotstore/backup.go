package slotstore

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/base/wire"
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
