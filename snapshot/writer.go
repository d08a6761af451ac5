package snapshot

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

// Bits in the first byte of a record.
const (
	flagPolicy = 1 << iota
	flagStrict
	flagGone
	flagAll
	flagMore      // the bucket continues in the next record
	flagContinued // this record continues the previous record's bucket
	flagIDs       // request IDs follow the bucket's encoded counters
	flagDebt      // the counters start with the debt: units charged beyond the capacity

	format2Flags = flagIDs | flagDebt
)

// Writer encodes buckets as sections. It buffers at most one section, and writes each with a single
// Write call. After a write error, all further writes fail.
type Writer struct {
	w       io.Writer
	written int64 // time in the header; section times are stored relative to it
	counts  Counts
	size    int64
	out     []byte     // reusable buffer for an encoded section
	log     []logEntry // reusable buffer for a short sliding log
	err     error      // first write error

	first knownSpec
	known *[1 << knownBits]knownSpec // nil until there is a second spec

	// The remaining fields hold the slot section that is being built.
	kind      byte // section kind: kindSlot, until a record needs a newer format
	head      []byte
	records   []byte
	specs     []byte
	specCount uint64
	count     int64
}

// knownSpec is a valid spec, or is zero. A Writer keeps these in a table, because a map takes a tenth of a cluster's
// CPU if keys have different limits. A spec that has lost its place there is written again.
type knownSpec struct {
	limit.Spec

	section int64  // Counts.Sections while the section was built that last had the spec, or 0
	index   uint64 // in that section's spec table
}

const knownBits = 9

// placeOf returns the only place in which w keeps a spec.
func (w *Writer) placeOf(spec *limit.Spec) *knownSpec {
	if w.first.Spec == *spec || w.first.Burst == 0 {
		return &w.first
	}
	if w.known == nil {
		w.known = new([1 << knownBits]knownSpec)
	}
	const golden = 0x9e3779b97f4a7c15
	h := uint64(spec.Limit) + uint64(spec.Window)*31 + uint64(spec.Burst)<<20 + uint64(spec.Algorithm)<<40
	if spec.Calendar != nil {
		for _, c := range []byte(spec.Calendar.Text) {
			h = h*31 + uint64(c)
		}
	}
	return &w.known[h*golden>>(64-knownBits)]
}

// NewWriter writes the magic string, format version and header to w, and returns a Writer.
func NewWriter(w io.Writer, h Header) (*Writer, error) {
	if len(h.Node) > maxNode {
		return nil, fmt.Errorf("snapshot: a node's name may have at most %d bytes, got %d", maxNode, len(h.Node))
	}
	if h.Written < 0 {
		return nil, fmt.Errorf("snapshot: the time must not be negative, got %d", h.Written)
	}
	wr := &Writer{w: w, written: h.Written}
	wr.write(append([]byte(magic), formatVersion))
	payload := binary.AppendUvarint(nil, uint64(h.Written))
	payload = binary.AppendUvarint(payload, h.Number)
	payload = binary.AppendUvarint(payload, uint64(len(h.Node)))
	wr.section(kindHeader, payload, []byte(h.Node))
	return wr, wr.err
}

// Slot writes s as one or more sections, with all times relative to s.Written. A slot without
// records still gets a section, which carries its metadata. If a record has an oversized key or an
// invalid spec, Slot writes nothing and returns an error.
func (w *Writer) Slot(s *Slot) error {
	for i := range s.Records {
		r := &s.Records[i]
		if len(r.Key) > maxKey {
			return fmt.Errorf("snapshot: a key may have at most %d bytes, got %d", maxKey, len(r.Key))
		}
		if r.Gone {
			continue
		}
		known := w.placeOf(&r.Spec)
		if r.Spec == known.Spec && r.Spec.Burst > 0 {
			continue
		}
		if err := checkSpec(r.Spec); err != nil {
			return err
		}
		*known = knownSpec{Spec: r.Spec}
	}
	w.resetSection()
	for i := range s.Records {
		w.record(s, &s.Records[i])
		w.flush(s, fullSection)
	}
	if len(s.Records) == 0 || w.count > 0 {
		w.flush(s, 0)
	}
	return w.err
}

// record adds r to the current section.
func (w *Writer) record(s *Slot, r *state.Record) {
	if r.Bucket.Paused(s.Written) {
		w.record(s, pausedAsDebt(r, s.Written))
		w.pause(&r.Bucket, s.Written)
		return
	}
	switch flags := flagsOf(r); {
	case r.Gone:
		w.beginRecord(r, flags)
	case r.Spec.Algorithm == limit.SlidingLog || r.Bucket.Reservations != nil:
		w.parts(s, r, flags)
	default:
		w.beginRecord(r, flags)
		w.records = appendBucket(w.records, &r.Spec, &r.Bucket, s.Written)
	}
	for i := range r.Bases {
		w.base(&r.Bases[i], s.Written)
	}
	if r.Terms != nil {
		w.terms(r, s.Written)
	}
	if len(r.Receipts) > 0 {
		w.receipts(r, s.Written)
	}
}

// parts encodes a bucket with a sliding log or request IDs into the current section. It splits a
// large bucket into several records, each in a different section.
func (w *Writer) parts(s *Slot, r *state.Record, flags byte) {
	log, ids := w.log[:0], idLists{r.Bucket.Reservations.InFlight(), r.Bucket.Reservations.Ended()}
	if r.Bucket.Log != nil {
		log = appendLiveEntries(log, r.Spec, r.Bucket.Log, s.Written)
	}
	if cap(log) <= partEntries {
		w.log = log
	}
	if ids.len() > 0 {
		flags |= flagIDs
	}
	flags |= flagMore
	for part := uint64(0); ; part++ {
		logPart, idPart := cut(&log, partEntries), idLists{cut(&ids.inFlight, partIDs), cut(&ids.ended, partIDs)}
		if len(log)+ids.len() == 0 {
			flags &^= flagMore
		}
		w.beginRecord(r, flags)
		if flags&flagIDs != 0 && part > 0 {
			w.records = binary.AppendUvarint(w.records, part)
		}
		if r.Spec.Algorithm == limit.SlidingLog {
			w.records = appendLog(w.records, logPart)
		} else {
			w.records = appendBucket(w.records, &r.Spec, &r.Bucket, s.Written)
		}
		if flags&flagIDs != 0 {
			w.records = appendIDs(w.records, idPart, s.Written)
		}
		if flags&flagMore == 0 {
			return
		}
		w.flush(s, 0)
		flags |= flagContinued
	}
}

func flagsOf(r *state.Record) (flags byte) {
	if r.Policy {
		flags |= flagPolicy
	}
	if r.Strict {
		flags |= flagStrict
	}
	if r.Gone {
		flags |= flagGone
	}
	if r.Gone && r.All {
		flags |= flagAll
	}
	if !r.Gone && r.Bucket.C > 0 && storesDebt(r.Spec) {
		flags |= flagDebt
	}
	return flags
}

// beginRecord appends the common prefix of a record: flags, key and spec index, where present.
func (w *Writer) beginRecord(r *state.Record, flags byte) {
	w.count++
	if flags&format2Flags != 0 {
		w.kind = max(w.kind, kindSlot2)
	}
	w.records = append(w.records, flags)
	if flags&flagAll != 0 {
		return
	}
	w.records = wire.AppendBytes(w.records, r.Key)
	if flags&flagGone == 0 {
		w.records = binary.AppendUvarint(w.records, w.spec(&r.Spec))
	}
}

// spec returns the index of a spec in the section's spec table, and adds the spec if it is new.
func (w *Writer) spec(spec *limit.Spec) uint64 {
	known := w.placeOf(spec)
	if known.section != w.counts.Sections || known.Spec != *spec {
		*known = knownSpec{*spec, w.counts.Sections, w.specCount}
		w.specCount++
		w.specs = appendSpec(w.specs, *spec)
		if needsFormat2(*spec) {
			w.kind = max(w.kind, kindSlot2)
		}
	}
	return known.index
}

// flush writes the current section if its records and specs take at least minSize bytes.
func (w *Writer) flush(s *Slot, minSize int) {
	if len(w.records)+len(w.specs) < minSize {
		return
	}
	head := binary.AppendUvarint(w.head[:0], uint64(s.Slot))
	head = binary.AppendUvarint(head, s.Version)
	head = binary.AppendUvarint(head, s.Sequence)
	head = binary.AppendVarint(head, s.Written-w.written)
	loss := uint64(0)
	if s.LossAt != 0 {
		loss = 1 + uint64(max(s.Written-s.LossAt, 0))
	}
	head = binary.AppendUvarint(head, loss)
	head = binary.AppendUvarint(head, w.specCount)
	w.head = head
	w.section(w.kind, head, w.specs, w.records)
	w.counts.Records += w.count
	w.resetSection()
}

// resetSection clears the buffers for the next slot section.
func (w *Writer) resetSection() {
	w.records, w.specs, w.count = w.records[:0], w.specs[:0], 0
	w.specCount, w.kind = 0, kindSlot
}

// markCleanStop writes the clean-shutdown mark, which declares that the file holds the server's complete
// final state.
func (w *Writer) markCleanStop() error {
	w.section(kindClean)
	return w.err
}

// End writes the end section, which lets a Reader verify that no section is missing.
func (w *Writer) End() error {
	payload := binary.AppendUvarint(nil, uint64(w.counts.Sections))
	w.section(kindEnd, binary.AppendUvarint(payload, uint64(w.counts.Records)))
	return w.err
}

// section writes one section with the concatenated parts as its payload.
func (w *Writer) section(kind byte, parts ...[]byte) {
	length := 0
	for _, p := range parts {
		length += len(p)
	}
	w.out = append(w.out[:0], kind)
	w.out = binary.AppendUvarint(w.out, uint64(length))
	begin := len(w.out)
	for _, p := range parts {
		w.out = append(w.out, p...)
	}
	w.out = binary.LittleEndian.AppendUint32(w.out, checksum(kind, w.out[begin:]))
	w.write(w.out)
	w.counts.Sections++
}

func (w *Writer) write(b []byte) {
	if w.err != nil {
		return
	}
	n, err := w.w.Write(b)
	w.size += int64(n)
	if err != nil {
		w.err = fmt.Errorf("snapshot: write: %w", err)
	}
}

// checksum returns the CRC-32C of a section's kind and payload.
func checksum(kind byte, payload []byte) uint32 {
	// Calculate the CRC of the kind byte by hand, because passing it as a slice would allocate.
	ofKind := ^(castagnoli[^kind] ^ 0x00ffffff)
	return crc32.Update(ofKind, castagnoli, payload)
}
