package admin

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/activity"
	"github.com/rlserver/rlserver/internal/address"
	"github.com/rlserver/rlserver/policy"
)

// traffic is the part of the status page that covers the whole cluster.
type traffic struct {
	Nodes, Missing                            string // lists of node names
	PerSecond, DeniedPerSecond, DeniedPercent string

	Denied, WouldDeny, Asked []keyRow // buckets of policies
	DeniedKeys, AskedKeys    []keyRow // keys of RL.ALLOW
	Policies, Rules          rateList
}

// rateList is a table of the policies or Envoy rules with recent requests.
type rateList struct {
	Rows []rateRow
	More int // rows that are not shown
}

type rateRow struct {
	Name, About   string
	Shadow        bool // Denied counts the requests that would be denied
	Asked, Denied rate
}

// rate is a number of requests per second.
type rate float64

func (r rate) String() string { return formatRate(float64(r)) }

func newTraffic(report *activity.Report, policies *policy.View, visitor Visitor) *traffic {
	t := &traffic{
		Nodes: readable(strings.Join(report.Nodes, ", ")), Missing: readable(strings.Join(report.Missing, ", ")),
		PerSecond: formatRate(report.Allowed + report.Denied), DeniedPerSecond: formatRate(report.Denied), DeniedPercent: "0",
		Asked:      topRows(report.MostAsked, policies, visitor),
		DeniedKeys: topRows(report.DeniedKeys, policies, visitor),
		AskedKeys:  topRows(report.AskedKeys, policies, visitor),
		Policies:   policyRates(report.Policies, policies, visitor),
	}
	if report.Denied > 0 {
		t.DeniedPercent = formatPercent(report.Denied / (report.Allowed + report.Denied))
	}
	var denied, wouldDeny []activity.Top
	for _, top := range report.MostDenied {
		if rule := policies.Get(top.Policy); top.Shadow || rule != nil && rule.Mode == policy.Shadow {
			wouldDeny = append(wouldDeny, top)
		} else {
			denied = append(denied, top)
		}
	}
	t.Denied, t.WouldDeny = topRows(denied, policies, visitor), topRows(wouldDeny, policies, visitor)
	var rules []rateRow
	for _, r := range report.Rules {
		name, domain := envoyNames(r.Rule, r.Domain)
		rules = append(rules, rateRow{name, "domain " + domain, r.Shadow, rate(r.Asked), rate(r.Denied)})
	}
	t.Rules = newRateList(rules)
	return t
}

// topRows returns the first topShown buckets that the visitor may see. A bucket without a client
// is visible only to users whose key patterns match every key.
func topRows(tops []activity.Top, policies *policy.View, visitor Visitor) (rows []keyRow) {
	var highest int64
	for _, top := range tops {
		key := top.Client
		if top.Policy == "" {
			key = top.Bucket
		}
		if len(rows) == topShown || !visitor.sees(key) {
			continue
		}
		highest = max(highest, top.Count)
		row := newKeyRow(top.Bucket, top.Count, highest)
		row.Policy = readable(top.Policy)
		if network, ok := strings.CutPrefix(top.Bucket, address.Attr+"="); ok && key == "" && isNetwork(network) {
			key = network // a bucket of PER address
		}
		if key != "" {
			row.Link = searchFor(key, policies.Get(top.Policy), top.Bucket).url("/")
		}
		rows = append(rows, row)
	}
	return rows
}

func policyRates(rates []activity.PolicyRate, policies *policy.View, visitor Visitor) rateList {
	var rows []rateRow
	for _, r := range rates {
		rule := policies.Get(r.Name)
		if rule == nil || !visitor.seesPolicy(rule) {
			continue
		}
		row := rateRow{readable(r.Name), readable(describeRule(rule)), false, rate(r.Asked), rate(r.Denied)}
		if rule.Mode == policy.Shadow {
			row.Shadow, row.Asked, row.Denied = true, rate(r.ShadowAsked), rate(r.ShadowDenied)
		}
		rows = append(rows, row)
	}
	return newRateList(rows)
}

// newRateList keeps the policiesShown rows with the most denials, then with the most requests.
func newRateList(rows []rateRow) rateList {
	rows = slices.DeleteFunc(rows, func(r rateRow) bool { return r.Asked == 0 })
	slices.SortFunc(rows, func(a, b rateRow) int {
		return cmp.Or(cmp.Compare(b.Denied, a.Denied), cmp.Compare(b.Asked, a.Asked), cmp.Compare(a.Name, b.Name))
	})
	shown := min(len(rows), policiesShown)
	return rateList{rows[:shown], len(rows) - shown}
}
