package policy

import (
	"fmt"
	"strconv"

	"github.com/rlserver/rlserver/limit"
)

// Blocks and exemptions single requests out, and count nothing: a block denies them, and an exemption lifts their limits.

// Blocks reports whether the policy has LIMIT 0 and no OVERAGE. Such a policy, a block, denies every request to
// which it applies. It has no buckets, and its Rule has the zero Spec.
func (p *Policy) Blocks() bool { return p.Block }

// BlockDecision returns the denial of a block at now, in Unix nanoseconds. Its waits are the time
// until the block expires, or -1 if the block is permanent.
func (r *Rule) BlockDecision(now int64) limit.Decision {
	d := r.CapWait(limit.Decision{WaitMS: -1}, now)
	d.ResetMS = d.WaitMS
	return d
}

// blockWarnings returns the warnings about a block that do not depend on other policies.
func (r *Rule) blockWarnings() (all []Warning) {
	if !r.Blocks() {
		return nil
	}
	if r.Window != 0 && !r.Temporary() {
		all = append(all, r.warning("WINDOW", "WINDOW has no effect with LIMIT 0, so this block is permanent; EXPIRES ends a block"))
	}
	if len(r.lists) == 0 && len(r.Per) == 0 && r.Mode == Enforce {
		all = append(all, r.warning("LIMIT", "LIMIT 0 without CLIENT, TIER, ENDPOINT or ATTR blocks all clients"))
	}
	return all
}

// limitWord is LIMIT. It sets Block for 0, so that Compile can distinguish 0 from an omitted LIMIT.
func limitWord() Word {
	w := numberWord("LIMIT", "is the units that a bucket regains in each WINDOW, from 1 to 1000000000000. LIMIT 0 "+
		"makes the policy a block, or with OVERAGE a quota without included units", 0, limit.MaxUnits, func(p *Policy) *int64 { return &p.Limit })
	setNumber := w.Set
	w.Set = func(p *Policy, values [][]byte) error {
		err := setNumber(p, values)
		p.Block = err == nil && p.Limit == 0
		return err
	}
	w.Get = func(p *Policy) [][]string {
		return valueIf(p.Limit != 0 || p.Block || p.onlyOverage(), strconv.FormatInt(p.Limit, 10))
	}
	return w
}

// checkBlock refuses the options that describe a bucket, because a block has none.
func checkBlock(p *Policy) error {
	if p.Limit != 0 {
		return invalidf("LIMIT", "must be 0 for a block, got %d", p.Limit)
	}
	if word := p.bucketWord(); word != "" {
		return invalidf(word, "cannot be used with LIMIT 0, which denies every request and has no bucket")
	}
	if p.Months != 0 {
		return invalidf("WINDOW", "cannot be in months with LIMIT 0, which needs no window")
	}
	return checkDuration("WINDOW", p.Window)
}

// bucketWord returns the first option of p that neither a block nor an exemption can have, or "".
func (p *Policy) bucketWord() string {
	for _, option := range []struct {
		word  string
		given bool
	}{
		{"BURST", p.Burst != 0},
		{"ALGO", p.Algorithm != 0},
		{"PENALTY", p.Penalty != 0},
		{"ONERROR", p.OnError != 0},
		{"ONLOSS", p.OnLoss != 0},
		{"FORCE", p.Force},
		{"COST", p.Cost != ""},
		{"ANCHOR", p.Anchor != ""},
		{"ZONE", p.Zone != ""},
		{"BUCKET", p.Bucket != ""},
		{"PREFETCH", p.Prefetch},
		{"OVERAGE", p.Overage != 0},
		{"FAIR", p.Fair != nil},
	} {
		if option.given {
			return option.word
		}
	}
	return p.prefixWord()
}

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
