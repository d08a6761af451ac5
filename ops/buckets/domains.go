package buckets

import (
	"bytes"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/request/apikey"
	"github.com/rlserver/rlserver/internal/request/label"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
	"github.com/rlserver/rlserver/report/bucketname"
)

// This file gives the buckets of Envoy's rules names, by which RL.TOP lists them and commands find them.
//
// A name is the descriptor's entries as key=value pairs. These may not lead back to the bucket, because a
// value is hashed or cut, or because the descriptor had its own limit. The name then ends in a tag, such as
// #1234-9f86d081884c7d65: the slot, and the start of the key's SHA-256. The owner searches that slot.

const (
	maxName = 400 // bytes, unless --max-key is lower
	maxTag  = len("... #16383-9f86d081884c7d65")
)

var tagAtEnd = regexp.MustCompile(`(?:^| )(#(\d{1,5})-[0-9a-f]{16}) *$`)

func tagOf(key []byte) string { return owner.Tag(decide.HitSlot(key), key) }

// nameOf returns the name of the bucket key, which counts entries. It has no secret.
func (s *Service) nameOf(domain *envoyconfig.Domain, entries []envoyconfig.Entry, key []byte) string {
	name := input.FormatPairs(envoyconfig.WithoutSecrets(entries))
	if room := max(min(maxName, s.cfg.MaxKey)-maxTag, 0); len(name) > room {
		name = strings.ToValidUTF8(name[:room], "") + "..."
	} else if _, found, _ := keyOfName(domain, name); bytes.Equal(found, key) {
		return name // it cannot end like a tag, because each pair has a = and spaces are quoted
	}
	return name + " " + tagOf(key)
}

// keyOfName returns the entries in a name without a tag, and the key of their bucket. No error quotes the
// name, which may be a secret.
func keyOfName(domain *envoyconfig.Domain, name string) (entries []envoyconfig.Entry, key []byte, err error) {
	entries, ok := input.ParsePairs(name)
	if !ok || len(entries) == 0 {
		return nil, nil, decide.Errorf(decide.ErrInvalid,
			`the bucket of a domain must be given as RL.TOP lists it, or as a descriptor such as "plan=free user=ada"`)
	}
	isHash := func(e envoyconfig.Entry) bool {
		return label.Covers([]byte(e.Key)) && strings.Contains(e.Value, apikey.HashPrefix)
	}
	if slices.ContainsFunc(entries, isHash) {
		return nil, nil, decide.Errorf(decide.ErrInvalid, "a bucket with a hash needs the tag that RL.TOP lists after it, which begins with #")
	}
	rule, matched := domain.Match(entries)
	if rule == nil || rule.Unlimited {
		return nil, nil, decide.Errorf(decide.ErrInvalid, "no rule of domain %s counts this descriptor; %d of its %d entries match a node",
			decide.Quote([]byte(domain.Name)), matched, len(entries))
	}
	return entries, domain.AppendBucket(nil, rule.Spec.Window, entries), nil
}

// CountHit adds a decided hit to the buckets that RL.TOP lists. entries are those of its key.
func (s *Service) CountHit(domain *envoyconfig.Domain, entries []envoyconfig.Entry, h *decide.Hit) {
	if h.Subtract {
		return
	}
	s.engine.Top().CountRule(h.Key, h.Shadow || domain.Shadow, h.Over, s.cfg.Clock(), func() bucketname.Name {
		return bucketname.Name{Policy: envoyconfig.NamePrefix + domain.Name, Bucket: s.nameOf(domain, entries, h.Key)}
	})
}

// Domain returns the domain that a name such as envoy:shop stands for. It returns nil if there is none, or
// if a policy has that name.
func (s *Service) Domain(name []byte) *envoyconfig.Domain {
	domain, ok := bytes.CutPrefix(name, []byte(envoyconfig.NamePrefix))
	if !ok || s.domains == nil || s.cfg.Policies.View().Get(string(name)) != nil {
		return nil
	}
	return s.domains().Get(string(domain))
}

// RuleBucket returns the bucket of a domain's rule, given its name or its descriptor in clear. The caller
// must have no slot locked. The result has no key if a tag finds no bucket on this node.
func (s *Service) RuleBucket(domain *envoyconfig.Domain, name []byte, now int64) (owner.Bucket, error) {
	rule := &policy.Rule{Policy: policy.Policy{Name: envoyconfig.NamePrefix + domain.Name, Version: domain.Version}}
	if tag := tagAtEnd.FindSubmatch(name); tag != nil {
		slot, _ := strconv.Atoi(string(tag[2])) // the pattern allows only digits
		if slot > owner.MaxSlot {
			return owner.Bucket{}, decide.Errorf(decide.ErrInvalid, "the tag %s must begin with a slot from 0 to %d", tag[1], owner.MaxSlot)
		}
		bucket := policy.Ask{Slot: uint16(slot), Key: owner.FindTag(s.cfg.Store, uint16(slot), string(tag[1]), now)}
		return owner.Bucket{Name: tag[1], Rule: rule, Ref: bucket}, nil
	}
	entries, key, err := keyOfName(domain, string(name))
	if err != nil {
		return owner.Bucket{}, err
	}
	bucket := policy.Ask{Slot: decide.HitSlot(key), Key: key}
	return owner.Bucket{Name: []byte(s.nameOf(domain, entries, key)), Rule: rule, Ref: bucket}, nil
}

// withTag adds its tag to a name whose secrets are all hashes, if the domain stores them as such. It returns
// any other name as it is.
func withTag(domain *envoyconfig.Domain, name string) string {
	entries, ok := input.ParsePairs(name)
	public := func(e envoyconfig.Entry) bool { return !envoyconfig.IsSecret(e.Key) }
	secrets := slices.DeleteFunc(slices.Clone(entries), public)
	inClear := func(e envoyconfig.Entry) bool { return !strings.HasPrefix(e.Value, apikey.HashPrefix) }
	if !ok || !domain.Policies || len(secrets) == 0 || slices.ContainsFunc(secrets, inClear) {
		return name
	}
	rule, _ := domain.Match(entries)
	if rule == nil || rule.Unlimited {
		return name
	}
	asGiven := *domain
	asGiven.Policies = false // keeps AppendBucket from hashing the hashes
	return input.FormatPairs(envoyconfig.WithoutSecrets(entries)) + " " + tagOf(asGiven.AppendBucket(nil, rule.Spec.Window, entries))
}

// describeDescriptor returns the rule, if any, that counts the entries of a name that RuleBucket has
// accepted, and the name without secrets. found is the Name of RuleBucket's result.
func describeDescriptor(domain *envoyconfig.Domain, name string, found []byte) (_ *envoyconfig.Rule, shown string) {
	entries, _ := input.ParsePairs(name) // a tag ends them
	rule, _ := domain.Match(entries)
	if rule != nil && rule.Unlimited {
		rule = nil
	}
	if tagAtEnd.MatchString(name) {
		return rule, name
	}
	return rule, string(found)
}
