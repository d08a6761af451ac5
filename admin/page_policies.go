package admin

import (
	"cmp"
	"net/url"

	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// policiesShown is the maximum number of policies, and of Envoy's rules, on the status page.
const policiesShown = 100

// policiesView lists the policies, Envoy's rules and the blocks.
type policiesView struct {
	Groups    []policyGroup
	More      int64    // policies that are not shown
	Notes     []string // on the counts
	Rules     []rateRow
	MoreRules int64
	Blocks    ops.BlockList
	Restart   uint64   // a block with a lower version may have applied before a restart
	WouldDeny []keyRow // by shadow policies and rules
}

// policyGroup is the policies of one scope, the prices or the exemptions.
type policyGroup struct {
	Title string
	Rows  []rateRow
}

// rateRow is a policy or a rule of Envoy, with its requests in the whole cluster.
type rateRow struct {
	adminapi.PolicyRow // a rule has only Name and Mode

	Domain                    string  // of a rule
	Matches, Amount, Counting string  // of a policy
	Link                      string  // URL of the policy's usage; may be empty
	AskedRate, DeniedRate     float64 // per second
}

// Uncounted reports whether no node counts the requests of the row.
func (row rateRow) Uncounted() bool { return row.Last == adminapi.LastUncounted }

// Never reports whether the row's policy has applied on no node.
func (row rateRow) Never() bool { return row.Last == adminapi.LastNever }

func newPoliciesView(report *activity.Report, limits visibleLimits, q listQuery) *policiesView {
	list := newPolicyList(report, limits, q)
	isShadow := func(r adminapi.TopRow) bool { return r.Shadow }
	v := &policiesView{
		More: list.More, Notes: list.Notes, Restart: list.restart,
		Blocks:    ops.ListBlocks(limits.policies, list.uses, q.now, limits.caller),
		WouldDeny: keyRows(topRows(report, byDenied, limits.policies, limits.caller), isShadow),
	}
	rates := make(map[string]activity.PolicyRate, len(report.Policies))
	for _, r := range report.Policies {
		rates[r.Name] = r
	}
	for i, rule := range list.rules {
		r := rates[rule.Name]
		row := rateRow{PolicyRow: list.Rows[i], AskedRate: r.Asked + r.ShadowAsked, DeniedRate: r.Denied + r.ShadowDenied}
		row.describe(rule)
		v.addToGroup(titleOf(rule), row)
	}
	for _, r := range report.Rules[:min(len(report.Rules), policiesShown)] {
		row := rateRow{Domain: display.Readable(r.Domain), AskedRate: r.Asked, DeniedRate: r.Denied}
		row.Name = display.Readable(r.Rule)
		if r.Shadow {
			row.Mode = "shadow"
		}
		v.Rules = append(v.Rules, row)
	}
	v.MoreRules = int64(len(report.Rules) - len(v.Rules))
	return v
}

func (row *rateRow) describe(rule *policy.Rule) {
	row.Matches = display.Readable(cmp.Or(display.Conditions(rule), "all requests"))
	if rule.Expires != 0 {
		row.Matches += ", until " + display.Time(rule.Expires)
	}
	row.Matches += display.Priority(rule)
	row.Amount = display.Readable(display.Amount(rule))
	if rule.HasBuckets() {
		row.Counting = display.Readable(display.Counting(rule))
		row.Link = "/clients?usage=" + url.QueryEscape(rule.Name)
	}
}

func titleOf(rule *policy.Rule) string {
	switch {
	case rule.HasPrice:
		return "Prices"
	case rule.Exempt:
		return "Exemptions"
	}
	return "Scope " + display.Readable(rule.ScopeName())
}

// addToGroup appends row to the last group, or to a new one if that has another title.
func (v *policiesView) addToGroup(title string, row rateRow) {
	if len(v.Groups) == 0 || v.Groups[len(v.Groups)-1].Title != title {
		v.Groups = append(v.Groups, policyGroup{Title: title})
	}
	last := &v.Groups[len(v.Groups)-1]
	last.Rows = append(last.Rows, row)
}
