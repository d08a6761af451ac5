package buckets

import (
	"cmp"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/state/account"
)

// plans holds the policies that share the buckets of one name. The owner knows the policy of a quota with
// fixed windows. Any other bucket stores only the spec of its last charge.
type plans struct {
	*policy.Plans
	view  *policy.View
	now   int64
	about policy.Request // saves an allocation for each bucket
}

// plansOf returns the plans of a policy's buckets, or else those of the shared bucket with that name.
func (s *Service) plansOf(name string) (*plans, error) {
	if err := s.engine.Ready(); err != nil { // a starting node may not know all policies yet
		return nil, err
	}
	view := s.engine.Policies()
	now, bucket, quoted := s.cfg.Clock(), name, decide.Quote([]byte(name))
	named := view.Active(name, now)
	if named != nil {
		bucket = named.BucketName()
	}
	switch p := view.Plans(bucket, now); {
	case p.Count > 0:
		return &plans{Plans: p, view: view, now: now}, nil
	case named != nil:
		return nil, decide.Errorf(activity.ErrNoBuckets, "policy %s is a block, an exemption or a price, so it has no buckets", quoted)
	}
	return nil, decide.Errorf(activity.ErrNoBuckets, "no policy or shared bucket is named %s", quoted)
}

// readingOf returns the policy of a scanned bucket, and the bucket with the limit to show: the one that the
// client's record selects, or else that of the last charge. For a client without a record, the list still shows
// the policy's current limit if the client has a grant. The bill of a quota replaces both.
func (p *plans) readingOf(scanned *policy.Ask) reading {
	var hasRecord bool
	p.about, hasRecord = p.view.RequestOf(scanned.Key, p.now)
	about := &p.about
	var candidates []*policy.Rule
	if hasRecord || p.Count > 1 {
		candidates = p.Selected(about, scanned.Key)
	}
	byRecord := hasRecord && len(candidates) > 0
	if !byRecord {
		candidates = append(candidates, p.General...)
	}
	granted := p.view.Personalize(&policy.Ask{Spec: p.First.Spec}, p.First, about)
	found := onlyGiving(candidates, &scanned.Spec, granted)
	switch {
	case byRecord:
		found = cmp.Or(found, candidates[0])
	case p.Count == 1:
		found = p.First
	}

	rule := cmp.Or(found, p.First)
	r := reading{Bucket: owner.Bucket{Rule: rule, Ref: policy.Ask{Slot: scanned.Slot, Key: scanned.Key}}, scanned: true}
	owner.UseRule(&r.Ref, rule)
	r.granted = p.view.Personalize(&r.Ref, rule, about)
	r.unknownRule = found == nil
	// The last charge may predate today's grant, or include one that was removed.
	grantMayDiffer := granted > 0 || scanned.Spec.Limit > rule.Limit && p.takesGrants(rule, about)
	switch {
	case r.unknownRule:
		r.Ref.Spec, r.granted = scanned.Spec, 0
	case !byRecord && !grantMayDiffer:
		r.Ref.Spec = scanned.Spec
	}
	return r
}

// nameOf returns the policy under which a window was counted, or "" if that is not known.
func (p *plans) nameOf(w *account.Window) string {
	if p.Count == 1 && p.First.Name == p.First.BucketName() {
		return cmp.Or(w.Terms.Plan.Name, p.First.Name)
	}
	return w.Terms.Plan.Name
}

func (p *plans) takesGrants(rule *policy.Rule, about *policy.Request) bool {
	_, err := p.view.NewGrant(string(about.Client), rule.Name, 0, p.now)
	return err == nil
}

// onlyGiving returns the rule that has the limit and the burst of spec after a grant, or nil if none or several have.
func onlyGiving(rules []*policy.Rule, spec *limit.Spec, granted int64) (found *policy.Rule) {
	for _, rule := range rules {
		gives := rule.Limit+granted == spec.Limit && min(rule.Spec.Burst+granted, limit.MaxUnits) == spec.Burst
		if !gives || rule == found {
			continue
		}
		if found != nil {
			return nil
		}
		found = rule
	}
	return found
}
