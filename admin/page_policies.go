package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// policiesShown is the maximum number of policies on the status page.
const policiesShown = 20

// policyList is the policy section of the status page.
type policyList struct {
	Rows []policyRow
	More string // number of policies not listed; empty if all are listed
}

// policyRow is a row in the status page's table of policies.
type policyRow struct {
	Name, Rule        string
	Mode              string // "shadow", "off", or empty for an enforced policy
	Decisions, Denied string
	Shadow            string // "N of M" requests that shadow mode would deny; empty if M is 0
	Long              bool   // the text may need scrolling, so it can take keyboard focus
}

// newPolicyList selects the policies for the status page. It orders them by most denials, then by
// most requests, then by name.
func newPolicyList(view *policy.View, counts []PolicyCount, visitor Visitor) *policyList {
	counts = slices.DeleteFunc(counts, func(c PolicyCount) bool {
		rule := view.Get(c.Name)
		return rule == nil || !visitor.seesPolicy(rule)
	})
	slices.SortFunc(counts, func(a, b PolicyCount) int {
		return cmp.Or(
			cmp.Compare(b.Denied, a.Denied),
			cmp.Compare(b.Decisions+b.Shadowed+b.Exempted, a.Decisions+a.Shadowed+a.Exempted),
			cmp.Compare(a.Name, b.Name),
		)
	})
	l := &policyList{}
	asked := make(map[string]bool)
	for _, c := range counts[:min(len(counts), policiesShown)] {
		asked[c.Name] = true
		l.Rows = append(l.Rows, newPolicyRow(view.Get(c.Name), c))
	}
	for rule := range view.From("") {
		if len(l.Rows) >= policiesShown {
			break
		}
		if !asked[rule.Name] && visitor.seesPolicy(rule) {
			l.Rows = append(l.Rows, newPolicyRow(rule, PolicyCount{}))
		}
	}
	if more := view.Len() - len(l.Rows); more > 0 {
		l.More = formatCount(int64(more))
	}
	return l
}

func newPolicyRow(rule *policy.Rule, c PolicyCount) policyRow {
	row := policyRow{
		Name: readable(rule.Name), Rule: readable(describeRule(rule)),
		Decisions: formatCount(c.Decisions + c.Exempted), Denied: formatCount(c.Denied),
	}
	switch rule.Mode {
	case policy.Shadow:
		row.Mode = "shadow"
	case policy.Off:
		row.Mode = "off"
	case policy.Enforce:
	}
	if c.Shadowed > 0 {
		row.Shadow = formatCount(c.ShadowDenied) + " of " + formatCount(c.Shadowed)
	}
	row.Long = len(row.Name) > maxShortKey || len(row.Rule) > 2*maxShortKey
	return row
}

// describeRule returns a one-line summary of a policy: its limit, how it assigns buckets, and which
// requests it matches.
func describeRule(r *policy.Rule) string {
	var b strings.Builder
	b.WriteString(describeLimit(r))
	if r.Expires != 0 {
		fmt.Fprintf(&b, ", until %s", formatTime(r.Expires))
	}
	if where := describeMatch(r); where != "" {
		fmt.Fprintf(&b, "; for %s", where)
	}
	if r.Scope != "" && !r.Exempt {
		fmt.Fprintf(&b, "; scope %s", r.Scope)
	}
	if r.Priority == policy.MaxPriority {
		b.WriteString("; highest priority")
	} else if r.Priority != 0 {
		fmt.Fprintf(&b, "; priority %d", r.Priority)
	}
	return b.String()
}

// describeLimit describes a policy's limit and how it assigns buckets.
func describeLimit(r *policy.Rule) string {
	switch {
	case r.Blocks():
		return "block"
	case r.Exempt && r.Scope == "":
		return "exempt from all limits, not from blocks"
	case r.Exempt:
		return "exempt from scope " + r.Scope
	}
	var b strings.Builder
	if r.Algorithm == limit.Concurrency {
		fmt.Fprintf(&b, "%s at once, lease %s", formatCount(r.Limit), r.WindowText())
	} else {
		fmt.Fprintf(&b, "%s per %s", formatCount(r.Limit), r.WindowText())
	}
	if r.Anchor != "" {
		fmt.Fprintf(&b, " from %s", r.Anchor)
	}
	if r.Zone != "" {
		fmt.Fprintf(&b, " in %s", r.Zone)
	}
	if r.Cost != "" {
		fmt.Fprintf(&b, ", cost from %s", r.Cost)
	}
	if r.Spec.Burst != r.Limit {
		fmt.Fprintf(&b, ", burst %s", formatCount(r.Spec.Burst))
	}
	fmt.Fprintf(&b, ", %s, %s", r.Algorithm, describePer(r.Per))
	if name := r.BucketName(); name != r.Name {
		fmt.Fprintf(&b, ", bucket %s", name)
	}
	if r.Prefix4 != 0 {
		fmt.Fprintf(&b, ", IPv4 by /%d", r.Prefix4)
	}
	if r.Prefix6 != 0 {
		fmt.Fprintf(&b, ", IPv6 by /%d", r.Prefix6)
	}
	if r.Penalty != 0 {
		fmt.Fprintf(&b, ", penalty %s", limit.FormatWindow(r.Penalty))
	}
	return b.String()
}

// describeMatch lists the conditions of a policy. It returns "" if the policy matches all requests.
func describeMatch(r *policy.Rule) string { return strings.Join(r.Conditions(), ", ") }

// describePer describes a policy's PER fields, which determine the requests that share a bucket.
func describePer(per []string) string {
	switch {
	case per == nil:
		return "per client"
	case len(per) == 0:
		return "one shared bucket"
	}
	return "per " + strings.Join(per, " and ")
}
