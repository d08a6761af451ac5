package client

import "time"

// Never is the Decision.Wait of a request that is always denied because its cost exceeds the
// bucket's capacity, or because a permanent policy blocks it.
const Never time.Duration = -1

// Source identifies where a decision came from.
type Source uint8

// The sources of a decision.
const (
	Counted    Source = iota // the server decided from the key's bucket
	Remembered               // a denial from the cache of this client or of a node
	Prefetched               // the client used a unit that it had charged in advance
	FellBack                 // a fallback decided because the bucket was unreachable; see Decision.Cause
)

// String returns the name of the source as used in metric labels.
func (s Source) String() string {
	if s > FellBack {
		return "unknown"
	}
	return [...]string{Counted: "counted", Remembered: "remembered", Prefetched: "prefetched", FellBack: "fallback"}[s]
}

// Decision is the result of Allow or Check, or of a Reservation. For a Concurrency limit, Wait and
// Reset are the times until leases expire. Units are free sooner if their holders finish.
type Decision struct {
	Allowed   bool
	Granted   int64         // units charged: the cost, possibly fewer with AtMost, or 0 if denied
	Limit     int64         // bucket capacity: the maximum units allowed at once
	Remaining int64         // whole units still available
	Wait      time.Duration // if denied, the time until a retry can succeed, or Never; if allowed, the LeakyBucket delay
	Reset     time.Duration // time until all units are available again; for a block, the same as Wait

	// Units per Window is the limit that applied. Both are zero if no policy matched, or if a
	// fallback decided without knowing the limit. Units is also zero if a policy blocks the request,
	// or if the request is allowed because Policy is an exemption.
	Units  int64
	Window time.Duration
	Policy string // name of the policy that decided; set only by Check
	// Version is the version of the policy that decided.
	Version int64
	// Algorithm is that of the policy that decided; see WithAlgorithm.
	Algorithm Algorithm
	// Busy says that a policy with Fair has denied the request for now, so the caller has exceeded no limit of its
	// own. It needs WithAlgorithm.
	Busy bool

	Source Source
	Cause  error // why a fallback decided; wraps ErrUnavailable
}
