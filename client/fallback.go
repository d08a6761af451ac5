package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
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
	if d, blocked := c.policyCache.lookupBlock(q, now); blocked && !policy.exempt {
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
		policy = *cmp.Or(findMatch(c.policyCache.selected, q.withoutAPIKey(), c.now()), &cachedPolicy{})
	}
	if policy.exempt && opts.fallback == Closed {
		policy = cachedPolicy{} // a denial by a policy without units would look like a block
	}
	return policy, cmp.Or(opts.fallback, policy.fallback, c.options.Fallback)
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

// costOf returns the units that the policy charges for a call: the value of the policy's cost
// attribute if the call has one, and otherwise the call's own cost.
func (r *cachedPolicy) costOf(q *decisionKey, opts callOptions) int64 {
	if r.cost == "" {
		return opts.cost
	}
	if cost := opts.attrCosts.Find(r.cost); cost != nil {
		return cost.Units
	}
	value, _ := q.value(r.cost)
	if units, err := strconv.ParseUint(value, 10, 64); err == nil {
		return int64(min(units, maxUnits))
	}
	return opts.cost
}
