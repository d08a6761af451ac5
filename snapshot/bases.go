package snapshot

import (
	"encoding/binary"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/state/account"
)

// flagsBase begins a base. No record has flagAll without flagGone.
const flagsBase = flagAll

// base appends a base to the last record. They are in one section, so neither is ever read without the other.
func (w *Writer) base(b *account.Base, now int64) {
	w.kind = kindSlot3
	w.records = append(w.records, flagsBase|flagsOf(&state.Record{Spec: b.Spec, Bucket: b.Bucket}))
	w.records = binary.AppendUvarint(w.records, b.Version)
	w.records = binary.AppendUvarint(w.records, w.spec(&b.Spec))
	if b.Spec.Algorithm == limit.SlidingLog {
		w.records = appendLog(w.records, appendLiveEntries(w.log[:0], b.Spec, b.Bucket.Log, now))
	} else {
		w.records = appendBucket(w.records, &b.Spec, &b.Bucket, now)
	}
}

// readBase decodes a base after its flags, and adds it to the section's last record. There is none if the
// first part of that record was lost.
func (r *Reader) readBase(d *decoder, flags byte, now int64) {
	b := account.Base{Version: d.Uvarint()}
	if r.readSpecIndex(d, &b.Spec); d.Err() != nil {
		return
	}
	if b.Spec.Algorithm == limit.SlidingLog {
		b.Bucket.Log = new(limit.Log)
		d.log(b.Spec, b.Bucket.Log, now, 0, 0)
	} else {
		b.Bucket = d.bucket(b.Spec, flags, now)
	}
	if n := len(r.slot.Records); n > 0 {
		last := &r.slot.Records[n-1]
		d.Require(!last.Gone)
		last.Bases = append(last.Bases, b)
	}
}
