package snapshot

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/state/account"
)

// Clock converts the time at which a section was written from the writer's clock to the reader's
// clock. Decoded durations are relative to the result. Both times are Unix nanoseconds.
type Clock func(written int64) int64

// At returns a Clock for data streamed from another node. It treats the data as written at now, and
// so ignores the transit time.
func At(now int64) Clock { return func(int64) int64 { return now } }

// Since returns a Clock for data read from a file. The time between writing and now counts as
// elapsed. If the clock has stepped back, no time has elapsed.
func Since(now int64) Clock { return func(written int64) int64 { return min(written, now) } }

// Reader decodes the output of a Writer, and is safe on arbitrary input. It holds one section in
// memory, plus the entries read so far of a bucket that spans sections.
type Reader struct {
	r            *bufio.Reader
	clock        Clock
	header       Header
	counts       Counts
	clean        bool
	ended        bool
	sectionStart int64 // byte offset of the last section read
	offset       int64 // byte offset of the next section
	err          error // permanent error, returned by every later Next

	payload []byte
	decoder decoder // decodes payload
	format  int     // of the current slot section
	slot    Slot
	specs   []limit.Spec
	partial partialBucket

	// The last spec that was decoded, and its encoding.
	lastSpec     limit.Spec
	lastSpecText []byte

	// The last terms that were decoded, and the key that had them.
	lastTerms    *account.Terms
	lastTermsKey []byte
}

// decoder reads values from a section's payload.
type decoder struct{ wire.Reader }

// NewReader reads the header and returns a Reader for the remaining sections. Invalid input yields
// errNotSnapshot, errVersion or a *sectionError. A corrupt header cannot be skipped.
func NewReader(r io.Reader, clock Clock) (*Reader, error) {
	size := fullSection
	if message, ok := r.(*bytes.Reader); ok {
		size = min(size, message.Len())
	}
	rd := &Reader{r: bufio.NewReaderSize(r, size), clock: clock}
	var prefix [len(magic) + 1]byte
	n, err := io.ReadFull(rd.r, prefix[:])
	switch {
	case err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF):
		return nil, fmt.Errorf("snapshot: read: %w", err)
	case string(prefix[:min(n, len(magic))]) != magic[:min(n, len(magic))], n == len(prefix) && prefix[len(magic)] == 0:
		return nil, errNotSnapshot
	case err != nil:
		return nil, &sectionError{Err: io.ErrUnexpectedEOF}
	case prefix[len(magic)] > formatVersion:
		return nil, fmt.Errorf("%w: %d, supported versions are 1 to %d", errVersion, prefix[len(magic)], formatVersion)
	}
	rd.offset = int64(len(prefix))
	kind, err := rd.readSection()
	if err == nil && kind != kindHeader {
		err = errCorrupt
	}
	if err == nil {
		err = rd.readHeader()
	}
	if err != nil {
		return nil, &sectionError{Kind: kind, Offset: int64(len(prefix)), Err: unexpectedEOF(err)}
	}
	rd.counts.Sections++
	return rd, nil
}

// Ended reports whether the end section has been read, which proves that the input is not
// truncated.
func (r *Reader) Ended() bool { return r.ended }

// Counts returns statistics about the input read so far.
func (r *Reader) Counts() Counts { return r.counts }

// Next returns the next slot section, which is valid until the following call. It returns io.EOF
// after the end section, or if the input ends between two sections; Ended distinguishes these
// cases.
//
// Any other error is a *sectionError. If it wraps errCorrupt, the next call continues after the
// corrupt section. All other errors are permanent.
func (r *Reader) Next() (*Slot, error) { return r.next(r.readSlot) }

func (r *Reader) next(read func(*decoder) error) (*Slot, error) {
	for r.err == nil && !r.ended {
		r.sectionStart = r.offset
		kind, err := r.readSection()
		if err == nil {
			err = r.decodeSection(kind, read)
		}
		switch {
		case errors.Is(err, io.EOF):
			r.err = io.EOF
		case errors.Is(err, errCorrupt):
			r.counts.Corrupt++
			r.dropPartial()
			return nil, &sectionError{Kind: kind, Offset: r.sectionStart, Err: err}
		case err != nil:
			r.err = &sectionError{Kind: kind, Offset: r.sectionStart, Err: err}
		case isSlot(kind):
			return &r.slot, nil
		}
	}
	if r.err != nil {
		return nil, r.err
	}
	return nil, io.EOF
}

// decodeSection interprets a section that has passed its checksum. It calls read for slot sections.
func (r *Reader) decodeSection(kind byte, read func(*decoder) error) error {
	r.counts.Sections++
	r.decoder = decoder{wire.NewReader(r.payload)}
	d := &r.decoder
	switch kind {
	case kindSlot, kindSlot2, kindSlot3:
		r.format = formatOf(kind)
		return read(d)
	case kindClean:
		r.clean = true
	case kindEnd:
		if sections := d.Uvarint(); d.Err() != nil || sections != uint64(r.counts.Sections-1) && r.counts.Corrupt == 0 {
			return corrupt(errMissingSections)
		}
		r.ended = true
	default:
		if kind < firstSkippable {
			return errUnknownKind
		}
		r.counts.Skipped++
	}
	return nil
}

// readSection reads the next section into r.payload and verifies its checksum. It returns io.EOF if
// no section is left.
func (r *Reader) readSection() (kind byte, err error) {
	kind, err = r.r.ReadByte()
	if err != nil {
		return 0, err
	}
	length, size, err := r.readLength()
	if err == nil && length > maxSection {
		err = fmt.Errorf("a section of %d bytes is too large: %w", length, errBadLength)
	}
	if err != nil {
		return kind, err
	}
	var sum [4]byte
	if err := r.readPayload(int(length) + len(sum)); err != nil {
		return kind, err
	}
	r.payload, sum = r.payload[:length], [4]byte(r.payload[length:])
	if kind == 0 && length == 0 && sum == [4]byte{} {
		// Treat a section of only zeros as truncated input: the file was extended, but a crash
		// prevented the data from being written.
		return 0, io.ErrUnexpectedEOF
	}
	r.offset += int64(1 + size + len(r.payload) + len(sum))
	if binary.LittleEndian.Uint32(sum[:]) != checksum(kind, r.payload) {
		return kind, errCorrupt
	}
	return kind, nil
}

// readLength returns a section's payload length and the number of bytes that encode it.
func (r *Reader) readLength() (length uint64, size int, err error) {
	for size < binary.MaxVarintLen64 {
		b, err := r.r.ReadByte()
		if err != nil {
			return 0, 0, unexpectedEOF(err)
		}
		length |= uint64(b&0x7f) << (7 * size)
		if size++; b < 0x80 {
			return length, size, nil
		}
	}
	return 0, size, fmt.Errorf("invalid section length: %w", errBadLength)
}

// errBadLength reports a damaged section length, which leaves the start of the next section
// unknown.
var errBadLength = errors.New("cannot locate the next section")

// errMissingSections reports that whole sections are missing at an unknown position.
var errMissingSections = errors.New("sections are missing before the end")

// readPayload reads n bytes into r.payload. The buffer grows as data arrives, so a corrupt length
// cannot cause a large allocation.
func (r *Reader) readPayload(n int) error {
	r.payload = r.payload[:0]
	for len(r.payload) < n {
		have := len(r.payload)
		more := min(n-have, max(cap(r.payload)-have, fullSection))
		r.payload = append(r.payload, make([]byte, more)...)
		if _, err := io.ReadFull(r.r, r.payload[have:]); err != nil {
			return unexpectedEOF(err)
		}
	}
	return nil
}

// unexpectedEOF converts io.EOF to io.ErrUnexpectedEOF, for reads inside a section.
func unexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

func (r *Reader) readHeader() error {
	d := decoder{wire.NewReader(r.payload)}
	r.header.Written = d.AtMost(maxInstant)
	r.header.Number = d.Uvarint()
	node := d.Bytes()
	d.Require(len(node) <= maxNode)
	r.header.Node = string(node)
	return corrupt(d.Err())
}

// corrupt wraps a non-nil decoding error in errCorrupt, so that invalid content is handled like a
// checksum mismatch.
func corrupt(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", errCorrupt, err)
}

// maxInstant is the largest valid timestamp, in Unix nanoseconds. It leaves enough headroom to add
// a duration without overflow.
const maxInstant = math.MaxInt64 / 2

// readHead decodes a section's slot number, version, sequence and write time into r.slot.
func (r *Reader) readHead(d *decoder) error {
	r.slot = Slot{Records: r.slot.Records[:0]}
	r.slot.Slot = uint16(d.AtMost(state.Slots - 1))
	r.slot.Version, r.slot.Sequence = d.Uvarint(), d.Uvarint()
	r.slot.Written = r.header.Written + d.Varint()
	d.Require(r.slot.Written >= 0 && r.slot.Written <= maxInstant)
	return corrupt(d.Err())
}

// readUpToRecords decodes all of a slot section that precedes its records.
func (r *Reader) readUpToRecords(d *decoder) error {
	if err := r.readHead(d); err != nil {
		return err
	}
	if ago := d.AtMost(math.MaxInt64); ago > 0 {
		r.slot.LossAt = max(r.clock(r.slot.Written)-(ago-1), 1)
	}
	r.readSpecs(d)
	return corrupt(d.Err())
}

// readSlot decodes a whole slot section into r.slot.
func (r *Reader) readSlot(d *decoder) error {
	if err := r.readUpToRecords(d); err != nil {
		return err
	}
	now := r.clock(r.slot.Written)
	for d.Len() > 0 {
		r.readRecord(d, now)
	}
	return corrupt(d.Err())
}

func (r *Reader) readSpecs(d *decoder) {
	n := d.Count()
	if n > maxSpecs {
		d.Fail(wire.ErrRange)
		return
	}
	r.specs = r.specs[:0]
	for range n {
		spec := r.readSpec(d)
		if needsFormat2(spec) && r.format < 2 {
			d.Fail(errors.New("a spec needs format 2"))
		}
		if d.Err() != nil {
			return
		}
		r.specs = append(r.specs, spec)
	}
}

// readSpec decodes a spec. It checks one only if it differs from the last, because most sections repeat that.
func (r *Reader) readSpec(d *decoder) limit.Spec {
	ahead := d.Reader
	text := ahead.Rest()
	if len(r.lastSpecText) > 0 && bytes.HasPrefix(text, r.lastSpecText) {
		d.Take(len(r.lastSpecText))
		return r.lastSpec
	}
	spec := d.spec()
	if d.Err() == nil {
		r.lastSpec, r.lastSpecText = spec, append(r.lastSpecText[:0], text[:len(text)-d.Len()]...)
	}
	return spec
}

// readRecord decodes the next record and adds it to r.slot. If a bucket spans several records, they
// are collected in r.partial until the last one is read.
func (r *Reader) readRecord(d *decoder, now int64) {
	flags := d.Byte()
	if flags&^flagDebt == flagsBase && r.format >= 3 {
		r.readBase(d, flags, now)
		return
	}
	record := state.Record{
		Policy: flags&flagPolicy != 0,
		Strict: flags&flagStrict != 0,
		Gone:   flags&flagGone != 0,
		All:    flags&flagAll != 0,
	}
	if flags&format2Flags != 0 && r.format < 2 || record.All && !record.Gone || record.Gone && flags >= flagMore {
		d.Fail(errors.New("unknown flags"))
		return
	}
	if flags&flagContinued == 0 {
		r.dropPartial()
	}
	r.counts.Records++
	if !record.All {
		record.Key = d.Bytes()
		d.Require(len(record.Key) <= maxKey)
	}
	if record.Gone {
		r.add(d, &record)
		return
	}
	r.readSpecIndex(d, &record.Spec)
	switch {
	case d.Err() != nil:
	case flags&flagDebt != 0 && !storesDebt(record.Spec):
		d.Fail(errors.New("only a token or leaky bucket stores its debt"))
	case record.Spec.Algorithm == limit.SlidingLog || flags&flagIDs != 0:
		r.readPart(d, &record, flags, now)
	case flags&(flagMore|flagContinued) != 0:
		d.Fail(errors.New("only a sliding log or request IDs can span several records"))
	case isAppendix(&record):
		r.counts.Records--
		d.bucket(record.Spec, flags, now)
		r.readAppendix(d, record.Key, now)
	default:
		record.Bucket = d.bucket(record.Spec, flags, now)
		r.add(d, &record)
	}
}

func (r *Reader) readSpecIndex(d *decoder, spec *limit.Spec) {
	if i := d.Uvarint(); i < uint64(len(r.specs)) {
		*spec = r.specs[i]
	} else {
		d.Fail(errors.New("spec index out of range"))
	}
}

// partialBucket accumulates a bucket that can span several records.
type partialBucket struct {
	parts   uint64       // records read so far; 0 if no bucket is pending
	first   state.Record // key, flags and spec of the bucket's first record
	slot    uint16
	written int64

	log     *limit.Log
	entries int   // number of sliding log entries read so far
	units   int64 // sum of the units in the sliding log so far
	ids     idLists
}

// continuesIn reports whether record r of section s continues the partly read bucket p.
func (p *partialBucket) continuesIn(s *Slot, r *state.Record) bool {
	return p.parts > 0 && p.slot == s.Slot && p.written == s.Written &&
		bytes.Equal(p.first.Key, r.Key) && p.first.Policy == r.Policy && p.first.Spec == r.Spec
}

// readPart decodes one record of a bucket with a sliding log or request IDs, which may span several
// records. It adds the bucket to r.slot after the last record, unless an earlier one is missing.
func (r *Reader) readPart(d *decoder, record *state.Record, flags byte, now int64) {
	p, missing := &r.partial, false
	if flags&flagContinued != 0 {
		missing = flags&flagIDs != 0 && d.Uvarint() != p.parts || !p.continuesIn(&r.slot, record)
	} else if flags&flagMore != 0 {
		p.first, p.slot, p.written = *record, r.slot.Slot, r.slot.Written
		p.first.Key = bytes.Clone(record.Key)
	}
	// If an earlier record of this bucket was in a corrupt section, decode this record only to skip
	// it.
	if missing {
		r.counts.Lost++
		p = &partialBucket{}
	}
	p.parts++
	if record.Spec.Algorithm == limit.SlidingLog {
		if p.log == nil {
			p.log = new(limit.Log)
		}
		p.entries, p.units = d.log(record.Spec, p.log, now, p.entries, p.units)
	} else {
		record.Bucket = d.bucket(record.Spec, flags, now)
	}
	if flags&flagIDs != 0 {
		d.ids(&p.ids, now)
	}
	if missing || flags&flagMore != 0 {
		return
	}
	if p.log != nil {
		p.log.Fit()
	}
	record.Bucket.Log, record.Bucket.Reservations = p.log, d.reservations(record.Spec, p.ids, now)
	r.partial = partialBucket{}
	r.add(d, record)
}

// dropPartial discards any incomplete bucket and counts it as lost.
func (r *Reader) dropPartial() {
	if r.partial.parts > 0 {
		r.counts.Lost++
		r.partial = partialBucket{}
	}
}

func (r *Reader) add(d *decoder, record *state.Record) {
	if d.Err() == nil {
		r.slot.Records = append(r.slot.Records, *record)
	}
}
