package policy

import "fmt"

// checkExemption refuses the options that have no meaning with EXEMPT.
func checkExemption(p *Policy) error {
	if word := p.countingWord(); word != "" {
		return invalidf(word, "cannot be used with EXEMPT, which has no limit and no bucket")
	}
	if p.Mode == Shadow {
		return invalidf("MODE", "must be enforce or off with EXEMPT, got shadow")
	}
	return nil
}

// countingWord returns the first option of p that neither an exemption nor a price can have, or "".
func (p *Policy) countingWord() string {
	switch {
	case p.Limit != 0 || p.Block:
		return "LIMIT"
	case p.Window != 0:
		return "WINDOW"
	case p.Per != nil:
		return "PER"
	}
	return p.bucketWord()
}

// Lifts reports whether r is an exemption that lifts the limit or block other, for a request that
// matches both.
func (r *Rule) Lifts(other *Rule) bool {
	return r.Exempt && (r.Scope == other.ScopeName() || r.Scope == "" && !other.Block)
}

// liftedBy returns the first exemption that lifts r, or nil. r may be nil.
func liftedBy(exemptions []Pick, r *Rule) *Rule {
	for i := 0; r != nil && i < len(exemptions); i++ {
		if exemption := exemptions[i].Exempt; exemption.Lifts(r) {
			return exemption
		}
	}
	return nil
}

// appendExemptions appends a Pick for the most specific matching exemption without a scope, and one
// for that of each scope.
func (m *matcher) appendExemptions(p *lookup, picks []Pick) []Pick {
	first := len(picks)
	picks = m.exemptions.resolve(p, picks)
	for i := first; i < len(picks); i++ {
		picks[i] = Pick{Scope: picks[i].Rule.Scope, Exempt: picks[i].Rule}
	}
	return picks
}

// exempt removes what exemptions lift from the picks after first, and appends those exemptions. The
// winners are already chosen, so a policy that has lost does not take the place of a lifted one.
//
// If a client becomes exempt between a reservation and its settlement, the settlement has no effect, because its
// policy is lifted too. The estimated cost stays charged.
func (m *matcher) exempt(p *lookup, picks []Pick, first int) []Pick {
	end := len(picks)
	if picks = m.appendExemptions(p, picks); len(picks) == end {
		return picks
	}
	for i := first; i < end; i++ {
		if liftedBy(picks[end:], picks[i].Rule) != nil {
			picks[i].Rule = nil
		}
		if liftedBy(picks[end:], picks[i].Shadow) != nil {
			picks[i].Shadow = nil
		}
	}
	return withoutEmpty(picks, first)
}

// exemptionWarnings returns the warnings about an exemption that do not depend on other policies.
func (r *Rule) exemptionWarnings() (all []Warning) {
	if !r.Exempt || r.Mode == Off {
		return nil
	}
	if len(r.lists) == 0 {
		lifted, until := "all limits", "it is deleted"
		if r.Scope != "" {
			lifted = "scope " + r.Scope
		}
		if r.Temporary() {
			until = "it expires"
		}
		all = append(all, r.warning("EXEMPT", fmt.Sprintf(
			"EXEMPT without CLIENT, TIER, ENDPOINT or ATTR switches %s off for all clients, until %s", lifted, until)))
	}
	if r.Priority != 0 {
		all = append(all, r.warning("PRIORITY",
			"PRIORITY does not change what an exemption lifts; it only selects which of several exemptions a reply names"))
	}
	return all
}

// unusedScopeWarnings warns if r is an exemption for a scope that no other policy has.
func (s *search) unusedScopeWarnings(r *Rule) []Warning {
	if !r.Exempt || r.Scope == "" || s.hasScope(r.homeScope()) {
		return nil
	}
	return []Warning{r.warning("SCOPE", fmt.Sprintf(
		"it lifts nothing, because no policy has SCOPE %s; leave SCOPE out to lift the limits of all scopes", r.Scope))}
}

// homeScope returns the scope under which Explain lists the rule, with "" for the default scope.
func (r *Rule) homeScope() string {
	if r.Scope == DefaultScope {
		return ""
	}
	return r.Scope
}
