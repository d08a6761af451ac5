package policy

import (
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/limit"
)

// The search for conflicting policies stops after it has compared maxCompared policies or found
// maxConflicts conflicts.
const (
	maxCompared  = 1000
	maxConflicts = 3
)

// maxWarnings limits the warnings about one document.
const maxWarnings = 1000

// minSlidingLimit is the lowest LIMIT that ALGO sliding-window accepts without a warning. Under
// steady load the algorithm allows about one unit per window too few, which is over 10% of a lower
// limit.
const minSlidingLimit = 10

// Warning describes a valid policy that probably does not do what its author meant.
type Warning struct {
	Policy string // the policy's name
	Line   int    // the field's line; 0 if it is unknown
	Text   string

	word string // the option that the warning is about, such as ALGO; empty for the whole policy
}

// String returns the warning with its policy and line.
func (w Warning) String() string {
	if w.Line == 0 {
		return fmt.Sprintf("policy %s: %s", w.Policy, w.Text)
	}
	return fmt.Sprintf("policy %s (line %d): %s", w.Policy, w.Line, w.Text)
}

func (r *Rule) warning(word, text string) Warning {
	return Warning{Policy: r.Name, Text: text, word: word}
}

// Warnings returns the warnings that do not depend on other policies.
func (r *Rule) Warnings() []Warning {
	all := slices.Concat(r.typos(), r.calendarWarnings(), r.blockWarnings())
	if r.OnLoss == OnLossEmpty && r.OnError != OnErrorClosed {
		all = append(all, r.warning("ONLOSS", "ONLOSS empty without ONERROR closed: requests that cannot be counted may pass, so it may still admit more than its limit"))
	}
	if r.Algorithm == limit.SlidingWindow && r.Limit < minSlidingLimit {
		all = append(all, r.warning("ALGO", fmt.Sprintf(
			"ALGO sliding-window with LIMIT %d allows only about %g per window under steady load; use sliding-log for limits under %d",
			r.Limit, max(float64(r.Limit-1), 0.5), minSlidingLimit)))
	}
	return all
}

// Warnings returns the warnings about adding r to v: those of Rule.Warnings, conflicts in which
// one policy hides another, and other scopes that limit r's client. Each search stops after 1,000
// policies (maxCompared).
func (v *View) Warnings(r *Rule) []string {
	var all []string
	for _, w := range slices.Concat(r.Warnings(), v.conflicts(r), v.otherScopeWarnings(r)) {
		all = append(all, w.Text)
	}
	if old := v.Get(r.Name); old != nil && r.Temporary() && !old.Temporary() {
		all = append(all, "it replaces a permanent policy with the same name, which does not return when this one expires")
	}
	if r.Mode == Off {
		all = append(all, "MODE off: it applies to no request")
	}
	return all
}

// Conflicts returns one warning for each policy that hides an earlier policy of the set or is hidden
// by it. A policy hides another if it wins for requests that the other is meant to limit. Conflicts
// compares only the first 1,000 policies (maxCompared).
func Conflicts(set []*Rule) (all []Warning) {
	earlier := new(View).copy()
	for _, r := range set[:min(len(set), maxCompared)] {
		if found := earlier.conflicts(r); len(found) > 0 {
			all = append(all, found[0])
		}
		earlier.set(r)
	}
	return all
}

// conflicts returns warnings about policies of v that keep r from applying, or the reverse: either
// both match the same requests, or a client's policy overrides an endpoint's policy.
func (v *View) conflicts(r *Rule) (all []Warning) {
	var overrides, duplicates []string
	compared := 0
	for other := range v.From("") {
		if compared++; compared > maxCompared || len(overrides)+len(duplicates) == maxConflicts {
			break
		}
		if other.Name == r.Name || other.Scope != r.Scope || other.Mode != Enforce || r.Mode != Enforce {
			continue
		}
		switch first, second := byPrecedence(r, other); {
		case second.Blocks(): // blockConflicts reports this
		case !first.Blocks() && first.hidesEndpointRule(second):
			overrides = append(overrides, fmt.Sprintf(
				"in scope %s policy %s overrides %s, so the limit on ENDPOINT %s does not apply to client %s: give %s its own SCOPE if it must always apply",
				r.ScopeName(), first.Name, second.Name, second.Endpoint, quote(first.Client), second.Name))
		case second == r && first.sameMatch(r):
			duplicates = append(duplicates, fmt.Sprintf("policy %s matches the same requests in scope %s and takes precedence, so this policy never applies", first.Name, r.ScopeName())+r.scopeAdvice(other))
		case second == other && r.sameMatch(other):
			duplicates = append(duplicates, fmt.Sprintf("policy %s matches the same requests in scope %s and no longer applies, because this policy takes precedence", other.Name, r.ScopeName())+r.scopeAdvice(other))
		}
	}
	for _, text := range append(overrides, duplicates...) {
		all = append(all, r.warning("", text))
	}
	return append(v.blockConflicts(r), all...)
}

// scopeAdvice returns advice for two conflicting policies that limit different things, such as
// requests and tokens. It returns "" for other policies.
func (r *Rule) scopeAdvice(other *Rule) string {
	if r.Cost == other.Cost && r.Months == other.Months && (r.Algorithm == limit.Concurrency) == (other.Algorithm == limit.Concurrency) {
		return ""
	}
	return "; give each its own SCOPE to apply both"
}

func byPrecedence(a, b *Rule) (first, second *Rule) {
	if a.sortKey < b.sortKey {
		return a, b
	}
	return b, a
}

// hidesEndpointRule reports whether r is a client-wide policy that exempts its client from the
// endpoint policy other. It assumes that r takes precedence.
func (r *Rule) hidesEndpointRule(other *Rule) bool {
	return r.Client != "" && r.endpoint == nil && len(r.Attrs) == 0 &&
		other.endpoint != nil && (other.Client == "" || other.Client == r.Client) &&
		(r.Tier == "" || other.Tier == "" || r.Tier == other.Tier)
}

// sameMatch reports whether both rules match the same requests.
func (r *Rule) sameMatch(other *Rule) bool {
	return r.Client == other.Client && r.Tier == other.Tier && r.Endpoint == other.Endpoint &&
		slices.Equal(r.Attrs, other.Attrs) && slices.Equal(r.Per, other.Per)
}
