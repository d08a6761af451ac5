package ops

import (
	"context"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/internal/activity"
	"github.com/rlserver/rlserver/internal/adminapi"
	"github.com/rlserver/rlserver/internal/display"
)

// Panel is what the status page shows of a subject.
type Panel struct {
	adminapi.Explanation

	Resets ResetOffers
	Result string // what PanelOptions.Done has done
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
	if caller.Check(Reset.Commands()...) == nil && c.ReadOnly() == nil {
		p.Resets = q.newResetOffers(ctx, options.Confirm)
	}
	return p, nil
}

func (q *inquiry) newResetOffers(ctx context.Context, confirm bool) (offers ResetOffers) {
	inUse := filter(q.refillable(), (*foundRow).used)
	inUse = append(filter(inUse, (*foundRow).denies), filter(inUse, func(r *foundRow) bool { return !r.denies() })...)
	for i := range inUse {
		switch row := &inUse[i]; {
		case row.isQuota() && row.named && confirm:
			offers.Confirmation = q.newConfirmation(ctx, row)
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

// newConfirmation returns nil if the used units of the row cannot be read.
func (q *inquiry) newConfirmation(ctx context.Context, row *foundRow) *adminapi.RefilledBucket {
	if q.core.Buckets == nil {
		return nil
	}
	rows, _ := q.readAgain(ctx, []foundRow{*row})
	if len(rows) == 0 || rows[0].Unknown {
		return nil
	}
	return new(q.describeRefilled(&rows[0]))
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
		case err != nil, row.Used-int64(shown) > row.Decision.Limit/100:
			return errorf(Conflict, "%s needs a confirmation of the units that are used now", row.policyName())
		}
	}
	return nil
}
