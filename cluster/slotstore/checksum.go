package slotstore

import (
	"encoding/binary"
	"hash/maphash"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

// checksum hashes a set of buckets in any order, so that a slot's new owner can verify that it
// stored all buckets it received. Equal sets with the same seed have equal sums. Buckets with all
// units available are skipped, unless they have request IDs or are strict (start empty after a data
// loss).
type checksum struct {
	seed maphash.Seed
	now  int64
	sum  uint64
}

func (s *checksum) add(slot uint16, records []state.Record) {
	var h maphash.Hash
	h.SetSeed(s.seed)
	var b []byte
	for i := range records {
		r := &records[i]
		if !r.Strict && limit.FullIn(r.Spec, &r.Bucket, s.now) == 0 && r.Bucket.Reservations.Expired(r.Spec, s.now) {
			continue
		}
		b = binary.BigEndian.AppendUint16(b[:0], slot)
		b = appendNumbers(b, r.Spec.Limit, r.Spec.Window, r.Spec.Burst, int64(r.Spec.Algorithm), r.Bucket.A, r.Bucket.B, r.Bucket.C)
		if r.Bucket.Paused(s.now) {
			b = appendNumbers(b, r.Bucket.Pause.End, r.Bucket.Pause.Length)
		}
		for at, units := range r.Bucket.Log.All() {
			if s.now-at < r.Spec.Window {
				b = appendNumbers(b, at, units)
			}
		}
		for _, e := range r.Bucket.Reservations.InFlight() {
			b = appendNumbers(b, int64(e.ID), e.At, e.Value.Units, e.Value.After)
		}
		for _, e := range r.Bucket.Reservations.Ended() {
			b = appendNumbers(b, int64(e.ID), e.At, e.Value.Remaining, e.Value.ResetMS)
		}
		if r.Spec.Calendar != nil {
			b = append(b, r.Spec.Calendar.Text...)
		}
		b = wire.AppendBool(wire.AppendBool(b, r.Policy), r.Strict)
		h.Reset()
		_, _ = h.Write(append(b, r.Key...)) // writing to a hash never fails
		s.sum += h.Sum64()
	}
}

func appendNumbers(b []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, uint64(n))
	}
	return b
}
