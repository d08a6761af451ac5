package ops

import (
	"context"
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
