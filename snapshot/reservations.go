package snapshot

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/rlserver/rlserver/limit"
)

// partIDs is the maximum number of in-flight request IDs in one record, and also of ended ones. An
// entry takes at most 31 bytes, so the record fits in a section even with the longest key and part
// of a sliding log.
const partIDs = 1 << 10

// idLists holds the request IDs of a bucket, or some of them.
type idLists struct {
	inFlight []limit.IDEntry[limit.Charge]
	ended    []limit.IDEntry[limit.Reply]
}

func (l *idLists) len() int { return len(l.inFlight) + len(l.ended) }

// appendIDs encodes a bucket's in-flight and ended request IDs, with times relative to now.
func appendIDs(buf []byte, l idLists, now int64) []byte {
	buf = binary.AppendUvarint(buf, uint64(len(l.inFlight)))
	for _, e := range l.inFlight {
		buf = appendIDEntry(buf, e.ID, now-e.At, e.Value.Units, e.Value.After)
	}
	buf = binary.AppendUvarint(buf, uint64(len(l.ended)))
	for _, e := range l.ended {
		buf = appendIDEntry(buf, e.ID, now-e.At, e.Value.Remaining, e.Value.ResetMS)
	}
	return buf
}

// appendIDEntry encodes one request ID with its age and two values. It caps the age at
// limit.MaxWindow, after which every ID has expired.
func appendIDEntry(buf []byte, id uint64, age, first, second int64) []byte {
	buf = binary.LittleEndian.AppendUint64(buf, id) // IDs are hashes, so a uvarint would be longer
	buf = binary.AppendUvarint(buf, uint64(min(max(age, 0), limit.MaxWindow)))
	buf = binary.AppendUvarint(buf, uint64(first))
	return binary.AppendUvarint(buf, uint64(second))
}

// ids decodes the output of appendIDs and appends the entries to l.
func (d *decoder) ids(l *idLists, now int64) {
	n := int(d.AtMost(partIDs))
	l.inFlight = grow(l.inFlight, n)
	for range n {
		l.inFlight = append(l.inFlight, limit.IDEntry[limit.Charge]{
			ID: d.LittleEndian64(), At: now - d.AtMost(limit.MaxWindow),
			Value: limit.Charge{Units: d.AtMost(limit.MaxUnits), After: d.AtMost(limit.MaxAfter)},
		})
	}
	n = int(d.AtMost(partIDs))
	l.ended = grow(l.ended, n)
	for range n {
		l.ended = append(l.ended, limit.IDEntry[limit.Reply]{
			ID: d.LittleEndian64(), At: now - d.AtMost(limit.MaxWindow),
			Value: limit.Reply{Remaining: d.AtMost(limit.MaxUnits), ResetMS: d.AtMost(math.MaxInt64)},
		})
	}
	if l.len() > maxIDEntries {
		d.Fail(errors.New("a bucket has too many IDs"))
	}
}

// reservations validates all decoded request IDs of a bucket and converts them to their in-memory
// form. It returns nil if there are none, or if they are invalid, which also fails the decoder.
func (d *decoder) reservations(spec limit.Spec, l idLists, now int64) *limit.Reservations {
	byTime := func(a, b limit.IDEntry[limit.Charge]) int { return cmp.Compare(a.At, b.At) }
	switch {
	case d.Err() != nil || l.len() == 0:
	case spec.Algorithm == limit.Concurrency && !slices.IsSortedFunc(l.inFlight, byTime):
		d.Fail(errors.New("leases are not sorted by time"))
	case repeatsID(l.inFlight) || repeatsID(l.ended):
		d.Fail(errors.New("an ID has too many entries"))
	default:
		return limit.RestoreReservations(fit(l.inFlight), fit(l.ended), now)
	}
	return nil
}

// repeatsID reports whether one ID has far more entries than a request can create. Indexing such a
// list would take quadratic time. Up to 255 entries always pass, and more than 510 never do.
func repeatsID[T any](entries []limit.IDEntry[T]) bool {
	const most = math.MaxUint8
	if len(entries) <= most {
		return false
	}
	// Count each ID's entries in a one-byte counter that several IDs may share. Count exactly in
	// the slower map only once that counter is full, which is rare for valid lists.
	shared, exact := make([]uint8, len(entries)), map[uint64]int{}
	for _, e := range entries {
		switch count := &shared[e.ID%uint64(len(shared))]; {
		case e.ID == 0:
		case *count < most:
			*count++
		case exact[e.ID] < most:
			exact[e.ID]++
		default:
			return true
		}
	}
	return false
}

// grow returns s with room for n more elements. An empty s gets exactly that capacity.
func grow[T any](s []T, n int) []T {
	if cap(s)-len(s) >= n {
		return s
	}
	return append(make([]T, 0, 2*len(s)+n), s...)
}

// fit returns s without spare capacity, which would count towards the store's memory limit.
func fit[T any](s []T) []T {
	if cap(s) == len(s) {
		return s
	}
	return append(make([]T, 0, len(s)), s...)
}

// cut removes the first n elements from *s, or all if it has fewer, and returns them.
func cut[T any](s *[]T, n int) []T {
	first := (*s)[:min(n, len(*s))]
	*s = (*s)[len(first):]
	return first
}
