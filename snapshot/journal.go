package snapshot

import (
	"bufio"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/internal/base/cpucache"
	"github.com/rlserver/rlserver/state"
)

// Parts of file names. buckets-000042.snapshot holds all buckets as of the start of
// buckets-000042.journal, which holds the later changes. Newer files have higher numbers.
const (
	namePrefix     = "buckets-"
	snapshotSuffix = ".snapshot"
	journalSuffix  = ".journal"
	tempSuffix     = ".tmp"     // appended to the name of a snapshot while it is being written
	damagedSuffix  = ".damaged" // appended to the name of a file that was not fully readable
)

func fileName(number uint64, suffix string) string {
	return fmt.Sprintf("%s%06d%s", namePrefix, number, suffix)
}

// parseFileName splits a name that fileName has made. For any other name, the suffix is empty.
func parseFileName(name string) (number uint64, suffix string) {
	rest, isOurs := strings.CutPrefix(name, namePrefix)
	digits, _, _ := strings.Cut(rest, ".")
	number, err := strconv.ParseUint(digits, 10, 63)
	if !isOurs || err != nil {
		return 0, ""
	}
	return number, rest[len(digits):]
}

// sectionFile is a snapshot or journal that is open for writing.
type sectionFile struct {
	name string
	file File
	buf  *bufio.Writer
	w    *Writer

	durable bool // for a journal: at least one batch of changes was written successfully
}

func (d *Disk) create(name string, now int64) (*sectionFile, error) {
	file, err := d.c.FS.Create(name)
	if err != nil {
		return nil, err
	}
	o := &sectionFile{name: name, file: file, buf: bufio.NewWriterSize(file, fullSection)}
	o.w, err = NewWriter(o.buf, Header{Written: max(now, 0), Node: d.c.Node, Number: d.number})
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return o, nil
}

// writeSlot writes records of one slot, together with its slot version and sequence.
func (o *sectionFile) writeSlot(d *Disk, slot uint16, lossAt int64, records []state.Record, now int64) error {
	// For a key that is too long, the Writer would reject the whole slot.
	records = slices.DeleteFunc(records, func(r state.Record) bool { return len(r.Key) > maxKey })
	m := d.meta(slot)
	return o.w.Slot(&Slot{Slot: slot, Version: m.Version, Sequence: m.Sequence, Written: now, LossAt: lossAt, Records: records})
}

func (d *Disk) meta(slot uint16) (m SlotState) {
	if d.c.Meta != nil {
		m.Version, m.Sequence = d.c.Meta(slot)
	}
	return m
}

// flush writes the buffered data to the file, and syncs the file if sync is set.
func (o *sectionFile) flush(d *Disk, sync bool) error {
	if err := o.buf.Flush(); err != nil || !sync {
		return err
	}
	d.count.syncs.Add(1)
	return o.file.Sync()
}

// startJournal creates the next journal and directs all further changes to it. It syncs the file
// name, so that the next Open can distinguish a crash from a clean shutdown.
func (d *Disk) startJournal(now int64) error {
	d.number++
	next, err := d.create(fileName(d.number, journalSuffix), now)
	if err != nil {
		return err
	}
	if err := errors.Join(next.flush(d, true), d.c.FS.Sync()); err != nil {
		next.discard(d)
		return err
	}
	if d.journal != nil {
		err = d.journal.file.Close()
	}
	d.journal = next
	return err
}

// writeChanges appends all buckets that changed since the last call to the journal.
func (d *Disk) writeChanges(now int64) error {
	if now-d.lastSpaceCheck >= spaceCheckInterval || now < d.lastSpaceCheck {
		if err := d.checkSpace(0); err != nil {
			return err
		}
		d.lastSpaceCheck = now
	}
	d.lastWrite = now
	o := d.journal
	before, size := o.w.counts.Records, o.w.size
	var slots []uint16
	d.c.Store.Changes.ChangedSlots(state.ForDisk, func(slot uint16) { slots = append(slots, slot) })
	var err error
	for i, slot := range slots {
		if i%cpucache.Batch == 0 {
			d.c.Store.Changes.Expect(state.ForDisk, slots[i:])
		}
		d.c.Store.Changes.Changed(state.ForDisk, slot, now, func(lossAt int64, records []state.Record) {
			err = errors.Join(err, o.writeSlot(d, slot, lossAt, records, now))
		})
		if err != nil {
			break
		}
	}
	if err == nil && o.w.size > size {
		err = o.flush(d, d.c.Sync != SyncOff)
		o.durable = o.durable || err == nil
	}
	d.count.journalRecords.Add(o.w.counts.Records - before)
	d.count.journalBytes.Add(o.w.size - size)
	d.journalBytes += o.w.size - size
	return err
}
