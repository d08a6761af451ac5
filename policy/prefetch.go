package policy

import (
	"time"

	"github.com/rlserver/rlserver/limit"
)

// Bounds on a policy with PREFETCH.
const (
	maxPrefetchWindow = int64(time.Minute)
	// prefetchParts is how many times a request's cost must fit into the burst for it to use prefetched units.
	prefetchParts = 100
)

// Prefetches reports whether a request with this cost may use units that were charged in advance.
func (r *Rule) Prefetches(cost int64) bool {
	return r.Prefetch && cost > 0 && cost <= r.Spec.Burst/prefetchParts
}

// compilePrefetch refuses PREFETCH where it would have no effect, or would break the promise of another option.
func compilePrefetch(r *Rule) error {
	switch {
	case !r.Prefetch:
		return nil
	case r.Algorithm != limit.TokenBucket:
		return invalidf("PREFETCH", "needs ALGO token-bucket, got %s", r.Algorithm)
	case r.Window > maxPrefetchWindow:
		return invalidf("PREFETCH", "needs a WINDOW of at most 1m, got %s", r.WindowText())
	case r.Spec.Burst < prefetchParts:
		return invalidf("PREFETCH", "needs a BURST, which is LIMIT by default, of at least %d; got %d", prefetchParts, r.Spec.Burst)
	case r.Penalty != 0:
		return invalidf("PREFETCH", "cannot be used with PENALTY, because units that nobody has used could start the penalty")
	case r.Strict():
		return invalidf("PREFETCH", "cannot be used with ONLOSS empty, because it lets a burst exceed the limit")
	case r.Mode == Shadow:
		return invalidf("PREFETCH", "cannot be used with MODE shadow, for which no request waits")
	}
	return nil
}
