package decide

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/format/envoyconfig"
	"github.com/rlserver/rlserver/internal/report/bucketname"
	"github.com/rlserver/rlserver/internal/request/apikey"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

// This file implements bucketname.Store.

// Inspector describes this node's buckets; see state.Store.
type Inspector interface {
	Inspect(key []byte, now int64) (state.Info, bool)
	InspectPolicy(slot uint16, key []byte, now int64) (state.Info, bool)
}

// ResetBucket implements bucketname.Store. On a gateway it fails, as ResetClient does.
func (e *Engine) ResetBucket(ctx context.Context, name bucketname.Name) (changed bool, _ error) {
	bucket, err := e.bucketNamed(name)
	if err != nil {
		return false, err
	}
	c := e.beginCall()
	defer c.end()
	r := c.p.NewReset(bucket)
	if err := c.runBatch(ctx, limit.Request{Cost: 1}, r.Start); err != nil {
		return false, err
	}
	refilled, err := r.Result()
	if err == nil {
		err = r.awaitSafeguard(ctx)
	}
	return len(refilled) > 0, err
}

// InspectBucket implements bucketname.Store. It needs Config.Inspector.
func (e *Engine) InspectBucket(ctx context.Context, name bucketname.Name) (bucketname.State, error) {
	if domain := e.Domain([]byte(name.Policy)); domain != nil {
		name.Bucket = withTag(domain, name.Bucket)
	}
	bucket, err := e.bucketNamed(name)
	if err != nil {
		return bucketname.State{}, err
	}
	s := bucketname.State{Name: name}
	e.notePartial(&s, &bucket, e.cfg.Clock())
	var rule *envoyconfig.Rule
	if domain := e.Domain([]byte(name.Policy)); domain != nil {
		rule, s.Name.Bucket = describeDescriptor(domain, name.Bucket, bucket.Name)
		s.Shadow = domain.Shadow || rule != nil && rule.Shadow
	}
	if rule != nil {
		s.Spec = rule.Spec
	}
	tagged := tagAtEnd.MatchString(name.Bucket)
	switch {
	case rule != nil && rule.Spec.Limit == 0:
		s.Decision.WaitMS = -1
	case rule != nil && !tagged:
		bucket.Ref.Spec = rule.Spec
		err = e.peekBucket(ctx, &bucket, &s)
	case bucket.Ref.Spec.Limit == 0: // a key or a tag
		err = e.inspectStored(ctx, &bucket, &s)
	default:
		err = e.peekBucket(ctx, &bucket, &s)
	}
	s.Unknown = s.Unknown || err != nil
	return s, nil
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
	return input.FormatPairs(entries) + " " + tagOf(asGiven.AppendBucket(nil, rule.Spec.Window, entries))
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

func (e *Engine) bucketNamed(name bucketname.Name) (NamedBucket, error) {
	if err := e.Ready(); err != nil {
		return NamedBucket{}, err
	}
	now := e.cfg.Clock()
	if name.Policy == "" {
		return e.KeyBucket([]byte(name.Bucket)), ValidateKey("key", []byte(name.Bucket), e.cfg.MaxKey)
	}
	if domain := e.Domain([]byte(name.Policy)); domain != nil {
		return e.RuleBucket(domain, []byte(name.Bucket), now)
	}
	view, err := e.Policies()
	if err != nil {
		return NamedBucket{}, err
	}
	rule, err := ruleWithBuckets(view, []byte(name.Policy), now)
	if err != nil {
		return NamedBucket{}, err
	}
	values, ok := name.Values(rule)
	if !ok {
		return NamedBucket{}, errorf(ErrInvalid, "a bucket of policy %s needs a whole value for each name in its PER, "+
			"such as \"tier=free region=eu\"; RL.TOP cuts long values", Quote([]byte(rule.Name)))
	}
	about := bucketname.With(policy.Request{Now: now}, values)
	bucket, err := e.Bucket(rule, about)
	if len(about.Client) == 0 {
		about.Client = []byte("-") // a forwarded command needs a key, but its target selects the bucket
	}
	return NamedBucket{Name: about.Client, Rule: rule, Ref: bucket}, err
}

// peekBucket fills s by peeks at a bucket whose key and limit are known.
func (e *Engine) peekBucket(ctx context.Context, bucket *NamedBucket, s *bucketname.State) error {
	c := e.beginCall()
	defer c.end()
	x := c.p.NewExplanation(limit.Request{Cost: 1})
	x.readState = true
	x.peeks = []policyPeek{{rule: bucket.Rule, bucket: bucket.Ref}}
	if err := c.runBatch(ctx, limit.Request{Peek: true}, x.Start); err != nil {
		return err
	}
	r := x.Results()[0]
	s.Decision = r.Decision
	s.Penalized = r.Penalized
	s.Unknown = r.Unknown
	if r.Unknown || r.Decision.ResetMS == 0 {
		return nil
	}
	// Remaining is 0 during a penalty and in debt, so it does not tell the used units.
	q := c.p.emptyUsageQuery()
	q.x.peeks = []policyPeek{{rule: bucket.Rule, bucket: bucket.Ref}}
	usage, err := c.readUsage(ctx, q)
	if err == nil {
		s.Used = usage[0].Used
	}
	return err
}

// inspectStored fills s as RL.INSPECT does, for a bucket whose limit only its owner knows.
func (e *Engine) inspectStored(ctx context.Context, bucket *NamedBucket, s *bucketname.State) error {
	c := e.beginCall()
	defer c.end()
	var info state.Info
	var reply *CommandReply
	err := c.runBatch(ctx, limit.Request{Peek: true}, func(now int64) (queued bool, _ error) {
		switch local, err := c.p.locateNamed(bucket); {
		case err != nil:
			return false, err
		case !local:
			reply = c.p.ForwardCommand(bucket.command("read", []byte("RL.INSPECT"), bucket.Name), nil)
		case bucket.Rule == nil:
			info, _ = e.cfg.Inspector.Inspect(bucket.Name, now)
		default:
			info, _ = e.cfg.Inspector.InspectPolicy(bucket.Ref.Slot, bucket.Ref.Key, now)
		}
		return reply != nil, nil
	})
	if err == nil && reply != nil {
		info, err = reply.info()
	}
	if info.ResetMS == 0 { // the bucket is full
		s.Decision = limit.Decision{Allowed: 1, Limit: s.Spec.Burst, Remaining: s.Spec.Burst}
		return err
	}
	s.Spec = info.Spec
	s.Used = info.Spec.Burst - info.Remaining
	s.Decision = limit.Decision{
		Allowed: min(info.Remaining, 1), Limit: info.Spec.Burst, Remaining: info.Remaining, ResetMS: info.ResetMS,
	}
	if info.Remaining == 0 {
		s.Decision.WaitMS, s.AtMost = info.ResetMS, true
	}
	return err
}

// info decodes the reply to RL.INSPECT. The result is zero for a full bucket.
func (r *CommandReply) info() (info state.Info, _ error) {
	if r.err == nil && string(r.reply) == "$-1\r\n" {
		return info, nil
	}
	// The key comes before this field, and may hold any bytes.
	start := max(bytes.LastIndex(r.reply, []byte("\r\nalgorithm\r\n")), 0)
	var algorithm string
	var length int
	_, err := fmt.Sscanf(strings.Join(strings.Fields(string(r.reply[start:])), " "),
		"algorithm $%d %s $5 limit :%d $9 window_ms :%d $5 burst :%d $9 remaining :%d $8 reset_ms :%d",
		&length, &algorithm, &info.Spec.Limit, &info.Spec.Window, &info.Spec.Burst, &info.Remaining, &info.ResetMS)
	if r.err != nil || err != nil {
		return state.Info{}, r.failure()
	}
	info.Spec.Algorithm, _ = limit.ParseAlgorithm([]byte(algorithm))
	info.Spec.Window *= millisecond
	return info, nil
}
