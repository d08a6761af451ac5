package rlserver

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/request/attrcost"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/ops/buckets"
	"github.com/rlserver/rlserver/policy"
)

// The kinds of errors, for errors.Is. A denial is not an error.
var (
	// ErrClosed means that the server has stopped.
	ErrClosed = errors.New("rlserver has stopped")
	// ErrInvalid means that an argument is out of range. The text names it.
	ErrInvalid = decide.ErrInvalid
	// ErrNotExecuted means that the request did not reach its bucket. A retry is safe. If a Check has
	// already charged buckets on other nodes, it gives those units back. They stay charged if the
	// give-back message is lost.
	ErrNotExecuted = decide.ErrNotExecuted
	// ErrOutcomeUnknown means that the request may have been charged. A retry can charge it twice.
	ErrOutcomeUnknown = decide.ErrOutcomeUnknown
)

// Limit is the limit of one key. With limit.Concurrency, Window is the lease: the time after which
// a reservation that is not renewed loses its units.
type Limit struct {
	Units     int64           // earned per Window, 1 to 10^12; errors call it "limit"
	Window    time.Duration   // 1 ms to 366 days, in whole milliseconds
	Burst     int64           // the most units that can be used at once; 0 means Units; limit.Concurrency needs 0
	Algorithm limit.Algorithm // the zero value is limit.TokenBucket
}

func (l Limit) spec() limit.Spec {
	return limit.Spec{Limit: l.Units, Window: int64(l.Window), Burst: l.Burst, Algorithm: l.Algorithm}
}

// Request describes a request for the policies. Only Client is required.
type Request struct {
	Client   string
	Tier     string
	Endpoint string            // such as "POST /login"
	Attrs    map[string]string // at most 16

	// URI replaces Endpoint with what a visitor sent, such as "POST /Login/?next=x", or only the
	// target. It is normalized and matched loosely, as in forward-auth.
	URI string
	// Address is the visitor's IP address, with or without a port. It sets the attribute "address",
	// which is matched in full and counted by /64 for IPv6. So is a Client that is the same address.
	Address string
	// APIKey is the secret that the caller has presented. If a record has that key, the record's name
	// replaces Client. Any other key is ignored, so this is no authentication.
	APIKey string

	keyHash *policy.KeyHash // stands for APIKey in a reservation
}

// Decision is the result of Allow, Check or a reservation.
type Decision struct {
	Allowed   bool
	Granted   int64 // units granted: the cost, possibly less with AtMost, or 0 if denied
	Limit     int64 // the bucket's capacity
	Remaining int64 // units left after this request

	// Wait is the time until a denied request would be allowed, or Never. With
	// limit.LeakyBucket, an allowed request should be delayed by Wait.
	Wait time.Duration
	// Reset is the time until the bucket is full. For a block, it equals Wait.
	Reset time.Duration

	// Policy is the matching policy with the most restrictive decision, which the other fields
	// describe. It is nil for Allow, and if no policy matched. The caller must not change it.
	Policy *policy.Policy
	Source Source
}

// Never is the Wait of a request that costs more than the bucket's capacity, or that a
// permanent policy blocks.
const Never time.Duration = -1

// Source is the origin of a Decision.
type Source uint8

// The sources. A standalone node always reports SourceOwner.
const (
	SourceOwner       = Source(decide.SourceOwner)       // the node that owns the buckets
	SourceDenialCache = Source(decide.SourceDenialCache) // a denial by the owner within the last second
	SourceFallback    = Source(decide.SourceFallback)    // the bucket's owner did not answer; --on-error or ONERROR decided
)

// Option changes what Allow, Check, Reserve or ReserveCheck asks for.
type Option func(callOptions) callOptions

type callOptions struct {
	req       limit.Request
	ownCost   bool // req.Cost wins over a price even if it is 1
	attrCosts *attrcost.List
}

// Cost sets the units that the request takes, from 0 to 10^12. The default is 1, or the
// request's price for the policies that count prices.
func Cost(units int64) Option {
	return func(o callOptions) callOptions { o.req.Cost, o.ownCost = units, true; return o }
}

// AttrCost sets the cost for the policies whose Cost is name, such as "tokens". Other
// policies still charge the cost of the call. It overrides that name in Request.Attrs.
// Pass it to Check, ReserveCheck or Reservation.Settle.
func AttrCost(name string, units int64) Option {
	return func(o callOptions) callOptions { o.attrCosts = o.attrCosts.With(name, units); return o }
}

// AtMost grants as many units of the cost as are available, instead of all or none.
func AtMost() Option { return func(o callOptions) callOptions { o.req.AtMost = true; return o } }

// Peek calculates the decision without charging it.
func Peek() Option { return func(o callOptions) callOptions { o.req.Peek = true; return o } }

func newCallOptions(cost int64, options []Option) callOptions {
	return callOptions{req: limit.Request{Cost: cost}}.with(options)
}

func (o callOptions) with(options []Option) callOptions {
	for _, option := range options {
		o = option(o)
	}
	return o
}

// Allow decides a request with the bucket of key, and charges it if it is allowed. It shares that
// bucket with RL.ALLOW. In a cluster, it waits for the node that owns the key. If that node does
// not answer in time, normally 100 ms, the fallback set by --on-error decides. If ctx ends before
// that, Allow returns an error instead.
func (s *Server) Allow(ctx context.Context, key string, l Limit, options ...Option) (Decision, error) {
	return s.allow(ctx, key, l, newCallOptions(1, options))
}

func (s *Server) allow(ctx context.Context, key string, l Limit, o callOptions) (Decision, error) {
	if err := o.attrCosts.Validate(false, ErrInvalid); err != nil {
		return Decision{}, err
	}
	if !s.calls.begin() {
		return Decision{}, ErrClosed
	}
	defer s.calls.end()
	b := s.buffers.Get().(*requestBuffer)
	defer s.release(b)
	result, err := s.engine.Allow(ctx, b.copy(key), l.spec(), o.req)
	return newDecision(&result, o.req), err
}

// Pause lets no request for key start for the given time, as RL.ALLOW with PAUSE does. length is rounded up to
// milliseconds, and must be at most 366 days. l must be a token or leaky bucket. The result is a denial with the
// Wait for one unit. Pause has no fallback, and is safe to repeat after an error. With a length of 0 or less, it is a peek.
func (s *Server) Pause(ctx context.Context, key string, l Limit, length time.Duration) (Decision, error) {
	if !s.calls.begin() {
		return Decision{}, ErrClosed
	}
	defer s.calls.end()
	d, err := s.buckets.Pause(ctx, []byte(key), l.spec(), int64(max(length, 0)))
	return newDecision(&decide.Result{Decision: d}, buckets.NoPause()), err
}

// Check is like Allow, but uses the policies that match r, as RL.CHECK does. It charges
// the buckets of all policies that apply, or none. If no policy matches, the request is allowed.
func (s *Server) Check(ctx context.Context, r Request, options ...Option) (Decision, error) {
	return s.check(ctx, &r, newCallOptions(1, options))
}

func (s *Server) check(ctx context.Context, r *Request, o callOptions) (Decision, error) {
	if err := o.attrCosts.Validate(true, ErrInvalid); err != nil {
		return Decision{}, err
	}
	if !s.calls.begin() {
		return Decision{}, ErrClosed
	}
	defer s.calls.end()
	b := s.buffers.Get().(*requestBuffer)
	defer s.release(b)
	if err := b.fill(r, o.attrCosts); err != nil {
		return Decision{}, err
	}
	b.request.About.OwnCost = o.ownCost
	result, err := s.engine.Check(ctx, &b.request.About, o.req)
	return newDecision(&result, o.req), err
}

// Usage is how much a client has used of one policy. All counts are in units.
type Usage struct {
	Policy    *policy.Policy // the caller must not change it
	Limit     int64          // the bucket's capacity with Granted, but without an overage; 0 for a block
	Used      int64          // can exceed Limit, for example after a change to a smaller plan
	Remaining int64          // of Limit
	Reset     time.Duration  // as in Decision; for an unused fixed window, the time until it ends
	Granted   int64          // set by Server.Grant

	// These are zero unless the policy has fixed windows.
	Start, End time.Time
	Over       int64 // the used units that are not included

	// Per has the values other than the client that select the bucket, such as "model=small". Only AllUsage sets it.
	Per string
}

// Usage lists the policies that apply to r, as RL.USAGE does. It charges nothing. If the owner of a
// bucket does not answer, the error is ErrNotExecuted.
func (s *Server) Usage(ctx context.Context, r Request) ([]Usage, error) {
	return s.usage(ctx, &r, decide.UsageOptions{})
}

// AllUsage is like Usage, but lists the blocks of r and each of the client's own buckets, whatever the endpoint.
func (s *Server) AllUsage(ctx context.Context, r Request) ([]Usage, error) {
	return s.usage(ctx, &r, decide.UsageOptions{All: true})
}

func (s *Server) usage(ctx context.Context, r *Request, options decide.UsageOptions) ([]Usage, error) {
	if !s.calls.begin() {
		return nil, ErrClosed
	}
	defer s.calls.end()
	b := s.buffers.Get().(*requestBuffer)
	defer s.release(b)
	if err := b.fill(r, nil); err != nil {
		return nil, err
	}
	rows, err := s.buckets.Usage(ctx, &b.request.About, options)
	var all []Usage
	for _, u := range rows {
		row := Usage{
			Policy: &u.Rule.Policy, Limit: u.Limit, Used: u.Used, Remaining: u.Remaining,
			Reset: waitOf(u.ResetMS), Granted: u.Granted, Per: u.Per,
		}
		if p := u.Period; p != nil {
			row.Start, row.End, row.Over = time.UnixMilli(p.StartMS), time.UnixMilli(p.EndMS), p.Over
		}
		all = append(all, row)
	}
	return all, err
}

// waitOf converts a time in milliseconds, of which -1 means Never.
func waitOf(ms int64) time.Duration { return max(time.Duration(ms)*time.Millisecond, Never) }

func newDecision(r *decide.Result, req limit.Request) Decision {
	d := Decision{
		Allowed: r.Allowed > 0, Granted: r.Allowed, Limit: r.Limit, Remaining: r.Remaining, Source: Source(r.Source),
		Wait: waitOf(r.WaitMS), Reset: waitOf(r.ResetMS),
	}
	if d.Allowed && !req.AtMost {
		d.Granted = req.Cost
	}
	if r.Rule != nil {
		d.Policy = &r.Rule.Policy
	}
	return d
}

// requestBuffer turns the strings of a call into bytes without allocating.
type requestBuffer struct {
	bytes   []byte
	request decide.Request
}

func (b *requestBuffer) copy(s string) []byte {
	from := len(b.bytes)
	b.bytes = append(b.bytes, s...)
	return slices.Clip(b.bytes[from:])
}

// fill converts r to b.request, which uses b's memory. Each AttrCost option in costs
// becomes an attribute, and replaces an attribute of r with the same name.
func (b *requestBuffer) fill(r *Request, costs *attrcost.List) error {
	about := &b.request.About
	about.Client, about.Tier, about.Endpoint = b.copy(r.Client), b.copy(r.Tier), b.copy(r.Endpoint)
	about.APIKey, about.KeyHash = b.copy(r.APIKey), r.keyHash
	for name, value := range r.Attrs {
		if costs.Find(name) == nil {
			about.Attrs = append(about.Attrs, policy.RequestAttr{Name: b.copy(name), Value: b.copy(value)})
		}
	}
	for name, units := range costs.All {
		value := strconv.FormatInt(units, 10)
		about.Attrs = append(about.Attrs, policy.RequestAttr{Name: b.copy(name), Value: b.copy(value)})
	}
	b.request.URI, b.request.Address = b.copy(r.URI), b.copy(r.Address)
	return b.request.ApplyVisitor()
}

// maxPooledBytes keeps the buffers of oversized requests out of the pools.
const maxPooledBytes = 64 << 10

func (s *Server) release(b *requestBuffer) {
	if cap(b.bytes) <= maxPooledBytes {
		b.bytes = b.bytes[:0]
		b.request.Reset()
		s.buffers.Put(b)
	}
}
