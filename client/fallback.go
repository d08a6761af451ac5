package client

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rlserver/rlserver/client/internal/uri"
	"github.com/rlserver/rlserver/internal/base/address"
)

// Fallback selects how the client decides when no server answers.
type Fallback uint8

// The fallback modes.
const (
	AsConfigured Fallback = iota // use the policy's OnError if set, otherwise Options.Fallback
	Local                        // enforce limit / FleetSize in this Client; allow if the limit is unknown
	Open                         // allow the request without charging it
	Closed                       // deny the request
	Fail                         // return ErrUnavailable instead of a decision
)

// closedWait is the Wait of a fallback denial when no bucket can provide a real one.
const closedWait = 100 * time.Millisecond

// shareWait is the longest Wait that follows from this client's share alone, which counts only during the outage.
const shareWait = time.Second

// fallBack decides locally after the request to the server failed with err. It returns an error for
// invalid arguments, a refusal, a closed client, a canceled ctx and the Fail mode. The localCharge is nil
// unless the Local fallback allowed a reservation.
func (c *Client) fallBack(ctx context.Context, q *decisionKey, opts callOptions, now time.Duration, err error) (Decision, *localCharge, error) {
	switch {
	case errors.Is(err, ErrInvalid), errors.Is(err, ErrAccess):
		return Decision{}, nil, err
	case c.ctx.Err() != nil:
		return Decision{}, nil, ErrClosed
	case errors.Is(ctx.Err(), context.Canceled):
		return Decision{}, nil, ctx.Err()
	}
	q = c.policyCache.withKnownKey(q, opts.apiKey, now)
	policy, fallback := c.fallbackFor(q, opts)
	if fallback == Fail {
		return Decision{}, nil, err
	}
	if d, blocked := c.policyCache.blocks.lookup(q, now); blocked && !policy.exempt {
		d.Source, d.Cause = FellBack, err
		return d, nil, nil
	}
	limit := policy.limit
	d := Decision{
		Limit: limit.capacity(), Units: limit.Units, Window: limit.Window,
		Policy: policy.name, Version: policy.version, Source: FellBack, Cause: err,
	}
	if opts.withAlgo && q.policies {
		d.Algorithm = limit.Algorithm
	}
	var charge *localCharge
	switch {
	case fallback == Closed:
		d.Wait, d.Reset = closedWait, closedWait
	case fallback == Open || limit.Units == 0:
		d.Allowed, d.Granted, d.Remaining = true, opts.cost, d.Limit
	default:
		charge = c.local.charge(&d, q, &policy, opts, now)
	}
	d.Busy = opts.withAlgo && policy.isFairAmongClients() && !d.Allowed && d.Wait != Never
	return d, charge, nil
}

// fallbackFor returns the limit and the fallback mode that apply to q.
func (c *Client) fallbackFor(q *decisionKey, opts callOptions) (cachedPolicy, Fallback) {
	policy := cachedPolicy{limit: q.limit}
	if q.policies {
		policy = *c.policyCache.lookup(q, c.now())
	}
	if policy.name == "" && opts.query != "" {
		policy = *c.policyCache.findSelected(q, c.now())
	}
	if policy.exempt && opts.fallback == Closed {
		policy = cachedPolicy{} // a denial by a policy without units would look like a block
	}
	return policy, cmp.Or(opts.fallback, policy.fallback, c.options.Fallback)
}

// maxLocalKeys limits the keys of the Local fallback, to about 25 MB of memory with one limit each.
const maxLocalKeys = 1 << 16

// unitRounding keeps times that were rounded to nanoseconds from making a count of units wrong by one.
const unitRounding = 1e-6

// localLimiter implements the Local fallback with in-process token buckets. Each bucket starts full
// and enforces the limit divided by the fleet size.
// The limit includes its overage, but no grant. Other processes' reservations are unknown.
type localLimiter struct {
	fleetSize int64

	mu   sync.Mutex
	keys map[decisionKey]*localKey // without their limits
}

// decide applies this client's share of limit (the limit divided by the fleet size) to the local
// bucket q, and stores the result in d.
func (s *localLimiter) decide(d *Decision, q decisionKey, limit Limit, opts callOptions, now time.Duration) {
	capacity := limit.capacity()
	burst := max(1, capacity/s.fleetSize)
	unit := s.refillTime(limit)
	d.Limit = burst

	s.mu.Lock()
	defer s.mu.Unlock()
	key, b := s.bucket(q, limit, now)
	pause := key.pausedUntil - now
	debt := max(0, b.fullAt-now, pause) // the time until the bucket is full
	free := max(0, int64(float64(burst)-float64(debt)/unit+unitRounding))
	if pause > 0 && limit.Algorithm != LeakyBucket {
		free = 0
	}
	cost := opts.cost
	if opts.atMost {
		cost = min(cost, max(free, 1))
	}
	switch {
	case cost > capacity:
		d.Wait = Never
	case cost > burst:
		d.Wait = closedWait
	case cost > free:
		wait := debt - nanoseconds(float64(burst-cost)*unit)
		d.Wait = roundUp(max(min(wait, shareWait), s.certainWait(limit, wait), pause))
	default:
		d.Allowed, d.Granted = true, cost
		if limit.Algorithm == LeakyBucket {
			d.Wait = roundUp(debt)
		}
		debt += nanoseconds(float64(cost) * unit)
		free -= cost
		if !opts.peek && cost > 0 {
			b.fullAt = now + debt
		}
	}
	d.Remaining = free
	if limit.Algorithm != LeakyBucket { // a queue really lasts until its reset
		debt = max(min(debt, shareWait), s.certainWait(limit, debt))
	}
	d.Reset = max(roundUp(debt), d.Wait)
}

// certainWait returns how much of a wait for this client's share also holds for the whole limit. That is
// known only if the share has the whole capacity: without a fleet, or with a capacity of one unit.
func (s *localLimiter) certainWait(limit Limit, wait time.Duration) time.Duration {
	if s.fleetSize > 1 && limit.capacity() > 1 {
		return 0
	}
	// A fleet of 3 refills a limit of 1 per hour in 3 hours, which is 2 hours later than the server.
	later := float64(limit.Window) * float64(s.fleetSize-1) / float64(limit.Units)
	return wait - nanoseconds(later)
}

// refillTime returns the nanoseconds in which this client's share of limit refills one unit.
func (s *localLimiter) refillTime(limit Limit) float64 {
	return float64(limit.Window) * float64(s.fleetSize) / float64(limit.Units)
}

// nanoseconds converts n to a duration, capped at about 73 years so that sums cannot overflow.
func nanoseconds(n float64) time.Duration { return time.Duration(min(n, math.MaxInt64/4)) }

// roundUp rounds d up to whole milliseconds, the resolution of server replies.
func roundUp(d time.Duration) time.Duration {
	return (d + time.Millisecond - 1).Truncate(time.Millisecond)
}

// cachedPolicy holds the fields of a policy that a fallback needs.
type cachedPolicy struct {
	name       string
	version    int64
	limit      Limit // zero if the policy is unknown, or an exemption
	exempt     bool
	reach      reach
	conditions []condition // those that a record can make a request meet
	readsHost  bool
	scope      string // empty for the default scope
	priority   int64
	kind       string // limits of the default scope replace each other only within a kind
	endpoint   bool   // the policy has one
	bucket     string // empty for the policy's name
	per        string
	fair       string
	prefix4    int
	prefix6    int
	cost       string // name of the attribute that holds the cost; may be empty
	fallback   Fallback
	expires    time.Duration // Client.now at which a temporary policy ends; 0 for a permanent one
}

func (r *cachedPolicy) expired(now time.Duration) bool { return r.expires != 0 && now >= r.expires }

// isFairAmongClients reports whether the server calls the policy's denials busy.
func (r *cachedPolicy) isFairAmongClients() bool {
	perClient := r.per == "" || slices.Contains(strings.Split(r.per, ","), "client")
	return r.fair != "" && !perClient
}

// bucketKey returns the key of the local bucket to charge for q. For a policy, the key consists of
// the bucket's name and the values of its PER attributes. It never depends on the API key: the client
// cannot be sure that a record has the key, and an invented one must not get a bucket.
func (r *cachedPolicy) bucketKey(q *decisionKey) decisionKey {
	if !q.policies {
		return *q
	}
	packed := appendPacked(nil, cmp.Or(r.bucket, r.name))
	for name := range strings.SplitSeq(r.per, ",") {
		name = q.counted(name)
		value, found := q.value(name)
		switch {
		case !found:
			value = q.subject // the client's record has the value, or it is a part of the URI, which a visitor can invent
		case name == "endpoint":
			if q.asSent {
				value = uri.Shortest(value)
			}
			value = uri.Folded(value)[0] // a visitor must not get a bucket for each spelling
		case name == address.Attr:
			value = cmp.Or(q.network(), value) // the address may be among Request.Attrs
		}
		packed = appendPacked(packed, r.group(q, value))
	}
	return decisionKey{subject: string(packed), policies: true}
}

// group returns the network in which PREFIX4 or PREFIX6 counts a PER value of q, or else the value.
func (r *cachedPolicy) group(q *decisionKey, value string) string {
	if r.prefix4 == 0 && r.prefix6 == 0 {
		return value
	}
	text := value
	if value == q.network() {
		text = q.address()
	}
	if network, ok := address.ParseRange(text); ok {
		if network, ok = address.Group(network, r.prefix4, r.prefix6); ok {
			return network.String()
		}
	}
	return value
}
