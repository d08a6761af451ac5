package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// Pause lets no request for key start for duration, whatever its limit. The bucket of limit gains no units meanwhile,
// and is empty after a long pause. limit must be a TokenBucket or LeakyBucket. duration is rounded up to
// whole milliseconds. With 0 or less, as from "Retry-After: 0" or a date in the past, Pause does nothing.
//
// Pauses do not add up, and a shorter one never ends a longer one. So the caller may repeat Pause
// after ErrUnavailable.
//
// This Client drops its prefetched units, and its Local fallback keeps the whole pause, even if no server
// has confirmed it, or after a reset. The fallbacks of other Clients do not know the pause, and their Allow can
// use prefetched units for another 250 ms.
func (c *Client) Pause(ctx context.Context, key string, limit Limit, duration time.Duration) error {
	if algorithm := cmp.Or(limit.Algorithm, TokenBucket); algorithm != TokenBucket && algorithm != LeakyBucket {
		return fmt.Errorf("%w: Algorithm must be TokenBucket or LeakyBucket for a pause, got %q", ErrInvalid, algorithm)
	}
	if duration > maxWindow {
		return fmt.Errorf("%w: duration must be at most 366 days, got %s", ErrInvalid, duration)
	}
	q := decisionKey{subject: key, limit: limit}
	opts := newCallOptions(nil)
	if err := cmp.Or(limit.validate(), q.validate(opts)); err != nil {
		return err
	}
	if duration <= 0 {
		return nil
	}
	duration = roundUp(duration)
	_, err := c.command(ctx, "RL.ALLOW", key, append(q.arguments(opts), "PAUSE", formatWindow(duration))...)
	if errors.Is(err, ErrInvalid) {
		return err
	}
	c.local.pause(q, duration, c.now())
	c.denials.remove(&q) // its wait is now too short
	c.discardPrefetched(key)
	return err
}

// pause does to the local bucket q what the server does to its own, but does not join the lengths of overlapping pauses.
func (s *localLimiter) pause(q decisionKey, duration, now time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	end := now + duration
	key, b := s.bucket(q, q.limit, now)
	if end <= key.pausedUntil {
		return
	}
	fullAt := end
	if q.limit.Algorithm != LeakyBucket {
		burst := max(1, q.limit.capacity()/s.fleetSize)
		used := b.fullAt - max(now, key.pausedUntil)
		fullAt += min(max(used, duration), nanoseconds(float64(burst)*s.refillTime(q.limit)))
	}
	b.fullAt, key.pausedUntil = max(b.fullAt, fullAt), end
}

func (s *localLimiter) paused(q *decisionKey, now time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := s.keys[decisionKey{subject: q.subject}]
	return key != nil && now < key.pausedUntil
}

// discardPrefetched drops the prefetched units of all limits of a key without a refund.
func (c *Client) discardPrefetched(key string) {
	for i := range c.prefetched.cells {
		if e := c.prefetched.cells[i].Load(); e != nil && e.key.subject == key {
			c.prefetched.remove(&e.key) // a prefetch may be in flight
			e.value.drainAll()
		}
	}
}
