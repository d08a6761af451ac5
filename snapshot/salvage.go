package snapshot

import (
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/rlserver/rlserver/state"
)

// damagedFile is a snapshot or journal that a Reader could not read to its end.
type damagedFile struct {
	input   io.ReaderAt
	size    int64
	journal bool
	now     int64 // the reader's clock

	header Header       // set by salvage if the Reader could not read it
	last   *sectionInfo // the last slot section before the damage, or nil
}

// gap is an unreadable part of a file, together with the readable run that follows it. At the end of
// the file, that run is empty.
type gap struct {
	cause  error
	offset int64
	size   int64
	// The slots that may have lost buckets, both inclusive. They include those of the sections on
	// either side, because a slot can have several.
	firstSlot, lastSlot uint16

	next *run
}

// lost describes the gap for an operator.
func (g *gap) lost() string {
	return fmt.Sprintf("%d bytes are lost; slots %d to %d may lack buckets", g.size, g.firstSlot, g.lastSlot)
}

// order returns a number that never decreases from one section of the file to the next.
func (f *damagedFile) order(info sectionInfo) int64 {
	if f.journal {
		return info.written
	}
	return int64(info.slot)
}

// salvage returns the rest of the file, from the offset at which a Reader failed with cause, as at
// least one gap. An offset of 0 means that the header is unreadable. It holds that rest in memory.
func (f *damagedFile) salvage(offset int64, cause error) []gap {
	var runs []*run
	// What a newer release has written is not damage, and a search would misread it.
	if !errors.Is(cause, errUnknownKind) && !errors.Is(cause, errMissingSections) {
		runs = f.findRuns(offset, cause)
	}
	var gaps []gap
	last, at := f.last, offset
	if len(runs) == 0 || offset+int64(runs[len(runs)-1].to) < f.size {
		end := int(f.size - offset)
		runs = append(runs, &run{from: end, to: end})
	}
	for _, r := range runs {
		g := gap{cause: cause, offset: at, size: offset + int64(r.from) - at, lastSlot: state.Slots - 1, next: r}
		if sorted := !f.journal && !errors.Is(cause, errMissingSections); sorted && last != nil {
			g.firstSlot = last.slot
		}
		if n := len(r.sections); n > 0 && !f.journal {
			g.lastSlot, last = r.sections[0].slot, &r.sections[n-1]
		}
		gaps = append(gaps, g)
		at = offset + int64(r.to)
		cause = &sectionError{Offset: at, Err: errCorrupt}
	}
	return gaps
}

// findRuns returns the runs after offset that can be believed.
func (f *damagedFile) findRuns(offset int64, cause error) []*run {
	s := &search{checksums: newChecksums(f.readFrom(offset)), file: f, start: offset}
	s.heads = Reader{header: f.header, clock: At(0)}
	low, high := int64(0), int64(math.MaxInt64)
	switch {
	case offset == 0 && s.findHeader():
		if errors.Is(cause, errVersion) {
			return nil
		}
		f.header = s.heads.header
	case offset == 0:
		s.heads.header.Written = maxInstant / 2 // leaves room for any relative time
		runs := inOrder(s.credible(s.runs(), low, high))
		f.header.Written = f.estimateStart(runs, s.heads.header.Written)
		return runs
	case f.last != nil:
		low = f.order(*f.last)
	}
	if f.journal {
		high = f.now
	}
	return inOrder(s.credible(s.runs(), low, high))
}

// findHeader reads the header section if only the bytes before it are damaged.
func (s *search) findHeader() bool {
	from, to, ok := s.frame(len(magic) + 1)
	if !ok || !s.verified(kindHeader, from, to) {
		return false
	}
	s.heads.payload = s.data[from:to]
	return s.heads.readHeader() == nil
}

// estimateStart replaces the time of a lost header, for which the runs have used assumed. It takes
// the newest section as written just now, so that no bucket refills more than it should.
func (f *damagedFile) estimateStart(runs []*run, assumed int64) int64 {
	newest := assumed
	for _, r := range runs {
		for _, info := range r.sections {
			newest = max(newest, info.written)
		}
	}
	return max(f.now-(newest-assumed), 0)
}

// readFrom returns the file from offset on, with zeros in place of pages that the disk cannot read.
func (f *damagedFile) readFrom(offset int64) []byte {
	const page = 4096
	data := make([]byte, max(f.size-offset, 0))
	for at := 0; at < len(data); {
		n, err := f.input.ReadAt(data[at:], offset+int64(at))
		at += n
		if err != nil {
			at += page - int((offset+int64(at))%page)
		}
	}
	return data
}
