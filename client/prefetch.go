package client

import (
	"context"
	"sync"
	"time"

	"github.com/rlserver/rlserver/internal/request/stock"
)

// maxPrefetchKeys is the maximum number of keys with prefetched units.
const maxPrefetchKeys = 1 << 12

// prefetched holds the prefetched units of one key and limit. The server has already charged them, so all
// clients together never exceed the limit.
type prefetched struct {
	mu       sync.Mutex
	stock    stock.Stock   // its times are those of Client.now
	decision Decision      // the server's reply to the last prefetch
	filling  chan struct{} // closed when the prefetch in flight ends; nil if there is none
}

// canPrefetch reports whether a call may use prefetched units. Only token buckets qualify, because
// other algorithms tie a unit to a start time or a window.
func (opts callOptions) canPrefetch(q *decisionKey) bool {
	return opts.prefetch && opts.cost == 1 && !opts.peek && !q.policies &&
		(q.limit.Algorithm == "" || q.limit.Algorithm == TokenBucket) && q.limit.capacity() >= 10
}

// take consumes one prefetched unit. It returns false if none is left or the units have expired.
func (s *prefetched) take(now time.Duration) (Decision, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.takeLocked(now)
}

// takeLocked is like take, but the caller must hold s.mu.
func (s *prefetched) takeLocked(now time.Duration) (Decision, bool) {
	if !s.stock.Take(1, now) {
		return Decision{}, false
	}
	s.stock.Use(1)
	d := s.decision
	d.Granted, d.Source = 1, Prefetched
	d.Remaining += s.stock.Units()
	d.Reset = max(d.Reset-(now-s.stock.Since()), 0)
	return d, true
}

// prefetchedFor returns the prefetch state of q, and creates it if needed.
func (c *Client) prefetchedFor(q *decisionKey) *prefetched {
	if s := c.prefetched.get(q); s != nil {
		return *s
	}
	s := new(prefetched)
	c.prefetched.put(q, s)
	return s
}

// fill requests one unit for the current call and a batch for later calls. If a prefetch for the
// key is already in flight, fill waits for it once and tries to use one of its units.
func (c *Client) fill(ctx context.Context, s *prefetched, q *decisionKey, now time.Duration) (Decision, error) {
	ctx, cancel := context.WithTimeout(ctx, c.options.Timeout)
	defer cancel()
	s.mu.Lock()
	// Check again for prefetched units, because another caller may have just fetched some.
	if d, ok := s.takeLocked(now); ok {
		s.mu.Unlock()
		return d, nil
	}
	if filling := s.filling; filling != nil {
		s.mu.Unlock()
		select {
		case <-filling:
		case <-ctx.Done():
		}
		now = c.now()
		if d, ok := s.take(now); ok {
			return d, nil
		}
		if d, hit, _ := c.cachedDenial(q, callOptions{cost: 1}, now); hit {
			return d, nil
		}
		return c.askServer(ctx, q, callOptions{cost: 1}, now)
	}
	filling := make(chan struct{})
	s.filling = filling
	// Units left from the previous prefetch have expired, so remove and refund them.
	bucket, left := Bucket{Key: q.subject, Limit: q.limit}, s.stock.Drain(s.stock.Since())
	extra := s.stock.Batch(q.limit.capacity(), now)
	s.mu.Unlock()
	if left > 0 {
		c.tasks.Go(func() { c.refundUnused(bucket, left) })
	}

	d, err := c.askServer(ctx, q, callOptions{cost: 1 + extra, atMost: extra > 0}, now)

	s.mu.Lock()
	if err == nil && d.Allowed {
		s.stock.Begin(now)
		s.stock.Add(now, d.Granted-1, now)
		s.stock.Use(1)
		s.decision = d
		d.Remaining += s.stock.Units()
		d.Granted = 1
	}
	s.filling = nil
	taken := s.stock.Units()
	s.mu.Unlock()
	close(filling)
	if taken > 0 {
		time.AfterFunc(stock.Lifetime, func() {
			c.tasks.Go(func() { c.refundUnused(bucket, s.drain(now)) })
		})
	}
	return d, err
}

// drain removes the unused units of the prefetch sent at the time filled, and returns their number.
func (s *prefetched) drain(filled time.Duration) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stock.Drain(filled)
}

// drainAll is like drain for the last prefetch.
func (s *prefetched) drainAll() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stock.Drain(s.stock.Since())
}

func (c *Client) refundUnused(bucket Bucket, units int64) {
	if units == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), c.options.Timeout)
	defer cancel()
	// A failed refund only leaves units charged, so the limit still holds.
	_, _ = c.Refund(ctx, bucket, units)
}

// refundAllUnused refunds the prefetched units of all keys and waits for the replies.
func (c *Client) refundAllUnused() {
	var refunds sync.WaitGroup
	for i := range c.prefetched.cells {
		if e := c.prefetched.cells[i].Load(); e != nil {
			if left := e.value.drainAll(); left > 0 {
				refunds.Go(func() { c.refundUnused(Bucket{Key: e.key.subject, Limit: e.key.limit}, left) })
			}
		}
	}
	refunds.Wait()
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
