package account

import (
	"slices"

	"github.com/rlserver/rlserver/limit"
)

// overdueAfter is the time after a reservation's last call, in nanoseconds, from which its units count as spent when
// a denial may start a penalty.
const overdueAfter = 60e9

// ReservedWaitMS is the longest wait that a bucket with a PENALTY reports if only reserved units deny a request.
// They may return at any moment, and no node or library repeats a denial for longer than its wait.
const ReservedWaitMS = 100

// OnlyReserved returns how many of b's used units would return if its reservations were canceled, apart from the
// overdue ones. It takes linear time in the reservations.
//
// The result is 0 if at least as many units are overdue, even if those have refilled. Otherwise a caller that never
// settles would get no penalty, because each unit that refills becomes a new reservation.
func OnlyReserved(spec limit.Spec, b *limit.Bucket, now int64) int64 {
	charges := b.Reservations.InFlight()
	if len(charges) == 0 || spec.Algorithm == limit.Concurrency {
		return 0
	}
	used := limit.Used(spec, b, now)
	var reserved int64
	if spec.Algorithm == limit.SlidingWindow { // the units of its previous window count only in part
		current, both := reservedAmong(charges, b.B, now), reservedAmong(charges, b.B+b.C, now)
		rest := limit.Bucket{A: b.A, B: b.B - current, C: b.C - (both - current)}
		reserved = used - limit.Used(spec, &rest, now)
	} else {
		reserved = reservedAmong(charges, used, now)
	}
	var overdue int64
	for _, c := range charges {
		if age := now - c.At; age >= overdueAfter && age < limit.InFlightTTL {
			overdue += c.Value.Units
		}
		if overdue >= reserved {
			return 0
		}
	}
	return reserved
}

// reservedAmong returns how many of the n newest units of a bucket belong to reservations that are not overdue.
func reservedAmong(charges []limit.IDEntry[limit.Charge], n, now int64) (reserved int64) {
	for _, c := range slices.Backward(charges) {
		n -= c.Value.After
		if n <= 0 {
			break
		}
		if now-c.At < overdueAfter {
			reserved += min(c.Value.Units, n)
		}
		n -= c.Value.Units
	}
	return reserved
}
