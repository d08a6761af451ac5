// Package stock has the rule by which the Go client, a node or a gateway prefetches: how many units of a token
// bucket it charges in advance, how long it may use them, and which it must return.
//
// With 8 nodes and 50 gateways at half of a shared limit, prefetching cuts the packets to the bucket's owner from
// 0.573 to 0.072 per request, and at twice the limit 100.31% of it passes (make bench ARGS=gateways).
package stock

import "time"

const (
	// Lifetime is how long prefetched units stay usable, from when the request for them was sent.
	Lifetime = 250 * time.Millisecond

	// memory is the longest time over which the use of a bucket predicts its further use.
	memory = 4 * Lifetime
)

// Stock holds the units of one bucket that are charged but not yet used. Its life is a series of periods, each
// of which begins with a prefetch. Times may have any origin. A Stock is not safe for concurrent use.
type Stock struct {
	units int64
	used  int64 // in this period
	since time.Duration
}

// Units returns the units that are left, even if they have expired.
func (s *Stock) Units() int64 { return s.units }

// Used returns the sum of what Use has counted in this period.
func (s *Stock) Used() int64 { return s.used }

// Since returns when this period began, which also identifies it.
func (s *Stock) Since() time.Duration { return s.since }

// Stale reports whether this period began too long ago to predict anything.
func (s *Stock) Stale(now time.Duration) bool { return now-s.since > memory }

// Has reports whether n units are left and have not expired.
func (s *Stock) Has(n int64, now time.Duration) bool { return s.units >= n && now-s.since < Lifetime }

// Take removes n units if the stock has them.
func (s *Stock) Take(n int64, now time.Duration) bool {
	if !s.Has(n, now) {
		return false
	}
	s.units -= n
	return true
}

// Use counts n units that a request has used, whether they came from the stock or not.
func (s *Stock) Use(n int64) { s.used += n }

// Batch returns how many units to prefetch: 80% of the expected use within Lifetime, so that few are
// returned. The maximum is a tenth of available, which leaves units for others.
func (s *Stock) Batch(available int64, now time.Duration) int64 {
	if s.Stale(now) {
		return 0
	}
	elapsed := max(now-s.since, time.Millisecond)
	return min(int64(float64(s.used)*float64(Lifetime)/float64(elapsed)*0.8), available/10)
}

// Begin begins a period without units. The caller must return those that were left.
func (s *Stock) Begin(now time.Duration) (left int64) {
	left = s.units
	*s = Stock{since: now}
	return left
}

// Add adds n units that were charged for the period since. If they have expired or another period has
// begun, it reports false, and the caller must return them.
func (s *Stock) Add(since time.Duration, n int64, now time.Duration) bool {
	if since != s.since || now-since >= Lifetime {
		return false
	}
	s.units += n
	return true
}

// Drain removes what is left of the period since, and the caller must return it. That is nothing if another
// period has begun.
func (s *Stock) Drain(since time.Duration) (left int64) {
	if since == s.since {
		left, s.units = s.units, 0
	}
	return left
}
