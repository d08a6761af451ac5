package buckets

import (
	"cmp"
	"context"

	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/internal/owner"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// Refund returns up to units to a bucket of key, as RL.REFUND does. spec is zero, or has a valid limit and window.
func (s *Service) Refund(ctx context.Context, key []byte, spec limit.Spec, units int64) (*owner.Refund, error) {
	if err := decide.ValidateKey("key", key, s.cfg.MaxKey); err != nil {
		s.engine.CountError(err)
		return nil, err
	}
	return s.refund(ctx, owner.OfLimit(key, spec), units)
}

// RefundPolicy is like Refund, for the bucket that the named policy charges for the request about.
func (s *Service) RefundPolicy(ctx context.Context, name string, about *policy.Request, units int64) (*owner.Refund, error) {
	prepared, err := s.prepare(about)
	if err = cmp.Or(decide.ValidateKey("key", about.Client, s.cfg.MaxKey), err); err != nil {
		s.engine.CountError(err)
		return nil, err
	}
	bucket, err := s.PolicyBucket([]byte(name), prepared)
	if err != nil {
		return nil, err
	}
	return s.refund(ctx, bucket, units)
}

func (s *Service) refund(ctx context.Context, bucket owner.Bucket, units int64) (*owner.Refund, error) {
	if units < 1 || units > limit.MaxUnits {
		return nil, decide.Errorf(decide.ErrInvalid, "units must be between 1 and %d, got %d", int64(limit.MaxUnits), units)
	}
	op := &owner.Refund{Bucket: bucket, Units: units}
	if err := s.ask(ctx, op); err != nil {
		return nil, err
	}
	return op, nil
}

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
