package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

// Pause lets no request for key start for duration. The bucket gains no units meanwhile, and is empty after a long pause.
// limit must be the TokenBucket or LeakyBucket that the key's requests use. duration is rounded up to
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
	c.discardPrefetched(&q)
	return err
}

// pause does to the local bucket q what the server does to its own, but does not join the lengths of overlapping pauses.
func (s *localLimiter) pause(q decisionKey, duration, now time.Duration) {
	q.subject = strings.Clone(q.subject)
	s.mu.Lock()
	defer s.mu.Unlock()
	end := now + duration
	if end <= s.pausedUntil[q] {
		return
	}
	s.evictIfFull(now)
	fullAt := end
	if q.limit.Algorithm != LeakyBucket {
		burst := max(1, q.limit.capacity()/s.fleetSize)
		used := s.fullAt[q] - max(now, s.pausedUntil[q])
		fullAt += min(max(used, duration), nanoseconds(float64(burst)*s.refillTime(q.limit)))
	}
	s.fullAt[q] = max(s.fullAt[q], fullAt)
	if s.pausedUntil == nil {
		s.pausedUntil = map[decisionKey]time.Duration{}
	}
	s.pausedUntil[q] = end
}

func (s *localLimiter) paused(q *decisionKey, now time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return now < s.pausedUntil[*q]
}

// discardPrefetched drops the prefetched units of q without a refund.
func (c *Client) discardPrefetched(q *decisionKey) {
	found := c.prefetched.get(q)
	if found == nil {
		return
	}
	c.prefetched.remove(q) // a prefetch may be in flight
	s := *found
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stock.Drain(s.stock.Since())
}
