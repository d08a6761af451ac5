package admin

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/activity"
	"github.com/rlserver/rlserver/internal/adminapi"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// policiesShown is the maximum number of policies, and of Envoy's rules, on the status page.
const policiesShown = 100

// policiesView lists the policies, Envoy's rules and the blocks.
type policiesView struct {
	Policies, Rules rateList
	Blocks          blockList
	WouldDeny       []keyRow // by shadow policies and rules
}

// rateList is a table of policies or Envoy rules, with their requests in the whole cluster.
type rateList struct {
	Rows []rateRow
	More int64 // rows that are not shown
}

type rateRow struct {
	Name, About   string
	Link          string  // URL of the policy's usage; may be empty
	Mode          string  // "off", "shadow" or ""; in shadow mode, Denied is what would be denied
	Asked, Denied float64 // per second

	rule *policy.Rule // nil for a rule of Envoy
}

func newPoliciesView(report *activity.Report, policies *policy.View, now int64, visitor Visitor) *policiesView {
	rates := make(map[string]activity.PolicyRate, len(report.Policies))
	for _, r := range report.Policies {
		rates[r.Name] = r
	}
	var rows, rules []rateRow
	for rule := range policies.From("") {
		if isBlock(rule, now) || !visitor.seesPolicy(rule) {
			continue
		}
		r := rates[rule.Name]
		row := rateRow{Name: rule.Name, Asked: r.Asked, Denied: r.Denied, rule: rule}
		switch rule.Mode {
		case policy.Shadow:
			row.Mode = "shadow"
			row.Asked, row.Denied = r.ShadowAsked, r.ShadowDenied
		case policy.Off:
			row.Mode = "off"
		case policy.Enforce:
		}
		rows = append(rows, row)
	}
	for _, r := range report.Rules {
		row := rateRow{Name: r.Rule, About: "domain " + readable(r.Domain), Asked: r.Asked, Denied: r.Denied}
		if r.Shadow {
			row.Mode = "shadow"
		}
		rules = append(rules, row)
	}
	return &policiesView{
		Policies: newRateList(rows), Rules: newRateList(rules), Blocks: newBlockList(policies, now, visitor),
		WouldDeny: keyRows(topRows(report, byDenied, policies, visitor), func(r adminapi.TopRow) bool { return r.Shadow }),
	}
}

// newRateList keeps and describes the policiesShown rows with the most denials, then with the most requests.
func newRateList(rows []rateRow) rateList {
	slices.SortFunc(rows, func(a, b rateRow) int {
		return cmp.Or(cmp.Compare(b.Denied, a.Denied), cmp.Compare(b.Asked, a.Asked), cmp.Compare(a.Name, b.Name))
	})
	shown := rows[:min(len(rows), policiesShown)]
	for i := range shown {
		row := &shown[i]
		if row.rule != nil {
			row.About = readable(describeRule(row.rule))
			if !row.rule.Exempt && !row.rule.Blocks() {
				row.Link = "/clients?usage=" + url.QueryEscape(row.Name)
			}
		}
		row.Name = readable(row.Name)
	}
	return rateList{shown, int64(len(rows) - len(shown))}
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
