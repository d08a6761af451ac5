// Package snapshot encodes rate limit buckets and persists them on disk.
//
// Writer and Reader implement one binary format for snapshot files, journals, replication and slot
// handover. DESIGN.md specifies the format. Disk manages the snapshot and journal files of a store.
//
// Bucket times are stored relative to the time of writing, so clock differences between nodes
// neither add nor remove units. Only the end of a calendar window is absolute.
// This package is not part of the API, and may change in any release.
package snapshot

import (
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/rlserver/rlserver/state"
)

// formatVersion is the version byte at the start of a file or stream. Formats 2 and 3 keep this byte, and use
// new kinds of sections. So older readers still accept all data that needs neither.
const formatVersion = 1

const magic = "RLSNAP"

// Kinds of sections. A Reader skips unknown kinds from firstSkippable upwards, and rejects other
// unknown kinds.
const (
	kindHeader     = 1
	kindSlot       = 2
	kindClean      = 3
	kindEnd        = 4
	kindSlot2      = 5 // a slot with request IDs, debt, concurrency limits or calendars
	kindSlot3      = 6 // like kindSlot2, and with bases
	firstSkippable = 128
)

// formatOf returns the format of a kind of slot section, or 0 for any other kind.
func formatOf(kind byte) int {
	switch kind {
	case kindSlot:
		return 1
	case kindSlot2:
		return 2
	case kindSlot3:
		return 3
	}
	return 0
}

func isSlot(kind byte) bool { return formatOf(kind) > 0 }

// Size limits of the format, in bytes.
const (
	maxSection  = 1 << 20   // largest payload of a section
	fullSection = 64 << 10  // a new section starts at this size, so corruption loses few buckets
	maxKey      = 768 << 10 // longest key
	maxNode     = 256       // longest node name
	// maxHeaderSize bounds the magic string, version byte and header section together.
	maxHeaderSize = 300
)

// maxLog is the maximum number of entries in a sliding log. No server configuration allows more.
const maxLog = 100_000_000

// maxIDEntries is the maximum number of entries for the request IDs of one bucket.
const maxIDEntries = 1 << 30

// maxSpecs is the maximum number of limit specs in one section.
const maxSpecs = fullSection / 4

var (
	// errNotSnapshot reports input that does not start with this format's magic string.
	errNotSnapshot = errors.New("snapshot: not a snapshot or journal file")
	// errVersion reports a format version that is newer than this build supports.
	errVersion = errors.New("snapshot: written by a newer version")
	// errCorrupt reports a section with a wrong checksum or invalid content. The Reader can
	// continue with the next section.
	errCorrupt = errors.New("corrupt section")
	// errUnknownKind reports a section of an unknown kind that must not be skipped.
	errUnknownKind = errors.New("unknown kind of section")
)

// sectionError gives the position of an unreadable section. It wraps the cause, such as errCorrupt,
// errUnknownKind, an I/O error, or io.ErrUnexpectedEOF for truncated input. Reading can continue
// only after errCorrupt.
type sectionError struct {
	Kind   byte  // section kind; 0 if unknown
	Offset int64 // byte offset at which the section starts
	Err    error
}

func (e *sectionError) Error() string {
	if e.Kind == 0 {
		return fmt.Sprintf("snapshot: at byte %d: %v", e.Offset, e.Err)
	}
	return fmt.Sprintf("snapshot: section of kind %d at byte %d: %v", e.Kind, e.Offset, e.Err)
}

func (e *sectionError) Unwrap() error { return e.Err }

// Header is the first section of every file or stream.
type Header struct {
	Written int64  // the writer's wall clock, Unix nanoseconds
	Node    string // name of the writing node, at most 256 bytes
	Number  uint64 // sequence number of the file
}

// Slot holds buckets of one hash slot. A Reader returns a large slot as several Slot values.
type Slot struct {
	Slot     uint16
	Version  uint64 // slot version: the Raft log index of the last change of owner
	Sequence uint64 // position in the slot's replication stream
	Written  int64  // time of writing on the writer's clock, in Unix nanoseconds
	// LossAt is the last time at which the slot may have lost data, in Unix nanoseconds, or 0 for
	// never. In a stream between nodes, the decoded value varies with the transit time. Every later
	// value makes the store remove all units from its strict buckets (policies with ONLOSS empty)
	// again. So apply LossAt only once per stream and Version.
	LossAt  int64
	Records []state.Record
}

// Counts holds the statistics of a Writer or Reader.
type Counts struct {
	Sections int64 // all sections, the header included
	Records  int64 // each part of a split bucket counts as one record
	Skipped  int64 // skipped sections of unknown kinds; Reader only
	Corrupt  int64 // corrupt sections; Reader only
	Lost     int64 // records dropped because another record of their bucket is missing; Reader only
}

// castagnoli is the lookup table for CRC-32C.
var castagnoli = makeCastagnoli()

func makeCastagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }
