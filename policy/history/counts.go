package history

import (
	"slices"

	"github.com/rlserver/rlserver/policy"
)

// This file finds what the undo of a change does to quotas.

// The notes of a plan name no policy and no client, because the user may not be allowed to see them.
const (
	unitsStay = "the units that were used since the change stay where they were charged, and so do grants; " +
		"a former bucket still has its own"
	datesWait = "a billing date returns only when the client's current window ends"
)

// noteCounts completes a plan that has its edits.
func (p *Plan) noteCounts(s State, c Change, now int64) {
	undone, err := s.Apply(p.Edits, nil, 0, now)
	if err != nil {
		return // the undo fails too
	}
	var touchesCounts bool
	for _, e := range p.Edits {
		switch before, after := e.Values(); e.Kind {
		case Policy:
			touchesCounts = p.notePolicy(e.Name, s.Policies, undone.Policies) || touchesCounts
		case Record:
			p.noteDate(e.Name, after, s.Policies, c, now)
			selectsPolicies := func(word string) bool { return word != keyWord && word != anchorWord }
			if before == nil || after == nil || slices.ContainsFunc(differingWords(before, after), selectsPolicies) {
				touchesCounts = true
			}
		default:
		}
	}
	if touchesCounts || p.ChangesWindows {
		p.Notes = slices.Insert(p.Notes, 0, unitsStay)
	}
	if len(p.Waits) > 0 {
		p.Notes = slices.Insert(p.Notes, 0, datesWait)
	}
}

// notePolicy reports whether the policy is a quota that counts differently in the two views.
func (p *Plan) notePolicy(name string, current, undone *policy.View) (differs bool) {
	undo := policy.Change{Name: name, Old: current.Get(name), New: undone.Get(name)}
	change := policy.Change{Name: name, Old: undo.New, New: undo.Old}
	effects := []policy.QuotaEffect{undo.QuotaEffect(undone), change.QuotaEffect(current)}
	if slices.Contains(effects, policy.QuotaShortened) || slices.Contains(effects, policy.QuotaRescheduled) {
		p.ChangesWindows = true
	}
	p.ChangesBuckets = p.ChangesBuckets || slices.Contains(effects, policy.QuotaMoved)
	return slices.Max(effects) != policy.QuotaUnchanged
}

// noteDate decides from when the billing date applies that a client's record gets with the value next.
func (p *Plan) noteDate(client string, next Value, view *policy.View, c Change, now int64) {
	if next == nil {
		return
	}
	change := next.recordChange(client)
	until := view.DateWaitsUntil(&change, now)
	record, _ := view.Records().Get(client)
	cancelsWait := now < record.Until && record.Former == *change.Anchor
	// The dates of releases up to 0.8.0 did not wait, and their undo must bring the former window back.
	didNotWait := record.Until == 0 && record.AnchorSince >= c.Time && now-c.Time <= policy.UndoCorrectsFor
	switch {
	case until == 0, cancelsWait:
	case didNotWait:
		p.ChangesWindows = true
	case p.Waits == nil:
		p.Waits = map[string]int64{client: until}
	default:
		p.Waits[client] = until
	}
}
