package policy

import "github.com/rlserver/rlserver/limit"

// Releases up to 0.7.0 name no policy in a charge, and store none with a count as long as its spec tells which one it is.

// PlanOfSpec returns the plan of a count that no charge has named, in the window that ends at end. It has no name unless
// the client's record selects a policy that gives spec, or only one other policy can.
func (v *View) PlanOfSpec(bucket []byte, spec limit.Spec, end, now int64) Plan {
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

// planGiving is planBy, if that gives spec. A grant explains spec even if another schedule has ended it since.
func (v *View) planGiving(r *Rule, about *Request, spec *limit.Spec, end int64) (_ Plan, ok bool) {
	p := v.planBy(r, about, end)
	if g, granted := v.records.grant(r, about.Client); granted && g.From < end && !p.Gives(spec) {
		p.Granted = g.Units
	}
	return p, p.Gives(spec)
}
