package policy

import (
	"slices"

	"github.com/rlserver/rlserver/limit"
)

// A charge tells a bucket's owner only a spec. This file finds the policy behind it, and what has become of that since.

// Plan is what a quota's policy and a grant give one client in one window. All numbers are units.
type Plan struct {
	Name    string // of the policy; empty if that is not known
	Limit   int64  // without the grant
	Granted int64
	Overage int64 // limit.MaxUnits if it is unlimited
	Sent    bool  // it takes values that the client's requests send, and that its record lacks
}

// PlanOf returns the plan that has spec, a fixed window whose limit includes the granted units.
func PlanOf(spec limit.Spec, granted int64) Plan {
	p := Plan{Limit: spec.Limit - granted, Granted: granted, Overage: spec.Overage()}
	if p.Overage > 0 && spec.Burst == limit.MaxUnits {
		p.Overage = limit.MaxUnits
	}
	return p
}

// Total returns the limit with the grant.
func (p *Plan) Total() int64 { return p.Limit + p.Granted }

// Gives reports whether spec has the limit and the overage of p.
func (p *Plan) Gives(spec *limit.Spec) bool {
	return spec.Limit == p.Total() && spec.Burst == min(p.Total()+p.Overage, limit.MaxUnits)
}

// planBy returns the plan that r gives the client of about in the window that ends at end.
func (v *View) planBy(r *Rule, about *Request, end int64) Plan {
	p := PlanOf(r.Spec, 0)
	p.Name = r.Name
	if g, ok := v.records.grant(r, about.Client); ok && g.From < end {
		p.Granted = v.Personalize(&Ask{Spec: r.Spec}, r, about)
	}
	return p
}

// planGiving is planBy, if that gives spec. A grant explains spec even if another schedule has ended it since.
func (v *View) planGiving(r *Rule, about *Request, spec *limit.Spec, end int64) (_ Plan, ok bool) {
	p := v.planBy(r, about, end)
	if g, granted := v.records.grant(r, about.Client); granted && g.From < end && !p.Gives(spec) {
		p.Granted = g.Units
	}
	return p, p.Gives(spec)
}

// ChargedPlan returns the plan under which a bucket was charged with spec, in the window that ends at end. It has no name
// unless the client's record selects a policy that explains spec, or exactly one other policy does.
func (v *View) ChargedPlan(bucket []byte, spec limit.Spec, end, now int64) Plan {
	if v.RuleOf(bucket) == nil {
		return PlanOf(spec, 0)
	}
	plans := v.plansOfKey(bucket)
	about, _ := v.RequestOf(bucket, min(now, end-1))
	for _, r := range plans.Selected(&about, bucket) {
		if p, ok := v.planGiving(r, &about, &spec, end); ok {
			return p
		}
	}
	found, possible := PlanOf(spec, 0), 0
	for _, r := range plans.General {
		switch p, ok := v.planGiving(r, &about, &spec, end); {
		case !ok:
		case v.UnmetCondition(r, string(about.Client)) == "":
			found = p
			found.Sent = true
			possible++
		case possible == 0: // the client may have had this plan before
			found = p
		}
	}
	if possible != 1 {
		return PlanOf(spec, found.Granted)
	}
	return found
}

// CurrentPlan returns the plan that a bucket has in v, in the window that ends at end. last is the one that it had before,
// and is the result if v does not tell.
func (v *View) CurrentPlan(bucket []byte, last Plan, end, now int64) Plan {
	if v.RuleOf(bucket) == nil {
		return last
	}
	about, hasRecord := v.RequestOf(bucket, min(now, end-1))
	plans, former := v.plansOfKey(bucket), v.Active(last.Name, about.Now)
	if former != nil && former.keyPrefix != plans.First.keyPrefix {
		former = nil
	}
	if former != nil {
		about.resemble(former, last.Sent)
	}
	var rule *Rule
	switch selected := plans.Selected(&about, bucket); {
	case slices.Contains(selected, former):
		rule = former
	case former != nil && last.Sent && len(former.Attrs) > 0 && v.UnmetCondition(former, string(about.Client)) == "":
		rule = former // the requests may go on sending its attributes
	case len(selected) > 0 && (hasRecord || last.Name != ""):
		rule = selected[0]
	case former != nil:
		rule = former
	case plans.Count == 1 && last.Name == "":
		rule = plans.First
	default:
		return last
	}
	next := v.planBy(rule, &about, end)
	next.Sent = last.Sent
	if v.records != nil && end <= v.records.grantsExpired { // the leader's clock has passed the end already
		next.Granted = max(next.Granted, min(last.Granted, limit.MaxUnits-next.Limit))
	}
	return next
}

// resemble gives q an endpoint of r unless it has one, and with sent also a tier.
func (q *Request) resemble(r *Rule, sent bool) {
	if values := r.EndpointValues(); len(q.Endpoint) == 0 && len(values) > 0 {
		q.Endpoint = []byte(values[0])
	}
	if values := r.TierValues(); sent && len(q.Tier) == 0 && len(values) > 0 {
		q.Tier = []byte(values[0])
	}
}
