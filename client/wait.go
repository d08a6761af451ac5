package client

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
)

// askAgainAfter is the longest sleep of a denied call. It holds up later calls, so it must notice a reset.
const askAgainAfter = time.Second

// Wait blocks until limit allows a request for key, and charges it. It also waits out the delay of a
// LeakyBucket, so the request may start as soon as Wait returns without an error. Once a call is denied,
// this Client's later calls for the same key and limit wait behind it, so a high cost is not starved.
//
// If the wait is known to pass the deadline of ctx, Wait fails at once with an error that wraps
// context.DeadlineExceeded, and Decision.Wait is the least time that it would have taken. A cost
// above the bucket's capacity is ErrInvalid.
//
// While no server answers, Wait goes on waiting, whatever Options.Fallback is. Only the option
// OnError changes that. Prefetch has no effect, because prefetched units would pass during a pause.
//
// A denied call asks again after the denial's wait, or after a second if that is sooner. Without an answer,
// it asks every 100 ms. Denied calls pass in the order of their first denials, even if a later call's lower
// cost would fit. There is no order between Clients, between different requests that share a bucket, or while
// no server answers. Allow and Check are never held up.
//
// With a LeakyBucket, a canceled call cannot give its place in the queue back. So a call with a deadline peeks
// first, and takes no place if the queue is too long. After its delay, Wait peeks for a pause that began
// meanwhile, and then waits for a new place. It finds only a pause whose rest is longer than a full queue,
// which takes Burst * Window / Units.
func (c *Client) Wait(ctx context.Context, key string, limit Limit, options ...Option) (Decision, error) {
	if err := limit.validate(); err != nil {
		return Decision{}, err
	}
	return c.wait(ctx, &decisionKey{subject: key, limit: limit}, callOptions{cost: 1}.with(options))
}

// WaitCheck is like Wait, but takes the limits from the server's policies that match request. It charges all of
// them or none. To wait for one request and 4,000 tokens, pass AttrCost("tokens", 4000). Calls wait behind each
// other if their requests are equal. A block that does not expire is ErrBlocked.
// A cost in Request.Attrs makes requests unequal, so pass it with AttrCost. With a deadline, WaitCheck
// always peeks first, because a policy may be a leaky bucket.
func (c *Client) WaitCheck(ctx context.Context, request Request, options ...Option) (Decision, error) {
	q, err := requestKey(request)
	if err != nil {
		return Decision{}, err
	}
	return c.wait(ctx, &q, request.callOptions(1).with(options))
}

func (c *Client) wait(ctx context.Context, q *decisionKey, opts callOptions) (Decision, error) {
	opts.prefetch = false
	opts.fallback = cmp.Or(opts.fallback, Closed)
	if err := cmp.Or(q.validate(opts), ctx.Err()); err != nil {
		return Decision{}, err
	}
	for {
		d, err := c.takePermit(ctx, q, opts)
		if err != nil || d.Wait == 0 {
			return d, err
		}
		if err := c.sleep(ctx, d.Wait, nil); err != nil {
			return Decision{}, errors.Join(err, d.Cause)
		}
		ready := q.policies || !c.paused(ctx, q) // only a key can be paused
		if err := ctx.Err(); err != nil {
			return Decision{}, errors.Join(err, d.Cause)
		}
		if ready {
			d.Wait = 0
			return d, nil
		}
	}
}

// takePermit asks until the request is allowed, or waiting is futile.
func (c *Client) takePermit(ctx context.Context, q *decisionKey, opts callOptions) (Decision, error) {
	key := lineKey{decisionKey: *q, query: hashOf(opts.query)}
	turn, leave := c.lines.join(key, false)
	d, err := c.takeTurn(ctx, q, opts, turn)
	leave()
	if err != nil || d.Allowed {
		return d, err
	}
	turn, leave = c.lines.join(key, true)
	defer leave()
	for err == nil && !d.Allowed {
		if err := c.sleep(ctx, min(d.Wait, askAgainAfter), nil); err != nil {
			return Decision{}, errors.Join(err, d.Cause)
		}
		d, err = c.takeTurn(ctx, q, opts, turn)
	}
	return d, err
}

// awaitTurn peeks while it waits, so that a futile call fails without its turn. If no server answers, it returns
// early, because the call's own fallback may let it go.
func (c *Client) awaitTurn(ctx context.Context, q *decisionKey, opts callOptions, turn <-chan struct{}) (Decision, error) {
	for {
		select {
		case <-turn:
			return Decision{}, nil
		default:
		}
		d, unanswered := c.tryDecide(ctx, q, Peek()(opts), c.now())
		if unanswered != nil {
			return Decision{}, ctx.Err()
		}
		if d, err := refuseFutile(ctx, q.limit, d); err != nil {
			return d, err
		}
		if err := c.sleep(ctx, max(d.Wait, askAgainAfter), turn); err != nil {
			return Decision{}, err
		}
	}
}

// sleep ends early without an error if wake is closed.
func (c *Client) sleep(ctx context.Context, duration time.Duration, wake <-chan struct{}) error {
	select {
	case <-time.After(duration):
	case <-wake:
	case <-ctx.Done():
	case <-c.ctx.Done():
		return ErrClosed
	}
	return ctx.Err()
}

// takeTurn asks once in its turn, and returns an error if waiting is futile.
func (c *Client) takeTurn(ctx context.Context, q *decisionKey, opts callOptions, turn <-chan struct{}) (Decision, error) {
	if d, err := c.awaitTurn(ctx, q, opts, turn); err != nil {
		return d, err
	}
	// A place in a leaky bucket's queue cannot be given back. Callers that took one and left would keep the queue full.
	mayQueue := q.policies || q.limit.Algorithm == LeakyBucket
	if _, hurried := ctx.Deadline(); hurried && mayQueue {
		if d, err := c.tryDecide(ctx, q, Peek()(opts), c.now()); err == nil {
			if d, err = refuseFutile(ctx, q.limit, d); err != nil {
				return d, err
			}
		}
	}
	d, err := c.decide(ctx, *q, opts)
	if err != nil {
		return d, err
	}
	return refuseFutile(ctx, q.limit, d)
}

// refuseFutile returns d, or a denial and an error if d shows that the request cannot start in time.
func refuseFutile(ctx context.Context, limit Limit, d Decision) (Decision, error) {
	start := d.Wait
	if !d.Allowed && limit.Algorithm == LeakyBucket {
		start = max(start, d.Reset) // the whole queue comes first
	}
	switch {
	case d.Wait == Never && d.blocked():
		return d, fmt.Errorf("%w: %s", ErrBlocked, d.Policy)
	case d.Wait == Never && d.Policy != "":
		return d, fmt.Errorf("%w: the cost must be at most %d, the capacity of the policy %s", ErrInvalid, d.Limit, d.Policy)
	case d.Wait == Never:
		return d, fmt.Errorf("%w: Cost must be at most %d, the bucket's capacity", ErrInvalid, d.Limit)
	case !background.HasTime(ctx, start):
		d.Allowed = false
		d.Granted = 0
		d.Wait = start
		late := fmt.Errorf("rlserver client: no permit for %s: %w", start, context.DeadlineExceeded)
		return d, errors.Join(late, d.Cause)
	}
	return d, nil
}

// paused reports whether a leaky bucket is paused for longer than a full queue takes. A full queue has
// room after one unit's part of its length. Wait is rounded up to a millisecond. If no server answers,
// only this Client's own pauses count.
func (c *Client) paused(ctx context.Context, q *decisionKey) bool {
	d, err := c.askServer(ctx, q, callOptions{cost: 1, peek: true}, c.now())
	if err != nil {
		return c.local.paused(q, c.now())
	}
	return !d.Allowed && d.Wait-time.Millisecond > d.Reset/time.Duration(max(d.Limit, 1))
}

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
	opts := callOptions{cost: 1}
	if err := cmp.Or(limit.validate(), q.validate(opts)); err != nil {
		return err
	}
	if duration <= 0 {
		return nil
	}
	duration = roundUp(duration)
	err := c.command(ctx, "RL.ALLOW", key, append(q.arguments(opts), "PAUSE", formatWindow(duration))...).NonRedisError()
	if errors.Is(err, ErrInvalid) {
		return err
	}
	c.local.pause(q, duration, c.now())
	c.denials.remove(&q) // its wait is now too short
	c.discardPrefetched(key)
	return err
}

// lines orders the calls of Wait and WaitCheck, so that cheap calls cannot take the units for which a costly one
// waits. A call that was denied holds up all calls behind it. The other calls ask together, because one round trip
// after the other would keep a high limit from being reached.
type lines struct {
	mu     sync.Mutex
	places map[lineKey]*list.List // of *place; the first one of each list was denied, and has its turn
}

// lineKey is what a call asks, without its costs.
type lineKey struct {
	decisionKey
	query keyHash
}

type place struct {
	denied  bool
	turn    chan struct{} // closed when the call may ask
	element *list.Element // nil after the place has left its line
}

// join puts a call at the end of its line. The call must leave in the end.
func (l *lines) join(key lineKey, denied bool) (turn <-chan struct{}, leave func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	line := l.places[key]
	if line == nil {
		line = list.New()
		l.places[key] = line
	}
	p := &place{denied: denied, turn: make(chan struct{})}
	p.element = line.PushBack(p)
	if line.Len() == 1 {
		l.advance(key)
	}
	return p.turn, func() { l.leave(key, p) }
}

func (l *lines) leave(key lineKey, p *place) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p.element == nil {
		return
	}
	line := l.places[key]
	wasFirst := line.Front() == p.element
	line.Remove(p.element)
	if wasFirst {
		l.advance(key)
	}
}

// advance gives the turn to all places up to the first that was denied. Only that one stays in the line.
func (l *lines) advance(key lineKey) {
	line := l.places[key]
	for line.Len() > 0 {
		p := line.Front().Value.(*place)
		close(p.turn)
		if p.denied {
			return
		}
		line.Remove(p.element)
		p.element = nil
	}
	delete(l.places, key)
}
