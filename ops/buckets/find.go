package buckets

import (
	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/bucketname"
)

// PolicyBucket returns the bucket that the policy with the given name charges for a request. It fails
// with ErrInvalid if there is no such policy, if it has no buckets, or if about lacks one of its PER attributes.
// It applies the client's record to about.
func (s *Service) PolicyBucket(name []byte, about *policy.Request) (owner.Bucket, error) {
	view := s.engine.Policies()
	rule, err := ruleWithBuckets(view, name, about.Now)
	if err != nil {
		return owner.Bucket{}, err
	}
	if _, err := decide.Identify(view, about); err != nil {
		return owner.Bucket{}, err
	}
	if attr := rule.Lacks(about); attr != "" {
		return owner.Bucket{}, decide.Errorf(decide.ErrInvalid, "policy %s counts by %s, which is not given", decide.Quote(name), attr)
	}
	if about.LoosePath {
		for _, pick := range view.Resolve(about, nil) {
			if pick.Rule == rule || pick.Shadow == rule {
				about = decide.LooseRequest(&pick, rule, about)
			}
		}
	}
	bucket, err := s.engine.Bucket(rule, about)
	return owner.Bucket{Name: about.Client, Rule: rule, Ref: bucket}, err
}

func ruleWithBuckets(view *policy.View, name []byte, now int64) (*policy.Rule, error) {
	rule := view.Active(string(name), now)
	switch {
	case rule == nil:
		return nil, decide.Errorf(decide.ErrInvalid, "no policy is named %s; RL.POLICY.LIST lists them", decide.Quote(name))
	case rule.Blocks():
		return nil, decide.Errorf(decide.ErrInvalid, "policy %s has LIMIT 0 and therefore no buckets; RL.POLICY.DEL lifts the block", decide.Quote(name))
	case rule.Exempt:
		return nil, decide.Errorf(decide.ErrInvalid, "policy %s is an exemption and therefore has no buckets", decide.Quote(name))
	case rule.HasPrice:
		return nil, decide.Errorf(decide.ErrInvalid, "policy %s is a price and therefore has no buckets; name a policy with COST price", decide.Quote(name))
	}
	return rule, nil
}

// Listed returns the name of b as RL.TOP lists it.
func Listed(b *owner.Bucket) bucketname.Name {
	switch {
	case b.Rule == nil:
		return bucketname.Name{Bucket: string(b.Name)}
	case b.Rule.KeyPrefix() == "": // it only stands for a domain, or for another node's policy
		return bucketname.Name{Policy: b.Rule.Name, Bucket: string(b.Name)}
	}
	name, _ := bucketname.OfKey(b.Rule.ShownKey(b.Ref.Key, b.Ref.Slot))
	return name
}

func (s *Service) bucketNamed(name bucketname.Name) (owner.Bucket, error) {
	if err := s.engine.Ready(); err != nil {
		return owner.Bucket{}, err
	}
	now := s.cfg.Clock()
	if name.Policy == "" {
		return owner.OfKey([]byte(name.Bucket)), decide.ValidateKey("key", []byte(name.Bucket), s.cfg.MaxKey)
	}
	if domain := s.Domain([]byte(name.Policy)); domain != nil {
		return s.RuleBucket(domain, []byte(name.Bucket), now)
	}
	view := s.engine.Policies()
	rule, err := ruleWithBuckets(view, []byte(name.Policy), now)
	if err != nil {
		return owner.Bucket{}, err
	}
	values, ok := name.Values(rule)
	if !ok {
		return owner.Bucket{}, decide.Errorf(decide.ErrInvalid, "a bucket of policy %s needs a whole value for each name in its PER, "+
			"such as \"tier=free region=eu\"; RL.TOP cuts long values", decide.Quote([]byte(rule.Name)))
	}
	about := bucketname.With(policy.Request{Now: now}, values)
	bucket, err := s.engine.Bucket(rule, about)
	return owner.Bucket{Name: about.Client, Rule: rule, Ref: bucket}, err
}
