package snapshot

import (
	"bytes"
	"encoding/binary"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/state/account"
)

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

func isTerms(r *state.Record) bool {
	return r.Policy && bytes.HasPrefix(r.Key, []byte(termsPrefix))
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
