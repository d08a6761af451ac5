package node

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/activity"
	"github.com/rlserver/rlserver/internal/envoyconfig"
	"github.com/rlserver/rlserver/state"
)

const (
	reportedKeys   = 100         // keys of RL.ALLOW in each list of a node's report
	reportInterval = time.Second // how often a gateway sends its report to a member
)

// openActivity sets n.activity, and lets other nodes ask a member for its report.
func (n *Node) openActivity() {
	n.meter = activity.NewMeter(n.activityTotals, n.now())
	if n.gateway != nil {
		n.activity = activity.NewBatcher(n.gatherOnGateway, n.timers.after)
		return
	}
	own := activity.NewBatcher(func() activity.Report {
		return activity.Merge(append(n.member.GatewayActivity(), n.ownActivity())...)
	}, n.timers.after)
	n.member.ServeActivity(own)
	n.activity = activity.NewBatcher(func() activity.Report {
		local := make(chan activity.Report, 1)
		own.Request(func(r activity.Report) { local <- r })
		return activity.Merge(append(n.member.MemberActivity(), <-local)...)
	}, n.timers.after)
}

// gatherOnGateway returns the cluster's report. It includes the gateway's own traffic even if no
// member answers.
func (n *Node) gatherOnGateway() activity.Report {
	own := n.ownActivity()
	n.gateway.SendActivity(own)
	all := activity.Merge(n.gateway.MemberActivity()...)
	if !slices.Contains(all.Nodes, n.cfg.NodeName) {
		all.Missing = slices.DeleteFunc(all.Missing, func(name string) bool { return name == n.cfg.NodeName })
		all = activity.Merge(all, own)
	}
	return all
}

// ownActivity returns the report for the requests that this node answered.
func (n *Node) ownActivity() activity.Report {
	now := n.now()
	keys := activity.Report{Nodes: []string{n.cfg.NodeName}}
	for kind, list := range map[state.TopKind]*[]activity.Top{state.TopDenied: &keys.DeniedKeys, state.TopAsked: &keys.AskedKeys} {
		for _, k := range n.buckets.Top(kind, reportedKeys, now) {
			*list = append(*list, activity.Top{Bucket: k.Key, Count: k.Count})
		}
	}
	return activity.Merge(keys, n.meter.Rates(now), n.engine.TopBuckets(now))
}

// activityTotals returns the counters from which n.meter calculates rates.
func (n *Node) activityTotals() activity.Report {
	allowed, denied := n.engine.Stats().Decisions()
	r := activity.Report{Allowed: float64(allowed), Denied: float64(denied)}
	for _, c := range n.engine.PolicyCounts() {
		r.Policies = append(r.Policies, activity.PolicyRate{
			Name: c.Name, Asked: float64(c.Decisions + c.Exempted), Denied: float64(c.Denied),
			ShadowAsked: float64(c.Shadowed), ShadowDenied: float64(c.ShadowDenied),
		})
	}
	if n.proxies.envoy != nil {
		r.Rules = ruleTotals(n.proxies.envoy.Answers())
	}
	return r
}

// ruleTotals adds up the answers of each Envoy rule. It ignores descriptors that no rule decided.
func ruleTotals(answers []envoyconfig.AnswerCount) []activity.RuleRate {
	var r activity.Report
	for _, c := range answers {
		answer, shadow := strings.CutPrefix(c.Answer, "shadow_")
		rule := activity.RuleRate{Domain: c.Domain, Rule: c.Rule, Shadow: shadow, Asked: float64(c.N)}
		if answer == "denied" {
			rule.Denied = rule.Asked
		}
		if answer == "denied" || answer == "allowed" {
			r.Rules = append(r.Rules, rule)
		}
	}
	return activity.Merge(r).Rules
}

// trackActivity keeps the rates current, and sends a gateway's reports, until ctx ends.
func (n *Node) trackActivity(ctx context.Context) {
	marks := time.NewTicker(activity.MarkInterval)
	defer marks.Stop()
	var reports <-chan time.Time // nil on a member
	if n.gateway != nil {
		tick := time.NewTicker(reportInterval)
		defer tick.Stop()
		reports = tick.C
	}
	for {
		select {
		case <-marks.C:
			n.meter.Mark(n.now())
		case <-reports:
			n.gateway.SendActivity(n.ownActivity())
		case <-ctx.Done():
			return
		}
	}
}
