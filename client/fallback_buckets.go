package client

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/limit"
)

// localKey is what the Local fallback knows of one key, or of one bucket of a policy. Its times are those of Client.now.
type localKey struct {
	buckets     []*localBucket
	pausedUntil time.Duration
}

type localBucket struct {
	limit  Limit
	fullAt time.Duration
	held   int64 // units in use of a Concurrency limit
}

// bucket returns the bucket that l uses for q, by the server's rule for several limits on one key. s.mu must be locked.
func (s *localLimiter) bucket(q decisionKey, l Limit, now time.Duration) (*localKey, *localBucket) {
	q.limit = Limit{}
	key := s.keys[q]
	if key == nil {
		s.evictIfFull(now)
		key = new(localKey)
		q.subject = strings.Clone(q.subject) // it may be a substring of a large request, which would stay in memory
		s.keys[q] = key
	}
	key.buckets = slices.DeleteFunc(key.buckets, func(b *localBucket) bool { return b.fullAt <= now && b.held == 0 })
	start := max(now, key.pausedUntil)
	used := func(b *localBucket) float64 { return float64(max(b.fullAt-start, 0)) / s.refillTime(b.limit) }

	specs, units := make([]limit.Spec, 0, limit.MaxBuckets), 0.0
	for _, b := range key.buckets {
		specs = append(specs, b.limit.spec())
		if b.limit.Window == l.Window { // as limit.Inherit does
			fraction := min(float64(l.Units)/float64(b.limit.Units), 1)
			units = max(units, math.Floor(math.Ceil(used(b)-unitRounding)*fraction+unitRounding))
		}
	}
	i := limit.Nearest(specs, l.spec())
	if q.policies { // a policy has one bucket, whatever its limit
		i = len(specs) - 1
	}
	if i >= 0 {
		units = used(key.buckets[i])
	} else {
		i, key.buckets = len(specs), append(key.buckets, new(localBucket))
	}
	b := key.buckets[i]
	if b.limit != l {
		b.limit, b.fullAt = l, start+nanoseconds(units*s.refillTime(l))
	}
	return key, b
}

// spec returns the fields of l that choose its bucket.
func (l Limit) spec() limit.Spec { return limit.Spec{Limit: l.Units, Window: int64(l.Window)} }

// evictIfFull deletes one key if there are maxLocalKeys. It samples up to 8 keys and picks the one that refills first.
func (s *localLimiter) evictIfFull(now time.Duration) {
	if len(s.keys) < maxLocalKeys {
		return
	}
	var soonest decisionKey
	at, sampled := time.Duration(math.MaxInt64), 0
	for q, key := range s.keys {
		if fullAt := key.fullAt(); fullAt <= at {
			soonest, at = q, fullAt
		}
		if sampled++; at <= now || sampled == 8 {
			break
		}
	}
	delete(s.keys, soonest)
}

func (k *localKey) fullAt() (last time.Duration) {
	for _, b := range k.buckets {
		if b.held > 0 {
			return math.MaxInt64
		}
		last = max(last, b.fullAt)
	}
	return last
}
