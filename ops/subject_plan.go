package ops

import (
	"maps"
	"slices"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/display"
)

// PlanOffers holds the ways in which the page offers to give a client more units without erasing its count.
type PlanOffers struct {
	Client string
	Grants []GrantOffer
	Record policy.Record
	Tiers  []string // those to choose from; empty if the client has no record, or no policy has a tier
	Notes  []string // where a grant or another plan has no effect
}

// GrantOffer is a quota that takes a grant.
type GrantOffer struct {
	Policy string
	Units  int64 // of the grant that a new one replaces
	Until  string
}

// isKnownClient reports whether the subject is one client, and not a misspelled name or a revoked API key.
func (q *inquiry) isKnownClient(outcome adminapi.Outcome) bool {
	return q.client() != "" && q.kind != kindRange && (hasRecord(q.view, q.client()) || outcome != adminapi.OutcomeNotFound)
}

func (q *inquiry) newPlanOffers() PlanOffers {
	record, exists := q.view.Records().Get(q.client())
	offers := PlanOffers{Client: q.client(), Record: record}
	limits := filter(q.rows, func(r *foundRow) bool {
		return r.rule != nil && r.rule.HasBuckets() && !r.Shadow && !r.lifted && !r.unmet
	})
	var refusing []foundRow
	if offers.Grants, refusing = q.grantOffers(filter(limits, (*foundRow).isQuota)); len(refusing) > 0 {
		offers.Notes = append(offers.Notes, "No grant is possible in "+policiesOf(refusing)+
			": a grant needs a fixed window and one bucket for each client.")
	}
	if !exists {
		return offers
	}
	offers.Tiers = q.tierChoices(record.Tier)
	for _, warning := range q.view.TierWarnings([]policy.RecordChange{{Tier: &record.Tier}}) {
		offers.Notes = append(offers.Notes, "Warning: "+warning)
	}
	own := filter(limits, func(r *foundRow) bool { return r.rule.ClientValues() != nil && r.rule.TierValues() == nil })
	if len(own) > 0 && len(offers.Tiers) > 0 {
		offers.Notes = append(offers.Notes, "Another plan does not change the policies that name this client: "+namesOf(own)+".")
	}
	return offers
}

// grantOffers returns one offer for each bucket of the quotas, and the quotas that take no grant.
func (q *inquiry) grantOffers(quotas []foundRow) (offers []GrantOffer, refusing []foundRow) {
	offered := map[string]bool{}
	for _, row := range quotas {
		switch g, err := q.view.NewGrant(q.client(), row.rule.Name, 0, q.now); {
		case err != nil:
			refusing = append(refusing, row)
		case !offered[g.Bucket]:
			offered[g.Bucket] = true
			granted := grantedUnits(q.view, grantedName(q.view, g.Client), g.Bucket, q.now)
			offers = append(offers, GrantOffer{row.rule.Name, granted, display.Time(g.End)})
		}
	}
	return offers, refusing
}

// lacksGrant reports whether a row is a used-up quota of the subject's client that takes a grant.
func (q *inquiry) lacksGrant(r *foundRow) bool {
	if r.rule == nil || !r.isQuota() || !r.denies() || r.Penalized || r.shared {
		return false
	}
	_, err := q.view.NewGrant(q.client(), r.rule.Name, 0, q.now)
	return err == nil
}

// tierChoices returns the tiers of the enforced policies that the caller sees. If there are any, it adds the
// current tier, and "" for none.
func (q *inquiry) tierChoices(current string) []string {
	tiers := map[string]bool{}
	for rule := range q.view.From("") {
		for _, tier := range rule.TierValues() {
			if rule.Mode == policy.Enforce && !rule.Expired(q.now) && q.caller.SeesPolicy(rule) {
				tiers[tier] = true
			}
		}
	}
	if len(tiers) > 0 {
		tiers[current], tiers[""] = true, true
	}
	return slices.Sorted(maps.Keys(tiers))
}

// planResult returns the sentences about a grant or a change of plan. replaced is the units of the earlier grant.
func (q *inquiry) planResult(action Action, replaced int64) []string {
	all := []string{"The plan was stored."}
	if action == Grant {
		all = []string{"The grant was stored."}
	}
	if replaced > 0 {
		all = append(all, "It replaces a grant of "+display.Count(replaced)+".")
	}
	if denying := filter(q.rows, (*foundRow).denies); len(denying) > 0 {
		all = append(all, "Requests are denied by "+policiesOf(denying)+".")
	}
	for _, g := range currentGrants(q.view, q.client(), q.now) {
		for _, warning := range q.view.GrantWarnings(g) {
			all = append(all, "Warning: "+warning+".")
		}
	}
	return all
}
