package buckets

import (
	"cmp"
	"context"

	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/internal/request/label"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy/envoyconfig"
	"github.com/rlserver/rlserver/report/bucketname"
)

// InspectBucket implements ops.Buckets.
func (s *Service) InspectBucket(ctx context.Context, name bucketname.Name) (bucketname.State, error) {
	domain := s.Domain([]byte(name.Policy))
	if domain != nil {
		name.Bucket = withTag(domain, name.Bucket)
	}
	bucket, err := s.bucketNamed(name)
	if err != nil {
		return bucketname.State{}, err
	}
	found := s.stateOf(&bucket, s.cfg.Clock())
	found.Name = name
	var rule *envoyconfig.Rule
	if domain != nil {
		rule, found.Name.Bucket = describeDescriptor(domain, name.Bucket, bucket.Name)
		found.Shadow = domain.Shadow
	} else if name.Policy != "" {
		found.Name = Listed(&bucket) // name may have a secret
	}
	if rule != nil {
		found.Spec = rule.Spec
		found.Shadow = found.Shadow || rule.Shadow
	}
	tagged := tagAtEnd.MatchString(name.Bucket)
	switch {
	case rule != nil && rule.Spec.Limit == 0:
		found.Decision.WaitMS = -1
	case rule != nil && !tagged:
		bucket.Ref.Spec = rule.Spec
		err = s.peekBucket(ctx, bucket, &found)
	case bucket.Ref.Spec.Limit == 0: // a key or a tag
		err = s.inspectStored(ctx, bucket, &found)
	default:
		err = s.peekBucket(ctx, bucket, &found)
	}
	if err == nil && bucket.Ref.Strict && label.In(found.Name.Bucket) {
		stored := owner.InspectAll(bucket)
		err = s.ask(ctx, stored)
		found.Presumed = !stored.Found
	}
	found.Unknown = err != nil
	return found, nil
}

// stateOf returns a State that says only whether b may stand for more units than it has.
func (s *Service) stateOf(b *owner.Bucket, now int64) bucketname.State {
	detoured := b.Rule != nil && Detoured(s.cfg.Policies.View(), b.Ref.Key, now)
	return bucketname.State{Detoured: detoured, Awaited: s.cfg.LacksCopy(b.Ref.Slot)}
}

// peekBucket fills found by peeks at a bucket whose key and limit are known.
func (s *Service) peekBucket(ctx context.Context, bucket owner.Bucket, found *bucketname.State) error {
	x := s.NewExplanation(limit.Request{Cost: 1})
	x.readState = true
	x.readings = []reading{{Bucket: bucket}}
	if err := s.engine.Ask(ctx, x.Operations(s.cfg.Clock())...); err != nil {
		return err
	}
	r := x.Results()[0]
	found.Decision = r.Decision
	found.Penalized = r.Penalized
	if r.Unknown || r.Decision.ResetMS == 0 {
		return x.readings[0].err()
	}
	// Remaining is 0 during a penalty and in debt, so it does not tell the used units.
	usage, err := s.usageQueryOf(bucket).read(ctx)
	if err == nil {
		found.Used = usage[0].Used
	}
	return err
}

// inspectStored fills found as RL.INSPECT does, for a bucket whose limit only its owner knows.
func (s *Service) inspectStored(ctx context.Context, bucket owner.Bucket, found *bucketname.State) error {
	op := owner.InspectAll(bucket)
	if err := s.ask(ctx, op); err != nil || !op.Found {
		found.Decision = limit.Decision{Allowed: 1, Limit: found.Spec.Burst, Remaining: found.Spec.Burst}
		return err
	}
	info := op.Emptiest()
	if info != op.Info {
		op.WaitMS = 0 // it is that of another bucket
	}
	found.Spec = info.Spec
	found.Used = info.Spec.Burst - info.Remaining
	found.Decision = limit.Decision{
		Allowed: min(info.Remaining, 1), Limit: info.Spec.Burst, Remaining: info.Remaining, ResetMS: info.ResetMS,
	}
	if info.Remaining == 0 {
		found.Decision.WaitMS = cmp.Or(op.WaitMS, info.ResetMS)
		found.AtMost = op.WaitMS == 0
	}
	return nil
}
