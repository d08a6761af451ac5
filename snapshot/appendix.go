package snapshot

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/state/account"
)

// This file encodes what can follow a bucket's record in its section: terms, receipts, a pause and bases.

// The terms of a bill follow their bucket in the form of an unused bucket, whose key is termsPrefix and the terms.
// So releases before 0.6.0 skip them, and neither a rolling upgrade nor a rollback meets data that it cannot read.
const termsPrefix = "\x82\x00"

// terms appends the terms of r, the last record.
func (w *Writer) terms(r *state.Record, now int64) {
	key := r.Terms.Append(append(make([]byte, 0, 128), termsPrefix...))
	if r.Terms.Start != 0 { // the window is longer than its spec says, so a reader would shorten or drop the record's own state
		key = binary.AppendUvarint(key, uint64(max(r.Bucket.A, 0)))
		key = binary.AppendUvarint(key, uint64(r.Bucket.B))
	}
	w.appendix(key, &r.Spec, now)
}

// appendix appends an unused policy bucket, whose key says more about the last record. spec must be a fixed window.
func (w *Writer) appendix(key []byte, spec *limit.Spec, now int64) {
	w.records = wire.AppendBytes(append(w.records, flagPolicy), key)
	w.records = binary.AppendUvarint(w.records, w.spec(spec))
	w.records = appendBucket(w.records, spec, &limit.Bucket{}, now)
}

func isAppendix(r *state.Record) bool {
	prefix := string(r.Key[:min(len(r.Key), len(termsPrefix))])
	return r.Policy && (prefix == termsPrefix || prefix == receiptsPrefix || prefix == pausePrefix)
}

// readAppendix adds what the key of an appendix says to the section's last record. There is none if the first part of that
// record was lost.
func (r *Reader) readAppendix(d *decoder, key []byte, now int64) {
	if len(r.slot.Records) == 0 {
		return
	}
	switch last := &r.slot.Records[len(r.slot.Records)-1]; string(key[:len(termsPrefix)]) {
	case termsPrefix:
		r.readTerms(d, last, key, now)
	case receiptsPrefix:
		readReceipts(d, last, key)
	case pausePrefix:
		readPause(d, last, key, now)
	}
}

// readTerms gives the terms in key to last.
func (r *Reader) readTerms(d *decoder, last *state.Record, key []byte, now int64) {
	d.Require(last.Spec.Algorithm == limit.FixedWindow)
	if bytes.Equal(key, r.lastTermsKey) { // most quotas have one of a few plans
		last.Terms = r.lastTerms
		return
	}
	k := wire.NewReader(key[len(termsPrefix):])
	last.Terms = new(account.ReadTerms(&k))
	if last.Terms.Start != 0 {
		if start, used := k.AtMost(maxInstant), k.AtMost(limit.MaxUnits); start <= now { // a later one is from a wrong clock
			last.Bucket.A, last.Bucket.B = start, used
		}
	}
	d.Require(k.End() == nil)
	if d.Err() == nil && last.Terms.Start == 0 {
		r.lastTermsKey, r.lastTerms = append(r.lastTermsKey[:0], key...), last.Terms
	}
}

// Receipts follow their bucket as terms do, so release 0.7.0 skips them.
const receiptsPrefix = "\x84\x00"

// receipts appends the receipts of r, the last record.
func (w *Writer) receipts(r *state.Record, now int64) {
	key := wire.AppendList([]byte(receiptsPrefix), r.Receipts, func(b []byte, receipt state.Receipt) []byte {
		b = binary.BigEndian.AppendUint64(b, receipt.ID)
		b = binary.AppendUvarint(b, receipt.Gap)
		return binary.AppendUvarint(b, uint64(receipt.Units))
	})
	w.appendix(key, &limit.Spec{Algorithm: limit.FixedWindow, Limit: 1, Burst: 1, Window: limit.MinWindow}, now)
}

// readReceipts gives the receipts in key to last.
func readReceipts(d *decoder, last *state.Record, key []byte) {
	k := wire.NewReader(key[len(receiptsPrefix):])
	last.Receipts = wire.ReadList(&k, func(k *wire.Reader) state.Receipt {
		return state.Receipt{ID: k.BigEndian64(), Gap: k.Uvarint(), Units: k.AtMost(limit.MaxUnits)}
	})
	d.Require(k.End() == nil && !last.Gone && len(last.Receipts) <= state.MaxReceiptsInRecord)
}

// A pause follows its bucket in the form of an unused bucket, as terms do. Releases before 0.7.0 skip it, and know a pause
// only as debt. So the bucket's own record has enough debt to be empty at the end, and the pause has its true state.
const pausePrefix = "\x83\x00"

// pausedAsDebt returns the record that is written for r, which is paused.
func pausedAsDebt(r *state.Record, now int64) *state.Record {
	debt := *r
	debt.Bucket.Reservations = nil // JoinPause would change them
	limit.JoinPause(r.Spec, r.Spec, &debt.Bucket, limit.PauseSpan{End: r.Bucket.Pause.End, Length: math.MaxInt64}, now)
	debt.Bucket.Reservations, debt.Bucket.Pause = r.Bucket.Reservations, limit.PauseSpan{}
	return &debt
}

// pause appends the pause of b, the bucket of the last record.
func (w *Writer) pause(b *limit.Bucket, now int64) {
	key := []byte(pausePrefix)
	for _, n := range [...]int64{min(b.Pause.End-now, limit.MaxWindow), b.Pause.Length, b.A - b.Pause.End, b.B} {
		key = binary.AppendUvarint(key, uint64(n))
	}
	w.appendix(key, &limit.Spec{Algorithm: limit.FixedWindow, Limit: 1, Window: limit.MinWindow, Burst: 1}, now)
}

// readPause gives the pause in key to last.
func readPause(d *decoder, last *state.Record, key []byte, now int64) {
	k := wire.NewReader(key[len(pausePrefix):])
	if d.Require(!last.Gone && storesDebt(last.Spec)); d.Err() != nil {
		return
	}
	spec, b := last.Spec, &last.Bucket
	pause := limit.PauseSpan{End: now + k.AtMost(limit.MaxWindow), Length: k.AtMost(math.MaxInt64)}
	afterEnd, fraction := clampBacklog(&spec, spec.MaxUsed()-spec.Burst, k.AtMost(math.MaxInt64), k.AtMost(spec.Limit-1))
	d.Require(k.End() == nil)
	b.A, b.B = pause.End+afterEnd, fraction
	limit.JoinPause(spec, spec, b, pause, now)
}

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
