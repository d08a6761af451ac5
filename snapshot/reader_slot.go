package snapshot

import (
	"bytes"
	"errors"
	"math"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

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
		spec := d.spec()
		if needsFormat2(spec) && r.format < 2 {
			d.Fail(errors.New("a spec needs format 2"))
		}
		if d.Err() != nil {
			return
		}
		r.specs = append(r.specs, spec)
	}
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
