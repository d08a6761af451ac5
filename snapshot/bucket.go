package snapshot

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/bits"

	"github.com/rlserver/rlserver/internal/base/calendar"
	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// This file encodes bucket state as durations relative to the writer's current time. The decoder
// validates all values as untrusted input, because the algorithms do not check their state.
//
// After the clock steps back, a bucket's timestamp can lie further in the future than its limit
// allows. Encoder and decoder clamp such a bucket, so that it gains no units and is full after one
// refill period. Debt (units charged beyond the capacity) is stored explicitly, so that the clamp
// does not forgive it.

// appendBucket encodes b relative to now. It handles all algorithms except the sliding log.
func appendBucket(buf []byte, spec *limit.Spec, b *limit.Bucket, now int64) []byte {
	if spec.Calendar != nil {
		buf = binary.AppendUvarint(buf, uint64(max(b.A+spec.Window, 0)))
		return binary.AppendUvarint(buf, uint64(b.B))
	}
	switch spec.Algorithm {
	case limit.Concurrency: // a concurrency bucket has only request IDs, which appendIDs encodes
		return buf
	case limit.SlidingWindow, limit.FixedWindow:
		b, age := normalizeWindow(*spec, *b, now-b.A)
		buf = binary.AppendUvarint(buf, uint64(age))
		buf = binary.AppendUvarint(buf, uint64(b.B))
		if spec.Algorithm == limit.SlidingWindow {
			buf = binary.AppendUvarint(buf, uint64(b.C))
		}
		return buf
	default:
		debt := b.C
		if debt > 0 {
			debt = min(debt, spec.MaxUsed()-spec.Burst)
			buf = binary.AppendUvarint(buf, uint64(debt))
		}
		untilFull, fraction := clampBacklog(spec, debt, b.A-now, b.B)
		buf = binary.AppendUvarint(buf, uint64(untilFull))
		return binary.AppendUvarint(buf, uint64(fraction))
	}
}

// bucket decodes the output of appendBucket. now is the time of writing on the reader's clock.
func (d *decoder) bucket(spec limit.Spec, flags byte, now int64) (b limit.Bucket) {
	if spec.Calendar != nil {
		return d.calendarWindow(spec, now)
	}
	switch spec.Algorithm {
	case limit.Concurrency:
	case limit.SlidingWindow, limit.FixedWindow:
		age := d.AtMost(math.MaxInt64)
		b.B = d.AtMost(limit.MaxUnits)
		if spec.Algorithm == limit.SlidingWindow {
			b.C = d.AtMost(limit.MaxUnits)
		}
		b, age = normalizeWindow(spec, b, age)
		if b != (limit.Bucket{}) {
			b.A = now - age
		}
	default:
		if flags&flagDebt != 0 {
			b.C = d.AtMost(spec.MaxUsed() - spec.Burst)
		}
		untilFull := d.AtMost(math.MaxInt64)
		untilFull, b.B = clampBacklog(&spec, b.C, untilFull, d.AtMost(spec.Limit-1))
		b.A = now + untilFull
	}
	return b
}

// calendarWindow decodes a fixed window that follows a calendar, and returns an unused bucket if
// the window has ended and cannot be a quota's previous one. The end is stored as an absolute time, because a month
// must end at midnight however long the data took to reach the reader.
//
// A writer whose clock is slightly ahead may already be in the next window. Any later end comes from
// a wrong clock, and is clamped to the end of that window.
func (d *decoder) calendarWindow(spec limit.Spec, now int64) limit.Bucket {
	end, used := d.AtMost(math.MaxInt64), d.AtMost(limit.MaxUnits)
	mayBePrevious := policy.KeepsPrevious(spec) && now-end < 2*spec.Window // Window is only the nominal length
	if used == 0 || end <= now && !mayBePrevious {
		return limit.Bucket{}
	}
	if _, current := spec.Calendar.Window(now); end > current {
		_, next := spec.Calendar.Window(current)
		end = min(end, next)
	}
	return limit.Bucket{A: end - spec.Window, B: used}
}

// storesDebt reports whether the algorithm keeps its debt (units charged beyond the capacity) in
// Bucket.C, as token and leaky buckets do. The others simply count more units than their limit.
func storesDebt(spec limit.Spec) bool {
	return spec.Algorithm == limit.TokenBucket || spec.Algorithm == limit.LeakyBucket
}

// clampBacklog clamps the used units of a token or leaky bucket to between 0 and its capacity plus
// its debt (units charged beyond the capacity). Arguments and results express the used units as the
// time until the bucket is full: ns + fraction/Limit nanoseconds.
func clampBacklog(spec *limit.Spec, debt, ns, fraction int64) (_, _ int64) {
	if ns < 0 {
		return 0, 0
	}
	// Calculate the time to refill capacity plus debt. The division cannot overflow, because even
	// the refill time of Spec.MaxUsed units fits in an int64.
	hi, lo := bits.Mul64(uint64(spec.Burst+debt), uint64(spec.Window))
	maxNS, maxFraction := bits.Div64(hi, lo, uint64(spec.Limit))
	if uint64(ns) > maxNS || uint64(ns) == maxNS && uint64(fraction) > maxFraction {
		return int64(maxNS), int64(maxFraction)
	}
	return ns, fraction
}

// normalizeWindow prepares a fixed or sliding window that began age nanoseconds ago for encoding or
// decoding. It returns the counters without their timestamp, and the age. An unused or expired
// window becomes zero, and a window that begins in the future gets age 0.
func normalizeWindow(spec limit.Spec, b limit.Bucket, age int64) (limit.Bucket, int64) {
	windows := int64(1)
	if spec.Algorithm == limit.SlidingWindow || policy.KeepsPrevious(spec) {
		windows = 2
	}
	if b.B == 0 && b.C == 0 || age >= windows*spec.Window {
		return limit.Bucket{}, 0
	}
	return limit.Bucket{B: b.B, C: b.C}, max(age, 0)
}

// partEntries is the maximum number of sliding log entries in one record. An entry takes at most 16
// bytes, so the record fits in a section even with the longest key.
const partEntries = 8 << 10

// logEntry is one entry of a sliding log: its age in nanoseconds and the units charged.
type logEntry struct{ age, units int64 }

// appendLog encodes sliding log entries, oldest first. The first entry stores its age, and each
// later entry stores the time since its predecessor.
func appendLog(buf []byte, entries []logEntry) []byte {
	buf = binary.AppendUvarint(buf, uint64(len(entries)))
	for i, e := range entries {
		distance := e.age
		if i > 0 {
			distance = entries[i-1].age - e.age
		}
		buf = binary.AppendUvarint(buf, uint64(distance))
		buf = binary.AppendUvarint(buf, uint64(e.units))
	}
	return buf
}

// appendLiveEntries appends the entries of a sliding log that are still inside the window at now.
func appendLiveEntries(entries []logEntry, spec limit.Spec, log *limit.Log, now int64) []logEntry {
	for at, units := range log.All() {
		if age := now - at; age < spec.Window {
			entries = append(entries, logEntry{max(age, 0), units})
		}
	}
	return entries
}

// log decodes the output of appendLog and appends the entries to a sliding log. n and total are the
// log's entry count and unit sum so far, and the results are their new values.
func (d *decoder) log(spec limit.Spec, log *limit.Log, now int64, n int, total int64) (int, int64) {
	entries := d.Count()
	if n += entries; n > maxLog {
		d.Fail(errors.New("a sliding log has too many entries"))
	}
	for i, age := 0, int64(0); i < entries && d.Err() == nil; i++ {
		if distance := d.AtMost(spec.Window); i == 0 {
			age = distance
		} else {
			age -= distance
		}
		units := d.AtMost(limit.MaxUnits - total)
		if age < 0 || units == 0 {
			d.Fail(wire.ErrRange)
			break
		}
		total += units
		log.Add(now-age, units)
	}
	return n, total
}

// specCalendar is set in a spec's algorithm byte if the text of a calendar follows the spec.
const specCalendar = 128

// needsFormat2 reports whether a limit needs the newer kind of slot section (kindSlot2), because
// the original format cannot encode concurrency limits or calendars.
func needsFormat2(spec limit.Spec) bool {
	return spec.Algorithm == limit.Concurrency || spec.Calendar != nil
}

// checkSpec validates a spec against the widest bounds that any server configuration allows.
func checkSpec(spec limit.Spec) error {
	_, err := limit.StoredSpec(spec.Algorithm, spec.Limit, spec.Window, spec.Burst)
	switch {
	case err != nil:
	case spec.Burst < 1:
		err = wire.ErrRange
	case spec.Calendar == nil:
		return nil
	case spec.Algorithm != limit.FixedWindow:
		err = errors.New("only fixed-window can have a calendar")
	case len(spec.Calendar.Text) > calendar.MaxText:
		err = fmt.Errorf("a calendar may have at most %d bytes, got %d", calendar.MaxText, len(spec.Calendar.Text))
	default:
		return nil
	}
	return fmt.Errorf("snapshot: invalid spec: %w", err)
}

func appendSpec(buf []byte, spec limit.Spec) []byte {
	first := len(buf)
	buf = append(buf, byte(spec.Algorithm))
	buf = binary.AppendUvarint(buf, uint64(spec.Limit))
	buf = binary.AppendUvarint(buf, uint64(spec.Window))
	buf = binary.AppendUvarint(buf, uint64(spec.Burst))
	if spec.Calendar != nil {
		buf[first] |= specCalendar
		buf = wire.AppendBytes(buf, spec.Calendar.Text)
	}
	return buf
}

// spec decodes and validates the output of appendSpec.
func (d *decoder) spec() limit.Spec {
	first := d.Byte()
	spec := limit.Spec{
		Algorithm: limit.Algorithm(first &^ specCalendar),
		Limit:     d.AtMost(limit.MaxUnits),
		Window:    d.AtMost(limit.MaxWindow),
		Burst:     d.AtMost(limit.MaxUnits),
	}
	var err error
	if first&specCalendar != 0 {
		spec.Calendar, err = calendar.Parse(string(d.Take(int(d.AtMost(calendar.MaxText)))))
	}
	if err == nil {
		err = checkSpec(spec)
	}
	if err != nil {
		d.Fail(err)
	}
	return spec
}
