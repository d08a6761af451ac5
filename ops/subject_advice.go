package ops

import (
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/display"
)

// This file says which actions would have an effect on a subject, and what an action has left.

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
