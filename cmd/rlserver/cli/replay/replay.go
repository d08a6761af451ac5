// Package replay shows from an access log whom limits would have denied. It reads each request as
// forward-auth does, and decides it with the server's engine on the log's clock.
package replay

import (
	"context"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"time"

	"github.com/rlserver/rlserver/cmd/rlserver/cli/accesslog"
	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/request/apikey"
	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/internal/request/label"
	"github.com/rlserver/rlserver/policy"
)

// Options configures Run.
type Options struct {
	accesslog.Options

	Policies   []*policy.Rule
	Records    *policy.Records // may be nil
	ExactPaths bool            // as paths=exact of forward-auth
	Candidates bool            // try candidate limits even if there are policies
	Top        int             // the length of each list of clients or endpoints

	Progress func(requests int64, reached time.Time) // is called now and then; may be nil
}

const progressEvery = 1 << 16 // requests

// client is all that a replay remembers of a client, besides the buckets of policies.
type client struct {
	requests, denied, shadowDenied int64

	policies []policyUse
	windows  *[len(windows)]clientWindow // nil without candidates
}

type replay struct {
	*Options

	view       *policy.View
	policies   *policyRun  // nil without policies
	candidates *candidates // nil unless they are tried

	req         decide.Request
	clients     map[string]*client
	endpoints   frequent
	requests    timeline
	first, last int64
	identified  bool  // some request had a record
	private     int64 // requests from a private address
	lastPrivate netip.Addr
	relayed     int64 // requests with Entry.Relayed
	lastRelay   netip.Addr

	refused      int64
	firstRefused *accesslog.Problem
}

// Run replays at least one file.
func Run(ctx context.Context, files []accesslog.File, o *Options) (*Report, error) {
	r := &replay{
		Options: o,
		view:    new(policy.View).Set(o.Policies...).WithRecords(o.Records),
		clients: map[string]*client{},
		first:   math.MaxInt64,
	}
	if len(o.Policies) > 0 {
		r.policies = newPolicyRun(r.view)
	}
	if len(o.Policies) == 0 || o.Candidates {
		r.candidates = newCandidates()
	}
	reading := o.Options
	reading.KeepQuery = slices.ContainsFunc(o.Policies, (*policy.Rule).ReadsQuery)
	summary, err := accesslog.Read(ctx, files, &reading, r.add)
	if err != nil {
		return nil, err
	}
	return r.report(summary), nil
}

func (r *replay) add(e *accesslog.Entry) {
	if e.Restart && r.policies != nil {
		r.policies.restart()
	}
	if e.Restart && r.candidates != nil {
		r.candidates.endRuns(r.clients)
	}
	r.first = min(r.first, e.Time)
	r.last = max(r.last, e.Time)
	r.requests.add(e.Time)
	if e.Address.IsPrivate() || e.Address.IsLoopback() {
		r.private++
		r.lastPrivate = e.Address
	}
	if e.Relayed && e.Address.IsValid() {
		r.relayed++
		r.lastRelay = e.Address
	}
	if r.requests.total%progressEvery == 0 && r.Progress != nil {
		r.Progress(r.requests.total, time.Unix(0, e.Time).UTC())
	}
	if err := r.decide(e); err != nil {
		if r.refused++; r.refused == 1 {
			r.firstRefused = &accesslog.Problem{Place: e.Place, Reason: err.Error()}
		}
	}
}

// decide counts a request. An error says why forward-auth would refuse it.
func (r *replay) decide(e *accesslog.Entry) error {
	if err := r.describe(e); err != nil {
		return err
	}
	about := &r.req.About
	if len(about.APIKey) > apikey.Max {
		return fmt.Errorf("the words of the API key have over %d bytes", apikey.Max)
	}
	found, err := r.view.Recognize(about)
	if err != nil {
		return err
	}
	r.identified = r.identified || found
	about.APIKey = nil // the engine need not hash it again
	c := r.clients[string(about.Client)]
	if c == nil {
		c = &client{}
		r.clients[string(about.Client)] = c
	}
	c.requests++
	r.endpoints.add(label.Replace([]byte("endpoint"), about.Endpoint, label.Stem))
	if r.candidates != nil {
		r.candidates.add(c, e.Time)
	}
	if r.policies == nil {
		return nil
	}
	return r.policies.decide(about, c, e.Time)
}

// describe sets r.req to the request of e.
func (r *replay) describe(e *accesslog.Entry) error {
	r.req.Reset()
	v := decide.Visitor{Address: e.Address, Host: e.Host}
	var attrs []string
	if named := e.Named; named != nil {
		v.Client = named.Client
		v.Unverified = r.Fields.HasAPIKey()
		v.APIKey = named.APIKey
		v.Tier = named.Tier
		attrs = named.Attrs
	}
	if r.Records == nil && httprate.APIKey(v.APIKey) != "" {
		v.Client = fmt.Sprintf("key:%.16s", httprate.Hash(apikey.Likely(v.APIKey)))
	}
	keep := func(text string) []byte { return []byte(text) }
	r.req.SetVisitor(&v, keep)
	for i, value := range attrs {
		if value != "" {
			r.req.AddVisitorAttr(r.Fields.Attrs[i], value, keep)
		}
	}
	return r.req.SetTarget(e.Method, e.Target, !r.ExactPaths)
}
