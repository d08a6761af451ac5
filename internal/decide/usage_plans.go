package decide

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// plans holds the policies that share the buckets of one name. A bucket stores only the spec of its last
// charge, so plans finds the policy, and the limit that ListUsage shows.
type plans struct {
	view      *policy.View
	now       int64
	count     int
	first     *policy.Rule
	general   []*policy.Rule // the enforced ones without CLIENT
	endpoints []string       // one value of each ENDPOINT; a pattern matches its own text

	// These save allocations for each bucket.
	about, atEndpoint policy.Request
	picks             []policy.Pick
	key               []byte
}

// plansOf returns the plans of a policy's buckets, or else those of the shared bucket with that name.
func (e *Engine) plansOf(name string) (*plans, error) {
	if err := e.Ready(); err != nil { // a starting node may not know all policies yet
		return nil, err
	}
	view, err := e.Policies()
	if err != nil {
		return nil, err
	}
	now, bucket, quoted := e.cfg.Clock(), name, Quote([]byte(name))
	named := view.Active(name, now)
	if named != nil {
		bucket = named.BucketName()
	}
	switch p := newPlans(view, bucket, now); {
	case p.count > 0:
		return p, nil
	case named != nil:
		return nil, errorf(activity.ErrNoBuckets, "policy %s is a block, an exemption or a price, so it has no buckets", quoted)
	}
	return nil, errorf(activity.ErrNoBuckets, "no policy or shared bucket is named %s", quoted)
}

func newPlans(view *policy.View, bucket string, now int64) *plans {
	p := &plans{view: view, now: now}
	for _, rule := range view.Sharing(bucket) {
		if rule.Expired(now) {
			continue
		}
		p.count++
		p.first = cmp.Or(p.first, rule)
		if rule.ClientValues() == nil && rule.Mode == policy.Enforce {
			p.general = append(p.general, rule)
		}
		if values := rule.EndpointValues(); len(values) > 0 && !slices.Contains(p.endpoints, values[0]) {
			p.endpoints = append(p.endpoints, values[0])
		}
	}
	return p
}

// peek returns the policy of a scanned bucket, and the bucket with the limit to show: the one that the
// client's record selects, or else that of the last charge.
func (p *plans) peek(scanned *policy.Ask) policyPeek {
	p.about = requestOf(scanned.Key)
	about := &p.about
	about.Now = p.now
	hasRecord := p.view.Identify(about)
	candidates := p.selected(about, scanned.Key)
	byRecord := hasRecord && len(candidates) > 0
	if !byRecord {
		candidates = append(candidates, p.general...)
	}
	granted := p.view.Personalize(&policy.Ask{Spec: p.first.Spec}, p.first, about)
	rule := cmp.Or(likeliest(candidates, scanned.Spec, granted), p.first)

	peek := policyPeek{rule: rule}
	fillBucket(&peek.bucket, rule, scanned.Slot, scanned.Key)
	peek.granted = p.view.Personalize(&peek.bucket, rule, about)
	// The last charge may predate today's grant, or include one that was removed.
	grantMayDiffer := granted > 0 || scanned.Spec.Limit > rule.Limit && p.takesGrants(rule, about)
	if !byRecord && !grantMayDiffer {
		peek.bucket.Spec = scanned.Spec
	}
	return peek
}

func (p *plans) takesGrants(rule *policy.Rule, about *policy.Request) bool {
	_, err := p.view.NewGrant(string(about.Client), rule.Name, 0, p.now)
	return err == nil
}

// selected returns the policies that charge the bucket with the given key for about, at any endpoint.
func (p *plans) selected(about *policy.Request, key []byte) (rules []*policy.Rule) {
	add := func(req *policy.Request) {
		p.picks = p.view.Resolve(req, p.picks[:0])
		for _, pick := range p.picks {
			for _, rule := range []*policy.Rule{pick.Rule, pick.Shadow} {
				if rule == nil || rule.Blocks() || slices.Contains(rules, rule) {
					continue
				}
				if p.key = rule.Bucket(p.key[:0], req); bytes.Equal(p.key, key) {
					rules = append(rules, rule)
				}
			}
		}
	}
	add(about)
	p.atEndpoint = *about
	for _, endpoint := range p.endpoints {
		p.atEndpoint.Endpoint = []byte(endpoint)
		add(&p.atEndpoint)
	}
	return rules
}

// likeliest returns the rule that best explains a charge with the spec charged, or nil if there are no rules.
// That is the one that gives this spec with today's grant, or else its limit with the smallest other grant.
func likeliest(rules []*policy.Rule, charged limit.Spec, granted int64) (best *policy.Rule) {
	last := charged.Limit
	for _, rule := range rules {
		switch {
		case rule.Limit+granted == last && charged.WithOverage(rule.Overage).Overage() == charged.Overage():
			return rule
		case best == nil, best.Limit > last && rule.Limit < best.Limit, best.Limit < rule.Limit && rule.Limit <= last:
			best = rule
		}
	}
	return best
}

// requestOf returns a request with the values in a bucket's key.
func requestOf(key []byte) (about policy.Request) {
	_, per, values, _ := policy.ParseBucket(key)
	for i, value := range values {
		switch per[i] {
		case "client":
			about.Client = []byte(value)
		case "tier":
			about.Tier = []byte(value)
		case "endpoint":
			about.Endpoint = []byte(value)
		default:
			about.Attrs = append(about.Attrs, policy.RequestAttr{Name: []byte(per[i]), Value: []byte(value)})
		}
	}
	return about
}
