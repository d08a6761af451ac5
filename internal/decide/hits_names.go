package decide

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"hash/maphash"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/topk"
	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/internal/format/envoyconfig"
	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/internal/request/apikey"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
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

func tagOf(key []byte) string {
	sum := sha256.Sum256(key)
	return fmt.Sprintf("#%d-%x", hitSlot(key), sum[:8])
}

// nameOf returns the name of the bucket key, which counts entries. It has no secret.
func (e *Engine) nameOf(domain *envoyconfig.Domain, entries []envoyconfig.Entry, key []byte) string {
	name := input.FormatPairs(envoyconfig.WithoutSecrets(entries))
	if room := max(min(maxName, e.cfg.MaxKey)-maxTag, 0); len(name) > room {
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
		return nil, nil, errorf(ErrInvalid,
			`the bucket of a domain must be given as RL.TOP lists it, or as a descriptor such as "plan=free user=ada"`)
	}
	isHash := func(e envoyconfig.Entry) bool {
		return envoyconfig.IsSecret(e.Key) && strings.HasPrefix(e.Value, apikey.HashPrefix)
	}
	if slices.ContainsFunc(entries, isHash) {
		return nil, nil, errorf(ErrInvalid, "a bucket with a hash needs the tag that RL.TOP lists after it, which begins with #")
	}
	rule, matched := domain.Match(entries)
	if rule == nil || rule.Unlimited {
		return nil, nil, errorf(ErrInvalid, "no rule of domain %s counts this descriptor; %d of its %d entries match a node",
			Quote([]byte(domain.Name)), matched, len(entries))
	}
	return entries, domain.AppendBucket(nil, rule.Spec.Window, entries), nil
}

// CountHit adds a decided hit to the buckets that TopBuckets lists. entries are those of its key.
func (e *Engine) CountHit(domain *envoyconfig.Domain, entries []envoyconfig.Entry, h *Hit) {
	if h.Subtract {
		return
	}
	shadow := flagIf(h.Shadow || domain.Shadow, 1)
	hash := maphash.Bytes(e.tops.seed, h.Key) ^ uint64(shadow)<<63
	e.tops.rules.count(hash, e.tops.hits.Add(1), h.Over, e.cfg.Clock(), func() []byte {
		key := wire.AppendBytes([]byte{shadow}, e.nameOf(domain, entries, h.Key))
		return listedPart(append(key, domain.Name...))
	})
}

// describeRuleBucket decodes a key that CountHit has added.
func describeRuleBucket(k topk.Key) activity.Top {
	r := wire.NewReader([]byte(k.Key))
	top := activity.Top{Shadow: r.Byte() == 1, Bucket: string(r.Bytes()), Count: k.Count}
	top.Policy = envoyconfig.NamePrefix + string(r.Rest())
	return top
}

// Domain returns the domain that a name such as envoy:shop stands for. It returns nil if there is none, or
// if a policy has that name.
func (e *Engine) Domain(name []byte) *envoyconfig.Domain {
	domain, ok := bytes.CutPrefix(name, []byte(envoyconfig.NamePrefix))
	if !ok || e.cfg.Domains == nil || e.cfg.Policies.View().Get(string(name)) != nil {
		return nil
	}
	return e.cfg.Domains().Get(string(domain))
}

// RuleBucket returns the bucket of a domain's rule, given its name or its descriptor in clear. The caller
// must have no slot locked. The result has no key if a tag finds no bucket on this node.
func (e *Engine) RuleBucket(domain *envoyconfig.Domain, name []byte, now int64) (NamedBucket, error) {
	rule := &policy.Rule{Policy: policy.Policy{Name: envoyconfig.NamePrefix + domain.Name, Version: domain.Version}}
	if tag := tagAtEnd.FindSubmatch(name); tag != nil {
		slot, _ := strconv.Atoi(string(tag[2])) // the pattern allows only digits
		if slot > MaxSlot {
			return NamedBucket{}, errorf(ErrInvalid, "the tag %s must begin with a slot from 0 to %d", tag[1], MaxSlot)
		}
		bucket := policy.Ask{Slot: uint16(slot), Key: e.findTag(uint16(slot), string(tag[1]), now)}
		return NamedBucket{Name: tag[1], Rule: rule, Ref: bucket}, nil
	}
	entries, key, err := keyOfName(domain, string(name))
	if err != nil {
		return NamedBucket{}, err
	}
	bucket := policy.Ask{Slot: hitSlot(key), Key: key}
	return NamedBucket{Name: []byte(e.nameOf(domain, entries, key)), Rule: rule, Ref: bucket}, nil
}

// findTag returns the key of the local bucket with the given tag, or nil.
func (e *Engine) findTag(slot uint16, tag string, now int64) (found []byte) {
	visit := func(key []byte, _ limit.Spec) {
		if tagOf(key) == tag {
			found = bytes.Clone(key)
		}
	}
	for pos, more := uint64(0), true; more && found == nil; {
		pos, more, _ = e.cfg.Scanner.ScanPolicies(slot, pos, []byte{0}, now, visit)
	}
	return found
}
