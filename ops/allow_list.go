package ops

import (
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/display"
)

// allowListPrefix begins the name of an allow list's exemption.
const allowListPrefix = "allowlist:"

// newAllowList returns the one policy of an allow list. Unlike a block, it has no half for CLIENT, because a
// visitor may name itself like an address, and an IPv6 address does not stand for its /64.
func (q *inquiry) newAllowList(
	a *attempt, view *policy.View, request *adminapi.BlockRequest, end int64,
) ([]*policy.Rule, error) {
	p := policy.Policy{Name: allowListPrefix + q.name, Exempt: true, Expires: end}
	p.Attrs = []policy.Attr{{Name: address.Attr}}
	old := view.Get(p.Name)
	ranges, err := q.newRanges(a, request, old)
	if err != nil {
		return nil, err
	}
	if old != nil && !old.Exempt {
		return nil, errorf(Conflict, "the policy %s is no exemption; choose another name for the list", p.Name)
	}
	rule, err := policy.Compile(*p.WithRanges(ranges), q.core.Policies.Bounds())
	if err != nil {
		return nil, &Error{Invalid, err}
	}
	return []*policy.Rule{rule}, nil
}

// IsIntervention reports whether rule, which may be nil, has the name and the form that the actions Block and Exempt
// give their policies in every release. No policy file owns it.
func IsIntervention(rule *policy.Rule) bool {
	switch {
	case rule == nil:
		return false
	case rule.Exempt:
		return strings.HasPrefix(rule.Name, allowListPrefix) && rule.Scope == "" && conditionsOf(rule)[address.Attr] != nil
	}
	return isFromRoute(rule) && rule.Blocks() && rule.Priority == policy.MaxPriority
}

// ownAllowList returns the policy of the allow list that the subject names, if there is one.
func (q *inquiry) ownAllowList(view *policy.View) []*policy.Rule {
	if rule := view.Active(allowListPrefix+q.name, q.now); q.kind == kindList && rule != nil && rule.Exempt {
		return []*policy.Rule{rule}
	}
	return nil
}

// exemptResult is like blockResult.
func (q *inquiry) exemptResult(n int64) []string {
	all := []string{"The allow list was stored. It lifts all limits, but no block, for requests with such an ADDRESS."}
	if n == 0 {
		all = []string{"The same list lasts longer, so nothing was changed."}
	}
	for _, rule := range q.ownAllowList(q.view) {
		if rule.Temporary() {
			all = append(all, "It ends at "+display.Time(rule.Expires)+".")
		} else {
			all = append(all, "It lasts until rlserver unexempt removes it.")
		}
	}
	return append(all, q.describeOutcome(n, "list", "To shorten it, add --shorten, or send shorten=true.")...)
}
