package buckets

import (
	"context"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/limit"
)

// NoPause returns the request that stands for a pause of 0. Owners of every release can decide it.
func NoPause() limit.Request { return limit.Request{Cost: 1, Peek: true} }

// NewPause returns the operation for a valid length above 0, which it rounds up to milliseconds.
func (s *Service) NewPause(key []byte, spec limit.Spec, length int64) *owner.Pause {
	op := &owner.Pause{Bucket: owner.OfKey(key), Length: (length + millisecond - 1) / millisecond * millisecond}
	op.Ref.Spec = spec
	return op
}

// Pause pauses the bucket of key for length nanoseconds; see limit.Pause.
func (s *Service) Pause(ctx context.Context, key []byte, spec limit.Spec, length int64) (d limit.Decision, err error) {
	if spec, err = s.engine.ValidateAllow(key, spec, limit.Request{}); err != nil {
		s.engine.CountError(err)
		return d, err
	}
	if err := spec.CheckPause(length); err != nil {
		return d, decide.Errorf(decide.ErrInvalid, "%w", err)
	}
	if length == 0 {
		result, err := s.engine.Allow(ctx, key, spec, NoPause())
		return result.Decision, err
	}
	op := s.NewPause(key, spec, length)
	if err := s.ask(ctx, op); err != nil {
		return d, err
	}
	return op.Decision, nil
}
