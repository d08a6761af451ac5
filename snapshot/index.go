package snapshot

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/rlserver/rlserver/state"
)

// sectionIndex records the file positions of each slot's sections. Sections are self-contained, so
// slots can be loaded one by one, in any order.
type sectionIndex struct {
	files []*indexedFile
	slots [state.Slots][]sectionPos // sections of each slot, oldest first
	lost  [state.Slots]bool         // damage in the snapshot may have hit the slot

	loaders sync.Pool // reusable *loader values
}

// indexedFile is an open snapshot or journal that a sectionIndex refers to.
type indexedFile struct {
	name   string
	input  Input
	header Header
}

// sectionPos locates a section on disk.
type sectionPos struct {
	file   int32 // index into sectionIndex.files
	size   int32 // section length in bytes
	offset int64
}

func (p sectionPos) follows(before sectionPos) bool {
	return p.file == before.file && p.offset == before.offset+int64(before.size)
}

func (s *sectionIndex) close() {
	for _, f := range s.files {
		_ = f.input.Close() // closing a read-only file cannot lose data
	}
}

// indexFiles builds the section index for the newest snapshot and all later journals. It reads each
// file once and verifies every checksum, so data loss is known before any slot is loaded.
func (d *Disk) indexFiles(now int64) (found Found, err error) {
	found.Slots = make([]SlotState, state.Slots)
	snapshots, journals, err := d.listFiles()
	if err != nil {
		return found, err
	}
	found.Any = len(snapshots)+len(journals) > 0
	base := uint64(0)
	for i, n := range slices.Backward(snapshots) {
		name := fileName(n, snapshotSuffix)
		if i > 0 && !d.hasHeader(name) {
			continue // the journals since the next older snapshot still exist too
		}
		base = n
		if d.snapshotBytes, err = d.indexFile(name, &found, now); err != nil {
			return found, err
		}
		break
	}
	for _, n := range journals {
		if n < base {
			continue
		}
		size, err := d.indexFile(fileName(n, journalSuffix), &found, now)
		if err != nil {
			return found, err
		}
		d.journalBytes += size
		found.CleanStop = false
	}
	found.Clean = found.CleanStop && len(d.damaged) == 0
	d.compactSoon = len(d.damaged) > 0 || len(journals) > 0
	return found, nil
}

// hasHeader reports whether a file's header is intact, and marks the file as damaged if not. It leaves
// a file that cannot be opened to indexFile.
func (d *Disk) hasHeader(name string) bool {
	input, err := d.c.FS.Open(name)
	if err != nil {
		return true
	}
	defer input.Close() //nolint:errcheck // it was only read
	if _, err = NewReader(input, At(0)); err != nil {
		d.markDamaged(name, err)
	}
	return err == nil
}

// listFiles returns the numbers of all snapshots and journals in ascending order. It also deletes
// unfinished snapshots.
func (d *Disk) listFiles() (snapshots, journals []uint64, err error) {
	names, err := d.c.FS.List()
	if err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		switch n, suffix := parseFileName(name); suffix {
		case snapshotSuffix:
			snapshots = append(snapshots, n)
			d.number = max(d.number, n)
		case journalSuffix:
			journals = append(journals, n)
			d.number = max(d.number, n)
		case snapshotSuffix + tempSuffix:
			if err := d.c.FS.Remove(name); err != nil {
				return nil, nil, err
			}
		}
	}
	slices.Sort(snapshots)
	slices.Sort(journals)
	return snapshots, journals, nil
}

// indexFile adds the sections of one file to the index, and returns the file's size. Damage is
// reported through Events, so a returned error comes from the file system.
func (d *Disk) indexFile(name string, found *Found, now int64) (size int64, err error) {
	if size, err = d.c.FS.Size(name); err != nil {
		return 0, err
	}
	input, err := d.c.FS.Open(name)
	if err != nil {
		return 0, err
	}
	file := &indexedFile{name: name, input: input}
	d.index.files = append(d.index.files, file)
	isJournal := strings.HasSuffix(name, journalSuffix)
	rest := damagedFile{input: input, size: size, journal: isJournal, now: now}
	offset, cause := d.indexIntact(input, &rest, found)
	file.header = rest.header
	// Records are written only after the header is durable, so a short journal without one was never used.
	unused := isJournal && offset == 0 && size <= maxHeaderSize && !errors.Is(cause, errVersion)
	if cause == nil || unused {
		return size, nil
	}
	gaps := rest.salvage(offset, cause)
	file.header = rest.header
	for i, g := range gaps {
		if isJournal && incompleteWrite(gaps[i:]) {
			d.count.torn.Add(1)
			if d.c.Events.Torn != nil {
				d.c.Events.Torn(name, g.offset)
			}
			return g.offset, d.c.FS.Truncate(name, g.offset)
		}
		d.markDamaged(name, fmt.Errorf("%w: %s", g.cause, g.lost()))
		d.index.add(found, g.next.sections...)
		if !isJournal {
			found.CleanStop = found.CleanStop || g.next.clean
			for slot := g.firstSlot; slot <= g.lastSlot; slot++ {
				d.index.lost[slot] = true
			}
		}
	}
	return size, nil
}

// indexIntact indexes a file up to its first damage, whose offset and cause it returns. It notes in
// rest what it has read.
func (d *Disk) indexIntact(input Input, rest *damagedFile, found *Found) (offset int64, cause error) {
	r, err := NewReader(input, At(0))
	if err != nil {
		return 0, err
	}
	rest.header = r.header
	var last sectionInfo
	for {
		s, err := r.next(r.readHead)
		if err == nil {
			last, rest.last = infoOf(s, r.sectionStart, r.offset), &last
			d.index.add(found, last)
			continue
		}
		found.CleanStop = r.clean
		switch {
		case !errors.Is(err, io.EOF):
			return r.sectionStart, err
		case !rest.journal && !r.Ended():
			return r.offset, errors.New("the end section is missing")
		}
		return r.offset, nil
	}
}

// incompleteWrite reports whether the last gaps of a journal can stem from a crash, which may persist
// arbitrary parts of the last write. Each write has one timestamp and is synced before the next. So
// that is the case if all sections after the first gap share one timestamp.
func incompleteWrite(gaps []gap) bool {
	var first *run
	for _, g := range gaps {
		switch r := g.next; {
		case len(r.sections) == 0:
		case r.low != r.high, first != nil && first.low != r.low:
			return false
		default:
			first = r
		}
	}
	cause := gaps[0].cause
	badBytes := errors.Is(cause, errCorrupt) || errors.Is(cause, errBadLength) || errors.Is(cause, io.ErrUnexpectedEOF)
	return badBytes && gaps[0].offset > 0
}

// sectionInfo holds the metadata and position of a slot section while its file is being indexed.
type sectionInfo struct {
	slot    uint16
	state   SlotState
	written int64
	pos     sectionPos
}

// infoOf describes the section s, which lies between the two offsets.
func infoOf(s *Slot, from, to int64) sectionInfo {
	pos := sectionPos{size: int32(to - from), offset: from}
	return sectionInfo{slot: s.Slot, state: SlotState{s.Version, s.Sequence}, written: s.Written, pos: pos}
}

// add adds sections of the file that was opened last.
func (s *sectionIndex) add(found *Found, all ...sectionInfo) {
	for _, info := range all {
		info.pos.file = int32(len(s.files) - 1)
		found.Slots[info.slot] = info.state
		found.Written = info.written
		s.slots[info.slot] = append(s.slots[info.slot], info.pos)
	}
}

// markDamaged counts and reports damage in a file. The next compaction renames the file instead of
// deleting it.
func (d *Disk) markDamaged(name string, err error) {
	d.mu.Lock()
	d.damaged[name] = true
	d.mu.Unlock()
	d.count.corrupt.Add(1)
	if d.c.Events.Corrupt != nil {
		d.c.Events.Corrupt(name, err)
	}
}

// Load reads a slot's buckets from the files into the store. Call it once per slot, before the slot
// serves requests. It is safe for concurrent use. Load returns false if buckets were lost because
// of damage or lack of memory.
func (d *Disk) Load(slot uint16, now int64) (complete bool) {
	positions := d.index.slots[slot]
	if len(positions) == 0 {
		return !d.index.lost[slot]
	}
	l, ok := d.index.loaders.Get().(*loader)
	if !ok {
		l = newLoader()
	}
	defer d.index.loaders.Put(l)
	l.clock, l.counts = Since(now), Counts{}
	complete = !d.index.lost[slot]
	for i, p := range positions {
		file := d.index.files[p.file]
		if i > 0 && !p.follows(positions[i-1]) {
			// Drop a bucket whose next record is missing, because its sections are adjacent in one file.
			l.dropPartial()
		}
		s, err := l.read(file.input, file.header, p)
		if err != nil {
			d.markDamaged(file.name, err)
			complete = false
			continue
		}
		complete = d.install(s, now) && complete
	}
	l.dropPartial()
	// A large bucket spans several records. Even without a read error, it is lost if truncating a
	// journal removed some of them.
	return complete && l.counts.Lost == 0
}

// install adds a section's records to the store, and reports whether all fit in memory.
func (d *Disk) install(s *Slot, now int64) bool {
	if s.LossAt != 0 {
		d.c.Store.Lose(s.Slot, s.LossAt)
	}
	rejected, _ := d.c.Store.Install(s.Slot, s.Records, now, state.ForDisk)
	d.count.noRoom.Add(int64(rejected))
	d.count.loaded.Add(int64(len(s.Records) - rejected))
	return rejected == 0
}

// Loaded closes the files that Open indexed, and allows compaction to replace them. Call it after
// all slots are loaded, and not concurrently with Tick.
func (d *Disk) Loaded() {
	d.index.close()
	d.index = nil
}

// loader is a Reader that reads single sections at arbitrary file positions.
type loader struct {
	Reader

	section io.SectionReader
}

func newLoader() *loader {
	l := &loader{}
	l.r = bufio.NewReaderSize(&l.section, fullSection)
	return l
}

// read decodes the slot section at p. The result is valid until the next call.
func (l *loader) read(file io.ReaderAt, header Header, p sectionPos) (*Slot, error) {
	l.section = *io.NewSectionReader(file, p.offset, int64(p.size))
	l.r.Reset(&l.section)
	l.header, l.offset, l.err = header, p.offset, nil
	return l.Next()
}
