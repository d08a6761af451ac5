package snapshot

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/system"
	"github.com/rlserver/rlserver/state"
)

// SyncPolicy is the interval at which changed buckets are written and synced to disk, or one of
// SyncAlways and SyncOff. The zero value means one second.
type SyncPolicy time.Duration

// Special values of SyncPolicy.
const (
	SyncAlways SyncPolicy = -1 - iota // write and sync on every Tick
	SyncOff                           // write once per second, and leave syncing to the operating system
)

// interval returns the time between two journal writes, in nanoseconds.
func (p SyncPolicy) interval() int64 {
	switch {
	case p == SyncAlways:
		return 0
	case p <= 0:
		return int64(time.Second)
	}
	return int64(p)
}

// DefaultReserve is the disk space in bytes that a Disk leaves free for other files by default.
const DefaultReserve = 64 << 20

const (
	spaceCheckInterval = int64(time.Second)      // time between checks of the free disk space
	retryAfter         = int64(10 * time.Second) // pause after a disk error before the next attempt
	compactionSlots    = 512                     // slots that one Tick adds to a new snapshot
	minSnapshotSize    = 4 << 20                 // bytes; compactionRatio treats smaller snapshots as this size
	compactionRatio    = 2                       // compact when the journals exceed this multiple of the snapshot size
	maxDamagedFiles    = 3                       // maximum number of damaged files kept for inspection
)

// ErrReserve reports that writing would leave less free disk space than Config.Reserve.
// Events.Stopped receives it as a wrapped error.
var ErrReserve = errors.New("the disk is full except for the reserved space")

var (
	errNoJournal    = errors.New("cannot start a new journal")
	errStillLoading = errors.New("not all slots are loaded")
)

// Config configures a Disk.
type Config struct {
	FS    FS
	Store *state.Store // must track changed buckets for state.ForDisk
	Node  string       // node name for the file headers; at most 256 bytes
	Sync  SyncPolicy
	// Reserve is the disk space to leave free, in bytes. Zero means DefaultReserve.
	Reserve int64
	// Meta returns the slot version and replication sequence to store with a slot's buckets. If
	// Meta is nil, both are stored as 0.
	Meta   func(slot uint16) (version, sequence uint64)
	Events Events
}

// Events holds optional callbacks for events that matter to operators. Each callback runs on the
// goroutine that called the Disk.
type Events struct {
	// Torn reports that a journal ends in an incomplete write and is truncated at this offset.
	Torn func(file string, at int64)
	// Corrupt reports an unreadable part of a file. The rest is still loaded, if possible.
	Corrupt func(file string, err error)
	// Aside reports that a damaged file was renamed and kept for inspection.
	Aside func(file, as string)
	// Stopped reports that an error stopped the journal. The server keeps deciding from memory, and
	// the Disk retries every ten seconds.
	Stopped func(err error)
	// Resumed reports that a stopped journal is being written again.
	Resumed func()
	// Saved reports that a snapshot was completed.
	Saved func(file string, bytes, records int64)
	// Unsaved reports that writing a snapshot failed. The journal continues, and the Disk retries
	// the snapshot after ten seconds.
	Unsaved func(err error)
}

// Stats holds a Disk's counters since Open.
type Stats struct {
	JournalRecords int64 // records written to journals
	JournalBytes   int64 // bytes written to journals
	Syncs          int64
	Saves          int64 // completed snapshots
	Failures       int64 // failed attempts to write the journal or a snapshot
	Torn           int64 // journals truncated because their last write was incomplete
	Corrupt        int64 // damaged sections and files
	Loaded         int64 // records loaded into the store
	NoRoom         int64 // records not loaded because the store was out of memory
	Stopped        bool  // an error has stopped the journal, and writing has not resumed yet
}

type diskCounters struct {
	journalRecords, journalBytes, syncs, saves, failures, torn, corrupt, loaded, noRoom atomic.Int64
	stopped                                                                             atomic.Bool
}

// Disk persists a store's buckets as a snapshot and journals of the later changes. It starts no
// goroutine and reads no clock: callers pass the time in Unix nanoseconds. Load and Stats are safe
// for concurrent use. Only one goroutine at a time may call the other methods.
type Disk struct {
	c     Config
	count diskCounters

	journal      *sectionFile  // nil while writing is stopped
	journalReady bool          // the journal for the next snapshot already exists
	emptyJournal string        // name of a failed journal without durable records; resume deletes it
	compaction   *compaction   // nil if no snapshot is being written
	compactSoon  bool          // write a new snapshot regardless of the journal size
	purgeAt      int64         // from when a secret in the files may cause another snapshot
	number       uint64        // number in the name of the newest file
	index        *sectionIndex // file positions of the slots to load; nil once all are loaded

	mu      sync.Mutex // guards damaged during concurrent Load calls
	damaged map[string]bool

	snapshotBytes  int64
	journalBytes   int64 // total size of the journals since the last snapshot
	lastWrite      int64 // time of the last journal write
	lastSpaceCheck int64 // time of the last check of the free disk space
	retryAt        int64 // earliest time to restart a stopped journal, or else to start a compaction
}

// SlotState is the slot version and replication sequence stored with a slot's buckets.
type SlotState struct {
	Version, Sequence uint64
}

// Found describes the data that Open found in the directory.
type Found struct {
	// Any reports whether a snapshot or journal exists. If not, ignore the other fields.
	Any bool
	// Clean reports whether the server shut down cleanly and the files are intact.
	Clean bool
	// CleanStop reports whether the server shut down cleanly, even if a file was damaged since. Load
	// then reports the slots that have lost data. Otherwise any slot may have, and the caller must
	// call state.Store.Lose for each slot that it serves from the loaded data.
	CleanStop bool
	Slots     []SlotState // indexed by slot number
	Written   int64       // when buckets were last written, in Unix nanoseconds; 0 if there are none
}

// Stats returns the current counters.
func (d *Disk) Stats() Stats {
	c := &d.count
	return Stats{
		JournalRecords: c.journalRecords.Load(),
		JournalBytes:   c.journalBytes.Load(),
		Syncs:          c.syncs.Load(),
		Saves:          c.saves.Load(),
		Failures:       c.failures.Load(),
		Torn:           c.torn.Load(),
		Corrupt:        c.corrupt.Load(),
		Loaded:         c.loaded.Load(),
		NoRoom:         c.noRoom.Load(),
		Stopped:        c.stopped.Load(),
	}
}

// Open indexes the existing files and starts a new journal. The caller must then call Load for each
// slot, followed by Loaded, and may call Tick meanwhile. Damaged data is reported through
// Config.Events and does not make Open fail, but file system errors do. On a full disk, the Disk
// starts with its journal stopped.
func Open(c Config, now int64) (_ *Disk, found Found, err error) {
	c.Reserve = cmp.Or(c.Reserve, DefaultReserve)
	if !c.Store.Changes.Collects(state.ForDisk) {
		return nil, found, errors.New("snapshot: the store does not collect changes for a disk")
	}
	d := &Disk{c: c, damaged: map[string]bool{}, lastWrite: now, index: new(sectionIndex)}
	found, err = d.indexFiles(now)
	if err == nil {
		// The new journal cancels the snapshot's clean-shutdown mark, so the next Open detects a
		// crash.
		err = d.startJournal(now)
		if system.IsDiskFull(err) {
			d.stop(err, now)
			err = d.cancelCleanMark(found)
		}
	}
	if err != nil {
		d.index.close()
		return nil, found, fmt.Errorf("snapshot: %w", err)
	}
	return d, found, nil
}

// cancelCleanMark does what a new journal does for the next Open, on a disk without space for its header.
func (d *Disk) cancelCleanMark(found Found) error {
	if found.Any && !found.CleanStop {
		return nil
	}
	d.emptyJournal = fileName(d.number, journalSuffix)
	file, err := d.c.FS.Create(d.emptyJournal)
	switch {
	case err == nil:
		err = file.Close()
	case found.Any:
		// There is not even room for an empty file. A snapshot is also a valid journal.
		snapshot := d.index.files[0]
		name := strings.TrimSuffix(snapshot.name, snapshotSuffix) + journalSuffix
		if d.damaged[snapshot.name] {
			return err // a journal would be truncated at its damage
		}
		err = d.c.FS.Rename(snapshot.name, name)
		snapshot.name = name
	}
	return errors.Join(err, d.c.FS.Sync())
}

// purgePause is the time between two snapshots that only remove secrets, for each byte of a snapshot.
const purgePause = int64(10 * time.Microsecond)

// Tick writes changed buckets to the journal when the sync interval has passed. If the journals
// have outgrown the snapshot, it also writes the next 512 slots of a new snapshot. With SyncAlways
// it writes only 64 slots, because replies wait meanwhile. Call Tick several times per second, or
// when Due says so.
func (d *Disk) Tick(now int64) {
	if d.journal == nil && !d.resume(now) {
		return
	}
	passed := now - d.lastWrite
	if passed >= d.c.Sync.interval() || passed < 0 {
		// Ask first, so that the deletion of a secret is not written to the journal that stays.
		if now >= d.purgeAt && d.c.Store.Labels.HasDroppedSecrets() {
			d.compactSoon, d.purgeAt = true, now+d.snapshotBytes*purgePause
		}
		if err := d.writeChanges(now); err != nil {
			d.stop(err, now)
			return
		}
	}
	if d.compaction == nil && !d.compactionDue(now) {
		return
	}
	slots := compactionSlots
	if d.c.Sync == SyncAlways {
		slots /= 8
	}
	_ = d.stepCompaction(now, slots) // errors are reported through Events
}

// Due returns the time before which Tick has nothing urgent to do. It is at most a second after now.
func (d *Disk) Due(now int64) int64 {
	if d.compaction != nil || d.journal == nil {
		return now
	}
	return min(d.lastWrite+d.c.Sync.interval(), now+int64(time.Second))
}

// Write writes changed buckets to the journal immediately. With SyncAlways, call it for replies
// that wait for the disk. If an error has stopped the journal, Write does nothing and leaves the
// retry to Tick.
func (d *Disk) Write(now int64) {
	if d.journal == nil {
		return
	}
	if err := d.writeChanges(now); err != nil {
		d.stop(err, now)
	}
}

// compactionDue reports whether a new snapshot is needed, may start now, and fits on the disk.
func (d *Disk) compactionDue(now int64) bool {
	wanted := d.compactSoon || d.journalBytes > compactionRatio*max(d.snapshotBytes, minSnapshotSize)
	if !wanted || d.index != nil || d.inBackoff(now) {
		return false
	}
	if d.checkSpace(d.snapshotBytes) != nil {
		d.retryAt = now + retryAfter // no space for a snapshot: try later; the journal continues
		return false
	}
	return true
}

// inBackoff reports whether it is too early for a retry. If the clock has stepped back so that the
// remaining wait exceeds retryAfter, the wait ends.
func (d *Disk) inBackoff(now int64) bool { return now < d.retryAt && d.retryAt-now <= retryAfter }

// Close writes a full snapshot with the clean-shutdown mark. All slots must be loaded, the store
// must no longer change, and the Disk must not be used afterwards. Close may use the reserved disk
// space, because it deletes the older files right away. If Close fails, the next Open finds the
// older files and reports an unclean shutdown.
func (d *Disk) Close(now int64) error {
	if d.index != nil {
		return fmt.Errorf("snapshot: save: %w", errStillLoading)
	}
	d.abortCompaction()
	if d.journal != nil {
		// Write the last changes to the journal too, in case the snapshot fails.
		_ = d.writeChanges(now)
		_ = d.journal.file.Close()
		d.journal = nil
	}
	// Give the final snapshot a new file number. Open reports a clean shutdown only if no journal
	// has the same or a higher number.
	d.number++
	c, err := d.newCompaction(now)
	if err == nil {
		err = c.add(d, state.Slots, now)
	}
	if err == nil {
		err = c.out.w.markCleanStop()
	}
	if err == nil {
		err = c.finish(d)
	}
	if err != nil {
		if c != nil {
			c.out.discard(d)
		}
		return fmt.Errorf("snapshot: save: %w", err)
	}
	return nil
}

// Abort closes all files without writing, as a crash would. No Load may be running,
// and the Disk must not be used afterwards.
func (d *Disk) Abort() {
	if d.index != nil {
		d.Loaded()
	}
	if d.compaction != nil {
		_ = d.compaction.out.file.Close() // the next Open deletes the unfinished snapshot
	}
	if d.journal != nil {
		_ = d.journal.file.Close() // the next Open truncates an incomplete last write
	}
	d.compaction, d.journal = nil, nil
}

// stop suspends all writing for ten seconds (retryAfter) after a journal error. The existing files
// stay valid. Once writing resumes, a full snapshot saves the changes made in the meantime.
func (d *Disk) stop(err error, now int64) {
	d.abortCompaction()
	if d.journal != nil {
		_ = d.journal.file.Close() // a close error adds nothing: the journal has already failed
		if !d.journal.durable {
			d.emptyJournal = d.journal.name
		}
		d.journal = nil
	}
	d.retryAt = now + retryAfter
	d.count.failures.Add(1)
	d.count.stopped.Store(true)
	if d.c.Events.Stopped != nil {
		d.c.Events.Stopped(err)
	}
}

// resume tries to start a new journal once the retry delay has passed, and reports success.
func (d *Disk) resume(now int64) bool {
	if d.inBackoff(now) {
		return false
	}
	d.retryAt = now + retryAfter
	if d.checkSpace(d.snapshotBytes) != nil || d.startJournal(now) != nil {
		return false
	}
	if d.emptyJournal != "" {
		// Delete the failed journal only after its successor exists. Without any journal, a crash
		// could look like a clean shutdown.
		_ = d.c.FS.Remove(d.emptyJournal) // on failure, the next compaction deletes the file
		d.emptyJournal = ""
	}
	// Schedule a full snapshot, because the journal write that failed may have lost records.
	d.journalReady, d.compactSoon, d.retryAt = true, true, now
	d.count.stopped.Store(false)
	if d.c.Events.Resumed != nil {
		d.c.Events.Resumed()
	}
	return true
}

// checkSpace returns ErrReserve if writing n more bytes would leave less than Config.Reserve free.
func (d *Disk) checkSpace(n int64) error {
	free, err := d.c.FS.Free()
	if err == nil && free-n < d.c.Reserve {
		err = fmt.Errorf("%w: %d bytes are free", ErrReserve, free)
	}
	return err
}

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
