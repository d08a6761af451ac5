package ops

import (
	"cmp"
	"context"
	"fmt"
	"slices"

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

func (q *inquiry) offerBlock() adminapi.Offer {
	if q.kind == kindList || q.secret != "" && q.client() == "" {
		return adminapi.Offer{}
	}
	blocks, err := q.newBlocks(q.view, 0)
	if err != nil {
		return adminapi.Offer{Why: "No block is possible: " + err.Error() + "."}
	}
	if e := q.exemption(blocks[0], q.identified(nil)); e != nil {
		return adminapi.Offer{Why: "A block would have no effect: the exemption " + display.Readable(e.Name) +
			" lifts its scope. Change or delete that policy first."}
	}
	// Any word matches a policy for all clients, so only its buckets in use tell what it is.
	inUse := filter(q.rows, func(r *foundRow) bool {
		return !r.shared && !r.blocks() && (r.used() || r.recent || r.denies())
	})
	if len(inUse) > 0 && !slices.ContainsFunc(inUse, func(r foundRow) bool { return !r.stray }) {
		return adminapi.Offer{Why: "A block would have no effect: " + q.whyNoBlock(inUse[0].Name.Policy) + "."}
	}
	return adminapi.Offer{Possible: true}
}

// whyNoBlock says why a block does not reach the callers of a policy, a domain or RL.ALLOW, and what does.
func (q *inquiry) whyNoBlock(name string) string {
	domain := q.domain(name)
	switch {
	case name == "":
		return "RL.ALLOW ignores policies, so only the application can refuse a key"
	case domain != nil && !domain.Policies:
		return display.Readable(name) + " ignores policies; give the domain policies: true, or a rule for this value " +
			"with requests_per_unit: 0"
	}
	return display.Readable(name) + " counts by other values than a client or an address; a policy with LIMIT 0 " +
		"and a condition such as ATTR user ada blocks those"
}

func (q *inquiry) offerUnblock() adminapi.Offer {
	if len(q.ownBlocks(q.view)) > 0 {
		return adminapi.Offer{Possible: true}
	}
	if blocks := q.blocking(); len(blocks) > 0 {
		return adminapi.Offer{Why: fmt.Sprintf("No block names only this %s. To lift %s, unblock that range or list, "+
			"or change the policy.", q.kind, namesOf(blocks))}
	}
	return adminapi.Offer{}
}

func (q *inquiry) blocking() []foundRow {
	return filter(q.rows, func(r *foundRow) bool { return r.blocks() && r.denies() })
}

// refillable returns the subject's own rows that are in use, or may be.
func (q *inquiry) refillable() []foundRow {
	return filter(q.rows, func(r *foundRow) bool { return !r.blocks() && !r.shared && (r.used() || r.Unknown) })
}

func (q *inquiry) offerReset() adminapi.Offer {
	reached := filter(q.refillable(), func(r *foundRow) bool { return r.used() && q.reaches(r) })
	offer := adminapi.Offer{Possible: len(reached) > 0}
	if !offer.Possible {
		offer.Why = q.beyondReset()
	}
	return offer
}

// beyondReset names the limits that deny the subject even after a reset, or returns "".
func (q *inquiry) beyondReset() string {
	denying := filter(q.rows, func(r *foundRow) bool { return r.denies() && !r.blocks() })
	if shared := filter(denying, func(r *foundRow) bool { return r.shared }); len(shared) > 0 {
		return "Others share the empty bucket of " + policiesOf(shared) +
			", so it is refilled only if you reset it by its name."
	}
	if never := filter(denying, func(r *foundRow) bool { return r.Decision.WaitMS < 0 }); len(never) > 0 {
		return "Even a full bucket of " + policiesOf(never) + " denies this request, so only a higher limit helps."
	}
	return ""
}

// result returns the sentences about an action that has changed n policies or buckets. The rows of q must
// be from after it.
func (q *inquiry) result(action Action, n int64) []string {
	var all []string
	switch {
	case action == Block:
		return q.blockResult(n)
	case action == Grant, action == ChangeClient:
		return q.planResult(action, n)
	case action == Exempt:
		return q.exemptResult(n)
	case action == Unexempt && n == 0:
		return []string{"No allow list has this name, so nothing was removed."}
	case action == Unexempt:
		return []string{"The allow list was removed."}
	case action == Unblock && n == 0:
		all = []string{"No block names only this " + q.kind + ", so nothing was removed."}
	case action == Unblock:
		all = []string{fmt.Sprintf("Blocks removed: %d.", n)}
	case action == Reset:
		all = q.resetResult(n)
	default:
		return nil
	}
	for _, block := range q.blocking() {
		rule := display.Readable(q.describeRule(&block))
		all = append(all, fmt.Sprintf("The policy %s still blocks it (%s).", block.policyName(), rule))
	}
	if empty := filter(q.refillable(), (*foundRow).denies); len(empty) > 0 {
		all = append(all, "A limit or a penalty of "+policiesOf(empty)+" still denies it.")
	}
	if why := q.beyondReset(); why != "" {
		all = append(all, why)
	}
	return all
}
