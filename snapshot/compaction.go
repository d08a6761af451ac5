package snapshot

import (
	"errors"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/state"
)

// compaction is a snapshot that is being written to replace the older files. Its number is Disk.number.
// The journal with the same number starts first, so it records all changes made during the compaction.
type compaction struct {
	out  *sectionFile
	next int // next slot to write
}

func (d *Disk) newCompaction(now int64) (*compaction, error) {
	out, err := d.create(fileName(d.number, snapshotSuffix)+tempSuffix, now)
	if err != nil {
		return nil, err
	}
	return &compaction{out: out}, nil
}

// stepCompaction writes the given number of slots to the new snapshot, and finishes the snapshot
// after the last slot. After an error, the journal continues, and the next attempt waits for retryAfter.
func (d *Disk) stepCompaction(now int64, slots int) error {
	err := d.compactSlots(now, slots)
	if err == nil && d.compaction.next == state.Slots {
		// Slots written earlier may have changed since. Write those changes to the journal, so that
		// snapshot and journal are up to date when the snapshot is published.
		if err = d.writeChanges(now); err != nil {
			d.stop(err, now)
			return err
		}
		if err = d.compaction.finish(d); err == nil {
			d.compaction, d.journalReady = nil, false
		}
	}
	if err != nil {
		d.abortCompaction()
		d.retryAt = now + retryAfter
		d.count.failures.Add(1)
		if d.c.Events.Unsaved != nil {
			d.c.Events.Unsaved(err)
		}
	}
	return err
}

// compactSlots writes the next slots to the new snapshot, and starts the snapshot if needed.
func (d *Disk) compactSlots(now int64, slots int) error {
	if d.compaction == nil {
		// Start the journal that belongs to the new snapshot, unless a failed compaction or resume
		// has already started it.
		if !d.journalReady {
			if err := d.startJournal(now); err != nil {
				return err
			}
			d.journalReady = true
		}
		c, err := d.newCompaction(now)
		if err != nil {
			return err
		}
		d.compaction, d.compactSoon = c, false
	}
	if err := d.compaction.add(d, slots, now); err != nil {
		return err
	}
	return d.checkSpace(0) // abandon the snapshot before a full disk stops the journal
}

// add writes the next slots to the snapshot. It syncs after every 512 slots (compactionSlots), so
// that no single sync takes long.
func (c *compaction) add(d *Disk, slots int, now int64) (err error) {
	synced := c.next / compactionSlots
	for ; slots > 0 && c.next < state.Slots && err == nil; slots-- {
		slot, empty := uint16(c.next), true
		d.c.Store.Records(slot, now, func(lossAt int64, records []state.Record) {
			err = errors.Join(err, c.out.writeSlot(d, slot, lossAt, records, now))
			empty = false
		})
		if empty && d.meta(slot) != (SlotState{}) {
			err = errors.Join(err, c.out.writeSlot(d, slot, 0, nil, now))
		}
		c.next++
	}
	return errors.Join(err, c.out.flush(d, c.next/compactionSlots > synced))
}

// finish syncs the snapshot, renames it to its final name, and deletes the older files.
func (c *compaction) finish(d *Disk) error {
	w, name := c.out.w, fileName(d.number, snapshotSuffix)
	err := w.End()
	if err == nil {
		err = c.out.flush(d, true)
	}
	if err = errors.Join(err, c.out.file.Close()); err != nil {
		return err
	}
	if err := errors.Join(d.c.FS.Rename(c.out.name, name), d.c.FS.Sync()); err != nil {
		return err
	}
	d.snapshotBytes, d.journalBytes = w.size, 0
	if d.journal != nil {
		d.journalBytes = d.journal.w.size
	}
	d.count.saves.Add(1)
	if d.c.Events.Saved != nil {
		d.c.Events.Saved(name, w.size, w.counts.Records)
	}
	d.removeOlder()
	return nil
}

// discard closes and deletes the file.
func (o *sectionFile) discard(d *Disk) {
	_ = o.file.Close()        // ignore the error: the file is deleted next
	_ = d.c.FS.Remove(o.name) // on failure, a later Open or compaction deletes the file
}

func (d *Disk) abortCompaction() {
	if d.compaction != nil {
		d.compaction.out.discard(d)
		d.compaction, d.compactSoon = nil, true
	}
}

// removeOlder deletes the snapshots and journals before d.number. Damaged files are renamed
// and kept instead. Errors are ignored, because the next compaction tries again.
func (d *Disk) removeOlder() {
	names, err := d.c.FS.List()
	if err != nil {
		return
	}
	for _, name := range names {
		if n, suffix := parseFileName(name); n >= d.number || suffix != snapshotSuffix && suffix != journalSuffix {
			continue
		}
		if !d.damaged[name] {
			_ = d.c.FS.Remove(name)
			continue
		}
		if d.c.FS.Rename(name, name+damagedSuffix) == nil {
			delete(d.damaged, name)
			if d.c.Events.Aside != nil {
				d.c.Events.Aside(name, name+damagedSuffix)
			}
		}
	}
	d.pruneDamaged()
}

// pruneDamaged deletes all but the three newest damaged files (maxDamagedFiles).
func (d *Disk) pruneDamaged() {
	names, err := d.c.FS.List()
	if err != nil {
		return
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		return !strings.HasPrefix(name, namePrefix) || !strings.HasSuffix(name, damagedSuffix)
	})
	slices.Sort(names)
	for _, name := range names[:max(len(names)-maxDamagedFiles, 0)] {
		_ = d.c.FS.Remove(name)
	}
}

// saveSlots is the number of slots per step of a requested snapshot. It is small because journal
// writes, and the replies that wait for them, can proceed only between steps.
const saveSlots = 16

// BeginSave starts a snapshot, or continues the one in progress. If an error has stopped the
// journal, BeginSave first tries to restart it. GoOn and Tick write the rest, and Stats.Saves or
// Stats.Failures increases when the snapshot ends. Tick retries an abandoned snapshot later.
func (d *Disk) BeginSave(now int64) error {
	if d.index != nil {
		return errStillLoading
	}
	if d.journal == nil {
		if err := d.checkSpace(d.snapshotBytes); err != nil {
			return err
		}
		d.retryAt = now
		if !d.resume(now) {
			return errNoJournal
		}
	}
	return d.stepCompaction(now, saveSlots)
}

// GoOn writes the next 16 slots (saveSlots) of the snapshot in progress, if any. With a million
// keys, one call takes about half a millisecond.
func (d *Disk) GoOn(now int64) {
	if d.compaction != nil {
		_ = d.stepCompaction(now, saveSlots) // errors are reported through Events and Stats
	}
}
