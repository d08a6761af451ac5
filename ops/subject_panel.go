package ops

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// Panel is what the status page shows of a subject.
type Panel struct {
	adminapi.Explanation

	Resets ResetOffers
	Plan   PlanOffers
	Result string // what PanelOptions.Done has done

	Blocks      uint64 // the highest version of the subject's own blocks, or 0
	WiderBlocks []WiderBlock
}

// WiderBlock is a range or a list that blocks the subject, and that can be unblocked only as a whole.
type WiderBlock struct {
	Name  string // such as "range 192.0.2.0/24"
	Query string // the encoded subject
}

// PanelOptions comes from a link, which anyone can write. So it only selects among fixed texts and known names.
type PanelOptions struct {
	Confirm  bool   // the user wants to reset the quota that the subject names
	Done     Action // of the form that has led to the page
	Changed  int64
	Refilled []adminapi.RefilledBucket
}

// ResetOffers holds the ways in which the page offers to reset a subject.
type ResetOffers struct {
	Button       string                   // the label of the button for all that needs no confirmation, if any
	Quotas       []adminapi.ExplainedRow  // each needs a confirmation; first those that deny
	Confirmation *adminapi.RefilledBucket // nil unless the user is asked for one

	caveats []string // on the units in Confirmation
}

// Panel is Explain for the status page, which has a report already.
func (c *Core) Panel(
	ctx context.Context, caller Caller, question Question, report *activity.Report, options PanelOptions,
) (Panel, error) {
	q, err := c.explain(ctx, caller, question, report)
	if err != nil {
		return Panel{}, err
	}
	for _, b := range options.Refilled {
		rule := q.view.Get(b.Policy)
		known := b.Policy == keyPolicy || q.domain(b.Policy) != nil && caller.Sees("") || rule != nil && caller.SeesPolicy(rule)
		if known && len(q.refilled) < topShown {
			q.refilled = append(q.refilled, adminapi.RefilledBucket{Policy: display.Readable(b.Policy), Used: b.Used})
		}
	}
	p := Panel{Explanation: q.explanation(), Result: strings.Join(q.result(options.Done, options.Changed), " ")}
	if c.ReadOnly() == nil {
		p.Blocks = q.blocksVersion(q.view)
		p.WiderBlocks = q.widerBlocks()
	}
	if c.ReadOnly() == nil && q.isKnownClient(p.Outcome) {
		p.Plan = q.newPlanOffers()
	}
	if caller.Check(Reset.Commands()...) == nil && c.ReadOnly() == nil {
		p.Resets = q.newResetOffers(ctx, options.Confirm)
		p.Notes = append(p.Notes, p.Resets.caveats...)
	}
	return p, nil
}

func (q *inquiry) blocksVersion(view *policy.View) (version uint64) {
	for _, rule := range q.ownBlocks(view) {
		version = max(version, rule.Version)
	}
	return version
}

// hasOtherBlocks reports whether the subject has a later block than a form has shown.
func (q *inquiry) hasOtherBlocks(view *policy.View, shown string) bool {
	version, _ := strconv.ParseUint(shown, 10, 64) // 0 if it is no number
	return shown != "" && q.blocksVersion(view) > version
}

func (q *inquiry) widerBlocks() (all []WiderBlock) {
	blocking := q.blocking()
	if len(blocking) == 0 || !q.caller.Sees("") {
		return nil
	}
	own := q.ownBlocks(q.view) // it reads all policies
	for _, row := range blocking {
		subject := subjectOfBlock(row.rule)
		block := WiderBlock{kindRange + " " + subject.Range, subject.query()}
		if subject.List != "" {
			block.Name = kindList + " " + display.Readable(subject.List)
		}
		isOwn := slices.ContainsFunc(own, func(rule *policy.Rule) bool { return rule.Name == row.rule.Name })
		// A block has two policies, one for the client and one for the address.
		if subject.Range+subject.List != "" && !isOwn && !slices.Contains(all, block) {
			all = append(all, block)
		}
	}
	return all
}

func (q *inquiry) newResetOffers(ctx context.Context, confirm bool) (offers ResetOffers) {
	inUse := filter(q.refillable(), (*foundRow).used)
	inUse = append(filter(inUse, (*foundRow).denies), filter(inUse, func(r *foundRow) bool { return !r.denies() })...)
	inUse = append(inUse, q.partialQuotas(ctx)...)
	for i := range inUse {
		switch row := &inUse[i]; {
		case row.isQuota() && row.named && confirm:
			offers.Confirmation, offers.caveats = q.newConfirmation(ctx, row)
		case row.isQuota() && q.queryOf(row) != "":
			offers.Quotas = append(offers.Quotas, q.describe(row))
		case row.isQuota():
		case row.named:
			offers.Button = "Reset " + row.policyName()
		case q.reaches(row):
			offers.Button = "Reset limits"
		}
	}
	return offers
}

// partialQuotas returns the quotas that look full, although an undo or a failed node may bring units back.
func (q *inquiry) partialQuotas(ctx context.Context) []foundRow {
	full := filter(q.rows, func(r *foundRow) bool { return r.isQuota() && !r.shared && !r.used() && !r.Unknown })
	read, _ := q.readAgain(ctx, full) // it fails only for a used row
	return filter(read, (*foundRow).Partial)
}

// newConfirmation returns nil if the row has no units to erase, or if they cannot be read.
func (q *inquiry) newConfirmation(ctx context.Context, row *foundRow) (_ *adminapi.RefilledBucket, caveats []string) {
	rows, _ := q.readAgain(ctx, []foundRow{*row})
	if len(rows) == 0 || rows[0].Unknown || !rows[0].used() && !rows[0].Partial() {
		return nil, nil
	}
	return new(q.describeRefilled(&rows[0])), rows[0].caveats()
}

// checkConfirmed fails if a form would reset a quota without the used units that its confirmation shows.
// They may have grown by a hundredth of the limit, or else a busy client could never be reset.
func (q *inquiry) checkConfirmed(rows []foundRow) error {
	if !q.byForm {
		return nil
	}
	shown, err := strconv.ParseUint(q.confirmed, 10, 62)
	for _, row := range filter(rows, (*foundRow).isQuota) {
		switch {
		case row.Unknown:
			return errorf(Unavailable, "the owner of the bucket did not say how many units are used")
		case !row.used() && !row.Partial():
		case err != nil, row.Used-int64(shown) > row.Decision.Limit/100:
			return errorf(Conflict, "%s needs a confirmation of the units that are used now", row.policyName())
		}
	}
	return nil
}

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
