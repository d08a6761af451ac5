package node

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/admin"
	"github.com/rlserver/rlserver/internal/base/topk"
	"github.com/rlserver/rlserver/policy/envoyconfig"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/denylog"
)

const (
	reportedKeys   = 100         // keys of RL.ALLOW in each list of a node's report
	reportInterval = time.Second // how often a node records its health, and a gateway sends its report
	leastFree      = 1 << 20     // bytes below which a disk is full even without --disk-reserve
)

// openActivity sets n.activity, and lets other nodes ask a member for its report.
func (n *Node) openActivity() {
	n.meter = activity.NewMeter(n.activityTotals, n.clock.Elapsed())
	if n.gateway != nil {
		n.activity = activity.NewBatcher(n.gatherOnGateway, n.timers.after)
		return
	}
	own := activity.NewBatcher(func() activity.Report {
		return activity.Merge(append(n.member.GatewayActivity(), n.ownActivity())...)
	}, n.timers.after)
	n.member.ServeActivity(own)
	n.member.ServeDenials(&n.denials, n.now)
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
	return activity.Merge(all, activity.Report{Health: own.Health}) // a member cuts it from a long report
}

// findDenials implements ops.Core.Denials. It reads its own log last, so that the denials which a gateway
// moves meanwhile do not count twice.
func (n *Node) findDenials(ids []denylog.ID, skip []string) (runs []denylog.Run, missing []string) {
	runs, missing = n.cluster.MemberDenials(ids, skip)
	return append(runs, n.denials.Find(ids, n.now())...), missing
}

// ownActivity returns the report for the requests that this node answered.
func (n *Node) ownActivity() activity.Report {
	now := n.now()
	keys := activity.Report{Nodes: []string{n.cfg.NodeName}, Health: []activity.Health{n.recorder.Record(n.health)}}
	for kind, list := range map[topk.Kind]*[]activity.Top{topk.Denied: &keys.DeniedKeys, topk.Asked: &keys.AskedKeys} {
		for _, k := range n.buckets.Top.List(kind, reportedKeys, now) {
			*list = append(*list, activity.Top{Bucket: k.Key, Count: k.Count})
		}
	}
	return activity.Merge(keys, n.meter.Rates(n.clock.Elapsed()), n.engine.Top().Report(now))
}

// health reads the node's state and counters.
func (n *Node) health() activity.Health {
	h := admin.TotalsOf(n.stats, n.now()).Health[0]
	h.Refusals, h.Mistakes = n.refusals.Recent(h.Now), n.mistakes.Lasting(h.Now)
	h.Settings, h.Openness = n.cfg.Shared(), opennessOf(n.users.Current())
	h.Secrets = append(n.cfg.Cluster.Secrets(), n.passwordHealth(h.Now)...)
	h.GivenUpPast = n.stats.givenUp.past.Load()
	h.Certificates = certificatesOf(n.cfg)
	h.Recent.TimedOut = n.timedOutRequests()
	n.tokens.Report(&h)
	h.AllPolicies = n.engine.CountsAllPolicies()
	if n.persister == nil {
		return h
	}
	h.Separate = n.member.Separate()
	if n.member.Returns() {
		h.Restart = n.member.Epoch()
	}
	disk := n.persister.Stats()
	if err := cmp.Or(disk.JournalErr, disk.SaveErr); err != nil {
		h.Disk = err.Error()
	} else if n.stats.diskLow.Load() {
		h.Disk = "the disk is full"
	}
	return h
}

// checkDiskSpace notices a full disk even while the node has nothing to write. It may wait for a disk that hangs.
func (n *Node) checkDiskSpace() {
	isLow := func(free int64, err error) bool { return err == nil && free < max(n.cfg.DiskReserve, leastFree) }
	files, dir := n.opts.Platform.Files, n.cfg.Cluster.Dir
	free, err := files(filepath.Join(dir, "buckets")).Free()
	if err == nil {
		n.persister.NoteFree(free)
	}
	n.stats.diskLow.Store(isLow(free, err) || isLow(files(dir).Free()))
}

// activityTotals returns the counters from which n.meter calculates rates.
func (n *Node) activityTotals() activity.Report {
	r := admin.TotalsOf(n.stats, n.now())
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

// markRates keeps the rates current.
func (n *Node) markRates() { n.meter.Mark(n.clock.Elapsed()) }

// reportActivity keeps a member's history current, and sends a gateway's reports.
func (n *Node) reportActivity() {
	if n.gateway == nil {
		n.recorder.Record(n.health)
		return
	}
	n.gateway.SendActivity(n.ownActivity())
	n.gateway.SendDenials(&n.denials)
}
