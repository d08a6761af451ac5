package admin

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"

	"github.com/rlserver/rlserver/internal/format/adminapi"
	"github.com/rlserver/rlserver/internal/ops"
	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/internal/report/display"
	"github.com/rlserver/rlserver/policy"
)

// policiesShown is the maximum number of policies, and of Envoy's rules, on the status page.
const policiesShown = 100

// policiesView lists the policies, Envoy's rules and the blocks.
type policiesView struct {
	Policies, Rules rateList
	Blocks          ops.BlockList
	WouldDeny       []keyRow // by shadow policies and rules
}

// rateList is a table of policies or Envoy rules, with their requests in the whole cluster.
type rateList struct {
	Rows []rateRow
	More int64 // rows that are not shown
}

type rateRow struct {
	Name                      string
	Domain                    string  // of a rule of Envoy
	Matches, Amount, Counting string  // of a policy
	Link                      string  // URL of the policy's usage; may be empty
	Mode                      string  // "off", "shadow" or ""; in shadow mode, Denied is what would be denied
	Asked, Denied             float64 // per second
	Uncounted                 bool    // a price decides nothing, so no node counts its requests

	rule *policy.Rule // nil for a rule of Envoy
}

func newPoliciesView(report *activity.Report, policies *policy.View, now int64, caller ops.Caller) *policiesView {
	rates := make(map[string]activity.PolicyRate, len(report.Policies))
	for _, r := range report.Policies {
		rates[r.Name] = r
	}
	var rows, rules []rateRow
	for rule := range policies.From("") {
		if ops.IsBlock(rule, now) || !caller.SeesPolicy(rule) {
			continue
		}
		r := rates[rule.Name]
		row := rateRow{Name: rule.Name, Asked: r.Asked, Denied: r.Denied, Uncounted: rule.HasPrice, rule: rule}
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
		row := rateRow{Name: r.Rule, Domain: display.Readable(r.Domain), Asked: r.Asked, Denied: r.Denied}
		if r.Shadow {
			row.Mode = "shadow"
		}
		rules = append(rules, row)
	}
	return &policiesView{
		Policies: newRateList(rows), Rules: newRateList(rules), Blocks: ops.ListBlocks(policies, now, caller),
		WouldDeny: keyRows(topRows(report, byDenied, policies, caller), func(r adminapi.TopRow) bool { return r.Shadow }),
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
			row.describe(row.rule)
		}
		row.Name = display.Readable(row.Name)
	}
	return rateList{shown, int64(len(rows) - len(shown))}
}

func (row *rateRow) describe(rule *policy.Rule) {
	row.Matches = display.Readable(cmp.Or(display.Conditions(rule), "all requests"))
	if rule.Expires != 0 {
		row.Matches += ", until " + display.Time(rule.Expires)
	}
	if rule.Priority != 0 {
		row.Matches += fmt.Sprintf("; priority %d", rule.Priority)
	}
	row.Amount = display.Readable(display.Amount(rule))
	if rule.HasBuckets() {
		row.Counting = display.Readable(display.Counting(rule))
		row.Link = "/clients?usage=" + url.QueryEscape(rule.Name)
	}
}

// policyGroup is the policies of one scope, the prices or the exemptions. It may be empty.
type policyGroup struct {
	Title string
	Rows  []rateRow
}

// Groups returns the default scope, the other scopes by name, the prices and the exemptions.
func (v *policiesView) Groups() []policyGroup {
	var prices, exemptions []rateRow
	scopes := map[string][]rateRow{}
	for _, row := range v.Policies.Rows {
		switch scope := row.rule.ScopeName(); {
		case row.rule.HasPrice:
			prices = append(prices, row)
		case row.rule.Exempt:
			exemptions = append(exemptions, row)
		default:
			scopes[scope] = append(scopes[scope], row)
		}
	}
	groups := []policyGroup{{"Scope " + policy.DefaultScope, scopes[policy.DefaultScope]}}
	delete(scopes, policy.DefaultScope)
	for _, name := range slices.Sorted(maps.Keys(scopes)) {
		groups = append(groups, policyGroup{"Scope " + display.Readable(name), scopes[name]})
	}
	return append(groups, policyGroup{"Prices", prices}, policyGroup{"Exemptions", exemptions})
}
