// Package bucketname names buckets as RL.TOP lists them, and leads from such a name back to its bucket.
// This package is not part of the API, and may change in any release.
package bucketname

import (
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// MaxListedKey is the length, in bytes, at which RL.TOP cuts the key of a policy's bucket.
const MaxListedKey = 1024

const (
	onlyBucket = "(all)" // of a policy with PER -
	cutMark    = "..."
)

// Name identifies a bucket.
type Name struct {
	Policy string // envoy:DOMAIN for the rules of a domain; empty for a key of RL.ALLOW
	Bucket string // the client, the name=value pairs of the policy's PER or of a descriptor, or the key
}

// Of returns the name of the bucket that rule charges for a request.
func Of(rule *policy.Rule, about *policy.Request) Name {
	name, _ := OfKey(keyOf(rule, about))
	return name
}

func keyOf(rule *policy.Rule, about *policy.Request) []byte {
	return rule.ShownKey(about.MarkSecrets(rule.Bucket(nil, about)), rule.Slot(nil, about))
}

// OfKey returns the name for a result of Rule.ShownKey, and its client if it has one. If the key was cut,
// the name ends in "...".
func OfKey(key []byte) (name Name, client string) {
	policyName, per, values, complete := policy.ParseBucket(key)
	name.Policy = policyName
	pairs := make([]input.Pair, len(values))
	for i, value := range values {
		if per[i] == "client" && (complete || i < len(values)-1) {
			client = value
		}
		pairs[i] = input.Pair{Key: per[i], Value: value}
	}
	switch {
	case len(per) == 0:
		name.Bucket = onlyBucket
	case len(per) == 1 && len(values) == 1 && per[0] == "client":
		name.Bucket = values[0]
	default:
		name.Bucket = input.FormatPairs(pairs)
	}
	if !complete {
		name.Bucket += cutMark
	}
	return name, client
}

// Values returns the values of rule's PER that select the named bucket. It returns false if the name
// does not have exactly these, or was cut.
func (n Name) Values(rule *policy.Rule) (values []input.Pair, ok bool) {
	switch {
	case rule.Per == nil, len(rule.Per) == 1 && rule.Per[0] == "client":
		values, ok = []input.Pair{{Key: "client", Value: n.Bucket}}, true
	case len(rule.Per) == 0:
		return nil, n.Bucket == onlyBucket || n.Bucket == ""
	default:
		values, ok = input.ParsePairs(n.Bucket)
	}
	about := With(policy.Request{}, values)
	cut := strings.HasSuffix(n.Bucket, cutMark) && len(keyOf(rule, about)) >= MaxListedKey
	return values, ok && !cut && len(values) == max(len(rule.Per), 1) && rule.Lacks(about) == ""
}

// ContenderValues returns the values of rule's PER and FAIR if the name is that of a contender for a fair bucket, as RL.TOP
// lists it.
func (n Name) ContenderValues(rule *policy.Rule) (values []input.Pair, ok bool) {
	names := rule.ContenderNames()
	switch {
	case rule.Fair == nil, n.Bucket == onlyBucket, n.Bucket == "":
		return nil, false
	case slices.Equal(names, []string{"client"}):
		return []input.Pair{{Key: "client", Value: n.Bucket}}, true
	}
	values, ok = input.ParsePairs(n.Bucket)
	return values, ok && slices.EqualFunc(values, names, func(value input.Pair, name string) bool { return value.Key == name })
}

// With returns a request in which values replace the client, the tier, the endpoint or attributes of about.
func With(about policy.Request, values []input.Pair) *policy.Request {
	var attrs []policy.RequestAttr
	for _, pair := range values {
		switch value := []byte(pair.Value); pair.Key {
		case "client":
			about.Client = value
		case "tier":
			about.Tier = value
		case "endpoint":
			about.Endpoint = value
		default:
			attrs = append(attrs, policy.RequestAttr{Name: []byte(pair.Key), Value: value})
		}
	}
	for _, old := range about.Attrs {
		if Value(values, string(old.Name)) == "" {
			attrs = append(attrs, old)
		}
	}
	about.Attrs = attrs
	return &about
}

// Value returns the first value with the given key, or "".
func Value(values []input.Pair, key string) string {
	for _, pair := range values {
		if pair.Key == key {
			return pair.Value
		}
	}
	return ""
}

// State is what a bucket would do with a request of one unit.
type State struct {
	Name Name // without secrets
	// Spec is the limit of a key or of a domain's rule. It is zero if only the bucket knows it, and that is full.
	Spec limit.Spec
	// Decision has the Remaining and ResetMS of the bucket as it is.
	Decision  limit.Decision
	Used      int64 // as in RL.USAGE, so it can exceed the limit
	AtMost    bool  // Decision.WaitMS is only an upper bound, because the owner could not tell
	Penalized bool
	Shadow    bool // the bucket belongs to a domain's rule in shadow mode
	Unknown   bool // the bucket's owner did not answer, so Decision is not valid
	Presumed  bool // a bucket with a label is not stored, but counts as emptied because its slot has lost data
	Awaited   bool // its slot has no copy, so failed nodes may bring back units that Used lacks
}

// IsQuota reports whether the bucket has a window of a day or more, or may have one.
func (s *State) IsQuota() bool {
	mayBeQuota := s.Spec.Window == 0 && (s.Unknown || s.Awaited)
	return policy.IsQuota(s.Spec) || mayBeQuota
}
