package ops

import (
	"cmp"
	"context"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// topShown is the most names in a list that a sentence or the status page shows.
const topShown = 10

// Question names who or what is explained, blocked, unblocked or reset.
type Question struct {
	Subject adminapi.Subject
	APIKey  string // stands in place of the subject's client

	ByForm    bool   // the status page asks, and not a command
	TypedKey  bool   // the page has put the client in place of a typed API key
	Confirmed string // the used units that the form's confirmation has shown
	// ShownBlocks is the Panel.Blocks of a form. If the blocks have changed since, it removes or shortens none.
	ShownBlocks string

	// ListReport is set by a list, which cannot ask all nodes once for each row. Explain then uses this
	// report, and leaves out past denials.
	ListReport *activity.Report
}

// Explain says what limits a subject.
func (c *Core) Explain(ctx context.Context, caller Caller, question Question) (adminapi.Explanation, error) {
	report := question.ListReport
	if report == nil {
		report = new(c.Report(ctx))
	}
	q, err := c.explain(ctx, caller, question, report)
	if err != nil {
		return adminapi.Explanation{}, err
	}
	return q.explanation(), nil
}

func (c *Core) explain(ctx context.Context, caller Caller, question Question, r *activity.Report) (*inquiry, error) {
	if question.Subject.Policy != "" {
		question = c.byLabel(ctx, caller, question)
	}
	q, err := c.newInquiry(caller, question)
	if err := cmp.Or(caller.Check("rl.explain"), err); err != nil {
		return nil, err
	}
	if err := q.findNow(ctx, r); err != nil {
		return nil, err
	}
	if question.ListReport == nil {
		q.findDenials(r)
	}
	return q, nil
}

// findNow is find with the current policies.
func (q *inquiry) findNow(ctx context.Context, report *activity.Report) error {
	q.view, q.now = q.core.View(), q.core.Now()
	err := q.find(ctx, report)
	if err != nil && q.core.Ready() != nil {
		return &Error{Unavailable, err}
	}
	return err
}

// Act runs the action Block, Unblock, Exempt, Unexempt or Reset on a subject. The result for a form has
// neither After nor Messages, because the page asks for a Panel next.
func (c *Core) Act(
	ctx context.Context, caller Caller, action Action, question Question, request *adminapi.BlockRequest,
) (adminapi.ActionResult, error) {
	a := c.begin(caller, action)
	a.dryRun = request.DryRun
	q, changed, err := a.act(ctx, question, request)
	if q != nil {
		a.attrs = append(q.logged(), a.attrs...)
	}
	if a.end(err) != nil {
		return adminapi.ActionResult{}, err
	}
	result := adminapi.ActionResult{Changed: changed, Buckets: q.refilled, BlockOutcome: q.blocked}
	if a.dryRun {
		result.Messages = q.dryRunResult()
	} else if !question.ByForm {
		if q.findNow(ctx, new(c.Report(ctx))) == nil {
			result.After = new(q.explanation())
		}
		result.Messages = q.result(action, changed)
	}
	return result, nil
}

// act returns the number of changed policies or buckets.
func (a *attempt) act(ctx context.Context, question Question, request *adminapi.BlockRequest) (*inquiry, int64, error) {
	if err := cmp.Or(a.check(), a.core.ReadOnly()); err != nil {
		return nil, 0, err
	}
	view, stale := Wait(ctx, a.core.Policies.Latest)
	if a.action == Block || question.Subject.Policy != "" {
		question = a.core.byLabel(ctx, a.caller, question)
	}
	q, err := a.core.newInquiry(a.caller, question)
	if err != nil {
		return nil, 0, err
	}
	a.joinWrites()
	var changed int64
	endsBlocks := a.action == Unblock || request.Shorten
	switch {
	case a.dryRun && q.kind != kindList:
		err = errorf(Invalid, "dry_run is only for storing a list")
	case q.kind != kindList && (a.action == Exempt || a.action == Unexempt):
		err = errorf(Invalid, "an allow list needs the parameter list, with its name")
	case a.action == Reset: // it needs no leader
		changed, err = q.reset(ctx, a)
	case stale != nil:
		err = stale
	case endsBlocks && q.hasOtherBlocks(view, question.ShownBlocks):
		err = errorf(WrongVersion, "the block has changed since the page has shown it, so check it and try again")
	case a.action == Block, a.action == Exempt:
		changed, err = q.blockAction(ctx, a, view, request)
	case a.action == Unexempt:
		changed, err = q.deleteRules(ctx, a, q.ownAllowList(view))
	default:
		changed, err = q.deleteRules(ctx, a, q.ownBlocks(view))
	}
	return q, changed, err
}

// logged returns the subject's attributes for the log.
func (q *inquiry) logged() []any {
	name := display.Readable(q.withoutSecret(cmp.Or(q.client(), q.name)))
	if q.kind == kindClient || q.kind == kindAddress {
		return []any{"client", name}
	}
	return []any{q.kind, name}
}
