// Package buckets is the work on buckets that decides no request: it finds a bucket by its name, reads its usage and
// its bill, lists those of a policy, and refunds, pauses or resets it. It reaches the buckets on all nodes through
// the operations of package owner.
//
// A method with a context waits for the owners. The RESP server must not wait, so it takes the Operations of a Reset,
// a Refund, an Explanation or a UsageQuery to its decide.Pipeline, and then reads the results.
//
// All times are Unix nanoseconds, and all durations are nanoseconds, unless a name ends in MS.
// This package is not part of the API, and may change in any release.
package buckets

import (
	"context"
	"sync"
	"time"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
)

const millisecond = int64(time.Millisecond)

// Service is safe for concurrent use. It has no fallback: if an owner does not answer, it says so.
type Service struct {
	engine   *decide.Engine
	cfg      decide.Config
	domains  func() *envoyconfig.Set
	listings sync.Pool // idle *listing values
}

// New returns the Service of an engine. domains returns Envoy's domains, and may be nil.
func New(engine *decide.Engine, domains func() *envoyconfig.Set) *Service {
	return &Service{engine: engine, cfg: engine.Config(), domains: domains}
}

// prepare validates a request, and returns a copy with the current time.
func (s *Service) prepare(about *policy.Request) (*policy.Request, error) {
	prepared := new(policy.Request)
	if err := s.engine.ValidateCheck(prepared, about, limit.Request{}); err != nil {
		return nil, err
	}
	prepared.Now = s.cfg.Clock()
	// A starting node may not know all policies yet, which must not look like a mistake of the client.
	return prepared, s.engine.Ready()
}

// identify is prepare with the client's record, and also returns the policies.
func (s *Service) identify(about *policy.Request) (*policy.View, *policy.Request, error) {
	about, err := s.prepare(about)
	if err != nil {
		return nil, nil, err
	}
	view := s.engine.Policies()
	_, err = decide.Identify(view, about)
	return view, about, err
}

// ask executes one operation, whose results are valid unless there is an error.
func (s *Service) ask(ctx context.Context, op owner.Operation) error {
	if err := s.engine.Ask(ctx, op); err != nil {
		return err
	}
	return op.Result().Err
}
